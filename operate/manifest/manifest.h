/* operate/manifest/manifest: what operators want of a cluster, as a file says it and as the coordinators have it: the same struct for both.
 *
 *   models:
 *     qwen3-8b:
 *       path: /srv/models/qwen3-8b
 *       replicas: 4
 *       layout: {tp: 2}
 *   tenants:
 *     search:
 *       budget: {month: 500}
 *       per_model:
 *         qwen3-8b: {limits: {requests: 60}}
 *       keys:
 *         - {label: ci, hash: "9f2c…", models: [qwen3-8b]}
 *   nodes:
 *     node-1: {price: 2.10}
 *   defaults:
 *     budget: {alert_url: "https://alerts.example.com/shoal"}
 *
 * Which fields there are says operate/manifest/manifest_fields. Items are sorted by kind and name. Pure. */
#ifndef SHOAL_OPERATE_MANIFEST_MANIFEST_H
#define SHOAL_OPERATE_MANIFEST_MANIFEST_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/map.h"
#include "base/status.h"
#include "operate/manifest/manifest_fields.h"

#define MANIFEST_DEFAULTS_NAME "*"

struct manifest_item {
    enum manifest_kind kind;
    struct bytes name;       /* zero-terminated besides; of a key: its id; of the defaults: MANIFEST_DEFAULTS_NAME */
    struct bytes owner;      /* a key's tenant; an allowance's "tenant/NAME" or "key/ID" */
    struct bytes model;      /* of an allowance, whose name is from proto/allowance.h */
    struct yaml at;          /* where the file has it */
    manifest_field_set said; /* 1 << the position of each field that the file names */
    struct manifest_record record;
    struct bytes advice; /* of a model that a node has fetched for the file: model/formats/advice.h */
    bool is_plain;       /* its server's flags turn the advice of its files off */
};

enum { MANIFEST_WARNINGS_MAX = 10 };

struct manifest {
    struct manifest_item *items;
    size_t count, capacity;
    struct arena arena;        /* of their texts */
    const struct yaml *absent; /* the first name under a file's absent_models */
    bool is_apis;              /* the admin API wants this, and no file */
    struct map revoked;        /* of manifest_take: the hashes of revoked and rotated secrets */
    /* Of manifest_read: the first ones, each beginning with line and column, and how many there were. */
    struct error warnings[MANIFEST_WARNINGS_MAX];
    size_t warnings_count;
};

void manifest_init(struct manifest *manifest);
void manifest_free(struct manifest *manifest);
/* From a file's text. Errors begin with line and column. */
MUST_CHECK enum status manifest_read(struct manifest *manifest, struct bytes text, struct error *error);
/* From the coordinators' answer, to which its texts then point. A key that is being rotated has its newest hash. */
void manifest_take(struct manifest *manifest, const struct proto_fleet *state);
/* As manifest_read takes it back. */
void manifest_write(const struct manifest *manifest, struct buf *out);
/* A copy of the item, whose texts stay where they are; manifest_sort when all are there. */
void manifest_add(struct manifest *manifest, const struct manifest_item *item);
void manifest_sort(struct manifest *manifest);
/* The tenant or key that commands call so; NULL: there is none. */
const struct manifest_item *manifest_find_owner(const struct manifest *manifest, struct bytes owner);
/* NULL: there is none. */
const struct manifest_item *manifest_find(const struct manifest *manifest, enum manifest_kind kind, struct bytes name);
/* Whether this item of a file is a key that the cluster no longer has, with a secret that was revoked or rotated. */
bool manifest_is_revoked(const struct manifest *present, const struct manifest_item *item);
/* Whether it is a person's key, the key `members` or the temporary key of `shoal ui`, which are neither exported nor pruned. */
bool manifest_is_unlisted_key(const struct manifest_item *item);
bool manifest_has_alias(const struct manifest *manifest, struct bytes name);

#endif
