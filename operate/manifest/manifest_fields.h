/* operate/manifest/manifest_fields: what a fleet's file can say of a model, a tenant, a key or a node: a table of settings for each, by which files are read
 * and written, compared with the cluster, and described (manifest_schema).
 *
 * A field is a part of a manifest_record; one that nobody has said holds its default. A group ("layout") is a map of its own
 * in the file. Pure. */
#ifndef SHOAL_OPERATE_MANIFEST_MANIFEST_FIELDS_H
#define SHOAL_OPERATE_MANIFEST_MANIFEST_FIELDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/json/writer.h"
#include "base/status.h"
#include "operate/money.h"
#include "operate/yaml_tree.h"
#include "proto/settings.h"
#include "sched/quota/purse.h"
#include "sched/quota/share.h"

/* MANIFEST_DEFAULTS: one thing, for all tenants and keys that say nothing else. It is there when it has something to say. So is a
 * MANIFEST_ALLOWANCE: what a tenant or a key may use of one model. */
enum manifest_kind {
    MANIFEST_MODEL,
    MANIFEST_TENANT,
    MANIFEST_KEY,
    MANIFEST_NODE,
    MANIFEST_DEFAULTS,
    MANIFEST_ALLOWANCE,
    MANIFEST_ISSUER,
    MANIFEST_KINDS
};

/* All that can be said of something; each kind uses its part. */
struct manifest_record {
    struct proto_view_model model;
    struct proto_view_key key;
    struct proto_view_tenant tenant; /* only its settings and its people count */
    struct proto_view_issuer issuer;
    uint64_t budgets[BUDGET_KINDS]; /* the limit + 1; 0: none */
    uint64_t limits[LIMIT_KINDS];   /* 0: none */
    struct purse_grace grace;       /* of its budgets */
    struct bytes alert_url;         /* of its budgets */
    uint64_t price_hour;
    struct proto_name *labels; /* of a node */
    size_t labels_count;
    uint64_t is_apis; /* 1: the admin API owns this tenant or key, and its manifest_api_fields */
    uint64_t copies;
    uint64_t power; /* enum proto_power_mode */
};

_Static_assert(offsetof(struct manifest_record, model) == 0, "the offsets of a model's settings hold here, too");

/* A bit for each position in a table of fields. */
typedef unsigned __int128 manifest_field_set;
_Static_assert(SETTINGS_MAX <= 8 * sizeof(manifest_field_set), "each setting needs its bit");

struct manifest_fields {
    const char *name;   /* "model" */
    const char *plural; /* the file's key, "models" */
    const struct setting *list;
    size_t count; /* at most SETTINGS_MAX */
};
const struct manifest_fields *manifest_fields(enum manifest_kind kind);
manifest_field_set manifest_api_fields(enum manifest_kind kind); /* those that the admin API has */
/* Whether a file may give a list for this text. Its other items then go to the next field. */
bool manifest_field_takes_more(const struct setting *field);
/* "budget.month"; returns `out`. */
const char *manifest_field_name(const struct setting *field, char out[32]);

/* From one field's group to the next one's, where a group may be in another: "each_person.budget". NULL is none. */
struct manifest_step {
    size_t closes, opens;
    char names[2][16]; /* of those that it opens */
};
struct manifest_step manifest_group_step(const char *from, const char *to);

bool manifest_field_is_default(const struct setting *field, const struct manifest_record *record);
/* Whether "/min" may follow its number. */
bool manifest_field_is_per_minute(const struct setting *field);
bool manifest_field_is_percent(const struct setting *field); /* likewise "%" */
/* Of a value that a file has spelled out: how it may mean the opposite of what its author thinks. NULL: it does not. */
const char *manifest_field_warning(const struct setting *field, const struct manifest_record *record);
/* Whether [] or 0 is refused, since it reads as "none" and would mean "all" or "unlimited". */
bool manifest_field_needs_null(const struct setting *field);
/* As YAML that manifest_field_read takes back. */
void manifest_field_write(const struct setting *field, const struct manifest_record *record, struct buf *out);
/* As JSON: numbers, texts, and lists of them; null where there is none. */
void manifest_field_write_json(const struct setting *field, const struct manifest_record *record, const char *key,
                               struct json_writer *json);
/* A YAML_NULL is the default. Texts stay in the tree's arena, as do lists. */
MUST_CHECK enum status manifest_field_read(const struct setting *field, const struct yaml *value, struct arena *arena,
                                           struct manifest_record *record, struct error *error);

#endif
