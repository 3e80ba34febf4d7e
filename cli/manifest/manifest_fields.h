/* cli/manifest/manifest_fields: what a fleet's file can say of a model, a tenant, a key or a node: one table, by which files are read
 * and written, compared with the cluster, and described (manifest_schema).
 *
 * A field is a part of a manifest_record; one that nobody has said holds its default. A group ("layout") is a map of its own
 * in the file. Pure. */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_FIELDS_H
#define SHOAL_CLI_MANIFEST_MANIFEST_FIELDS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/status.h"
#include "cli/manifest/manifest_yaml.h"
#include "cli/tenants/budget_view.h"
#include "proto/proto.h"
#include "sched/share.h"

/* MANIFEST_DEFAULTS: one thing, for all tenants and keys that say nothing else. It is there when it has something to say. */
enum manifest_kind { MANIFEST_MODEL, MANIFEST_TENANT, MANIFEST_KEY, MANIFEST_NODE, MANIFEST_DEFAULTS, MANIFEST_KINDS };

/* All that can be said of something; each kind uses its part. */
struct manifest_record {
    struct proto_view_model model;
    struct proto_view_key key;
    uint64_t budgets[BUDGET_KINDS]; /* the limit + 1; 0: none */
    uint64_t limits[LIMIT_KINDS];   /* 0: none */
    struct bytes alert_url;         /* of its budgets */
    uint64_t price_hour;
    struct proto_name *labels; /* of a node */
    size_t labels_count;
    uint64_t copies;
};

enum manifest_type {
    MANIFEST_TEXT,
    MANIFEST_URL,
    MANIFEST_WORD,   /* one of `words`, kept as a text; the first is the default, kept as nothing */
    MANIFEST_FLAG,   /* the first of two words for false, the second for true */
    MANIFEST_CHOICE, /* one of `words`, kept as its number */
    MANIFEST_NUMBER, /* 5000, 200k, 20M */
    MANIFEST_MONEY,  /* an amount in 10^-10 */
    MANIFEST_PRICE,  /* for a million tokens, kept for one */
    MANIFEST_HOURLY, /* a price for an hour */
    MANIFEST_TIME,   /* kept as seconds since 1970; 0: never */
    MANIFEST_NAMES,
    MANIFEST_HASH
};

struct manifest_field {
    const char *group; /* NULL: it stands by itself */
    const char *name;
    enum manifest_type type;
    size_t offset;        /* in a manifest_record */
    size_t count_offset;  /* MANIFEST_NAMES: of how many there are */
    uint64_t otherwise;   /* the number of one that was not said */
    uint64_t least, most; /* of a number, a text's bytes, the names */
    bool is_plus_one;     /* kept as the number + 1, so that 0 can mean none */
    bool are_labels;      /* MANIFEST_NAMES: each is a KEY=VALUE */
    bool is_always;       /* written also where it is the default */
    const char *words;    /* "auto|none" */
    const char *help;
};

struct manifest_fields {
    const char *name;   /* "model" */
    const char *plural; /* the file's key, "models" */
    const struct manifest_field *list;
    size_t count; /* 64 at most: sets of them are bits */
};
const struct manifest_fields *manifest_fields(enum manifest_kind kind);
/* "budget.month"; returns `out`. */
const char *manifest_field_name(const struct manifest_field *field, char out[32]);

void manifest_field_clear(const struct manifest_field *field, struct manifest_record *record);
void manifest_field_copy(const struct manifest_field *field, struct manifest_record *to,
                         const struct manifest_record *from);
bool manifest_field_equal(const struct manifest_field *field, const struct manifest_record *a,
                          const struct manifest_record *b);
bool manifest_field_is_default(const struct manifest_field *field, const struct manifest_record *record);
/* As YAML that manifest_field_read takes back. */
void manifest_field_write(const struct manifest_field *field, const struct manifest_record *record, struct buf *out);
/* As JSON: numbers, texts, and lists of them; null where there is none. */
void manifest_field_write_json(const struct manifest_field *field, const struct manifest_record *record,
                               struct buf *out);
/* A YAML_NULL is the default. Texts stay in the tree's arena, as do lists. */
MUST_CHECK enum status manifest_field_read(const struct manifest_field *field, const struct yaml *value,
                                           struct arena *arena, struct manifest_record *record, struct error *error);

#endif
