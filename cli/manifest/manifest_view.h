/* cli/manifest/manifest_view: what a file would change, as people and programs read it. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_VIEW_H
#define SHOAL_CLI_MANIFEST_MANIFEST_VIEW_H

#include <stdio.h>

#include "base/json/writer.h"
#include "cli/manifest/manifest_models.h"
#include "operate/manifest/manifest_changes.h"

/* A line for each change, and one for each thing that the file does not name; many of those are only counted. */
void manifest_view_changes(const struct manifest_changes *changes, FILE *to);
/* The member "changes" alone. */
void manifest_view_changes_json(const struct manifest_changes *changes, struct json_writer *json);
/* What becomes of replicas and nodes. columns: of a line; 0: any. */
void manifest_view_forecast(const struct forecast *forecast, size_t columns, FILE *to);
void manifest_view_warnings(const struct forecast *forecast, FILE *to); /* only that part of it */
/* All of it as one object. */
void manifest_view_json(const struct manifest_changes *changes, const struct forecast *forecast, uint64_t index,
                        struct bytes risks /* manifest_guard_risks */, FILE *to);
/* Appends "tenant b", or "key 1f2e3d4c5b6a (ci) of tenant b". */
void manifest_view_name(const struct manifest_change *change, struct buf *out);
/* Appends all that goes: "model a, tenant b". */
void manifest_view_removed(const struct manifest_changes *changes, struct buf *out);

#endif
