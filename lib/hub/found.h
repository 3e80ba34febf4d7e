/* hub/found: a model that is here whole, in the cache that Hugging Face's client keeps. No network. */
#ifndef SHOAL_HUB_FOUND_H
#define SHOAL_HUB_FOUND_H

#include "base/status.h"
#include "hub/choose.h"
#include "hub/name.h"
#include "hub/settings.h"

struct hub_found {
    char *folder; /* models--OWNER--NAME */
    char commit[41];
    char *path; /* what is opened: a .gguf or .onnx file, or a folder */
    struct hub_choice choice;
};

/* NOT_FOUND: not all of it is here; *out is empty then. */
MUST_CHECK enum status hub_find(const struct hub_settings *settings, const struct hub_name *name,
                                struct hub_found *out);
void hub_found_free(struct hub_found *found);

/* What a choice opens in its snapshot: mem_free. */
char *hub_found_path(const char *folder, const char *commit, const struct hub_choice *choice);
/* Adds the weights that the snapshot's index names to the choice; `files` and `partial` as for hub_choose_shards. */
MUST_CHECK enum status hub_found_shards(const char *snapshot, const struct hub_files *files, bool partial,
                                        struct hub_choice *choice, struct error *error);

#endif
