/* cli/models/server_flags: turns a server's own command line into a model's settings, by the tables of worker/kinds/flags.h.
 *
 * Only the result is stored, so no other program translates. An engine argument that the stored model has word for word stays as it
 * is, which keeps the models and fleet files of earlier releases unchanged. Words after `--` are always translated. */
#ifndef SHOAL_CLI_MODELS_SERVER_FLAGS_H
#define SHOAL_CLI_MODELS_SERVER_FLAGS_H

#include "base/options/opts.h"
#include "proto/settings.h"

enum { SERVER_FLAGS_TEXTS_BYTES = 80 << 10, SERVER_FLAGS_REPORT_BYTES = 16 << 10 };

/* The caller fills the first three members and zeroes the rest. The model points into it afterwards. */
struct server_flags {
    struct opts_rest rest;          /* after `--` */
    bool keeps_others;              /* the stored flags stay, but for those that are given again */
    bool is_explicit[SETTINGS_MAX]; /* by row: the same command or file gives that setting, which then wins */
    bool is_set[SETTINGS_MAX];      /* by a flag. The chat template may be a file's path */
    bool is_news;                   /* the report is worth printing */
    bool is_plain;                  /* a flag has turned off the advice of the model's files */
    size_t own_aliases;             /* those of the model's that precede the served names */
    struct proto_argument arguments[SETTING_ARGUMENTS_MAX];
    struct proto_name aliases[SETTING_ALIASES_MAX];
    size_t texts_used;
    char texts[SERVER_FLAGS_TEXTS_BYTES], report[SERVER_FLAGS_REPORT_BYTES];
};

/* Translates the model's engine arguments, followed by `rest`. `before` is the stored model, or has no arguments. */
MUST_CHECK enum status server_flags_translate(struct server_flags *flags, const struct proto_view_model *before,
                                              struct proto_view_model *model, struct error *error);
/* For a new model on vLLM: its folder's advice_defaults join its request defaults. `advice` is a node's; "": the folder is here. */
MUST_CHECK enum status server_flags_take_advice(struct server_flags *flags, struct proto_view_model *model,
                                                const char *advice, struct error *error);
/* STATUS_INVALID: another of those models has one of the served names. One that is the model's own name is taken out. */
MUST_CHECK enum status server_flags_settle_names(const struct server_flags *flags, struct proto_view_model *model,
                                                 const struct proto_view_model *others, size_t count,
                                                 struct error *error);
/* Says on stderr what became of each flag. It quotes no value that could be a secret. */
void server_flags_print(const struct server_flags *flags, const struct proto_view_model *model);

#endif
