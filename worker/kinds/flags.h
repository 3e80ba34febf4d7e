/* worker/kinds/flags: what becomes of each flag of a server's own command line.
 *
 * shoal sends a server token ids, and chooses its address and its GPUs. So many of its flags would do nothing, or harm. Each kind has a
 * table of those, and cli/models/server_flags applies it before a model is stored. A flag without a row is passed on, if the node allows
 * it (allowed.h). Pure. */
#ifndef SHOAL_WORKER_KINDS_FLAGS_H
#define SHOAL_WORKER_KINDS_FLAGS_H

#include "proto/proto.h"
#include "worker/kinds/kind.h"

enum { FLAGS_NAME_BYTES = 1100, FLAGS_IDLE_BYTES = 241 };

/* The part of the server that reads a flag. Requests with token ids meet only the first. */
enum flags_part {
    FLAGS_OF_ENGINE,
    FLAGS_OF_CHATS, /* templates and parsers */
    FLAGS_OF_API    /* names, defaults and HTTP */
};

/* Each comment says what the row's `text` is. */
enum flags_fate {
    FLAGS_PASSED,         /* a setting that overrules it */
    FLAGS_DROPPED,        /* the note */
    FLAGS_RENAMED,        /* the name that the server has for it now */
    FLAGS_USUAL,          /* the value that is its default, with which it is dropped; any other is passed on */
    FLAGS_LAYOUT,         /* the setting that takes its number */
    FLAGS_LOCAL_RANKS,    /* none; it has the data-parallel ranks of one node, from which the nodes follow */
    FLAGS_DP_WITHIN_TP,   /* the flag that takes the number of dp instead, whose ranks then need no more GPUs */
    FLAGS_ALIASES,        /* none */
    FLAGS_TEMPLATE,       /* none */
    FLAGS_FORMAT,         /* the setting that takes shoal's name for its parser */
    FLAGS_DEFAULT,        /* the request field whose default it is; "": it is an object of fields */
    FLAGS_PLAIN_SAMPLING, /* the value that turns off the advice of the model's files */
    FLAGS_HOST_MEMORY,    /* its unit: GiB for each data-parallel rank, or GB for each GPU */
    FLAGS_FILE,           /* none; it names a YAML file with more flags */
    FLAGS_FATES
};

/* A table ends with an empty row. */
struct flags_row {
    const char *names; /* with spaces between them; a final * stands for any rest */
    enum flags_part part;
    enum flags_fate fate;
    const char *text;
};

#define FLAGS_NOTE_HTTP     "clients talk to shoal's routers; see --listen and --tls-cert of shoal up"
#define FLAGS_NOTE_KEYS     "clients use shoal's keys; see `shoal key`"
#define FLAGS_NOTE_MODEL    "shoal's own MODEL names the files"
#define FLAGS_NOTE_REVISION "name the model as OWNER/NAME@REVISION instead"
#define FLAGS_NOTE_NODES    "shoal starts and connects the nodes; see --layout"
#define FLAGS_NOTE_ALWAYS   "shoal does this by itself"
#define FLAGS_NOTE_TEXT     "shoal's routers render and parse, and have no such setting"
#define FLAGS_NOTE_ADAPTERS "add each adapter with `shoal model add --base`"
#define FLAGS_NOTE_GONE     "the server no longer has it"

/* One flag with its values. */
struct flags_flag {
    char name[FLAGS_NAME_BYTES];        /* in its usual spelling, with any dotted keys */
    const struct flags_row *row;        /* NULL: it has none */
    const struct proto_argument *words; /* its own, then the values that follow it */
    size_t words_count;
    struct bytes value; /* the first; empty: none */
    bool is_joined;     /* to the name, by = */
};

/* Whether a server could take the word for a flag. Negative numbers are values. */
bool flags_is_flag(struct bytes word);
/* The name as the server reads it: -tp and --tensor_parallel_size are --tensor-parallel-size. Returns `out`. */
const char *flags_spell(const struct kind *kind, struct bytes name, char out[FLAGS_NAME_BYTES]);
/* As flags_spell, but --gpu-memory-util also becomes the only flag in the kind's tables that begins so. Nodes must not judge by
 * this, since their server may have a flag of exactly that name. */
const char *flags_complete(const struct kind *kind, struct bytes name, char out[FLAGS_NAME_BYTES]);
/* Reads the flag at *at, and moves that past its values. False: there are no more words. */
bool flags_next(const struct kind *kind, const struct proto_argument *words, size_t count, size_t *at,
                struct flags_flag *out);
/* Whether it has no effect if it reaches the server. */
bool flags_is_idle(const struct flags_flag *flag, const struct proto_view_model *model);
/* Whether it is for the server because the model has --pass. */
bool flags_is_for_passing(const struct flags_flag *flag, const struct proto_view_model *model);
/* Names such flags of a model that was stored untranslated. False: it has none. */
bool flags_name_idle(const struct proto_view_model *model, char out[FLAGS_IDLE_BYTES]);
/* shoal's word in the setting `tool_calls` or `reasoning` for a parser of vLLM or SGLang; NULL: it has none. */
const char *flags_format(const char *setting, struct bytes parser);

#endif
