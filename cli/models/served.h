/* cli/models/served: the flags of a model's settings (proto/settings.h) for `shoal up`, `shoal model add` and `shoal model
 * set`, and the function that applies them to the record which the coordinators keep. */
#ifndef SHOAL_CLI_MODELS_SERVED_H
#define SHOAL_CLI_MODELS_SERVED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/options/opts.h"
#include "base/status.h"
#include "cli/models/chat_template.h"
#include "cli/models/server_flags.h"
#include "proto/settings.h"

/* How long commands wait until a model serves, without --timeout. Other inference servers load for minutes. */
enum { SERVED_TIMEOUT_S = 60, SERVED_FOREIGN_TIMEOUT_S = 1800 };
#define SERVED_TIMEOUT_DEFAULTS " (default: 60, or 1800 with another --engine)"

#define SERVED_FLAGS_HELP                                                                                              \
    "After --, give the flags of `vllm serve` or of another --engine. shoal prints what becomes of each.\n"

/* What one flag was given, by the kind of its option. Not given: NULL, -1, -1, empty. */
struct served_value {
    const char *text;
    int64_t number;
    int choice;
    struct opts_list list;
};

struct served_options {
    struct served_value values[SETTINGS_MAX]; /* by row */
    struct opts_rest rest;                    /* the server's flags, after `--` */
    bool keeps_flags;                         /* the stored ones stay, unless one of those has the same name */
};

/* Room for a record's lists; it must outlive the record. */
struct served_lists {
    char draft[4097]; /* the path that --draft stands for */
    char chat_template[CHAT_TEMPLATE_BYTES_MAX + 1];
    struct proto_name items[SETTINGS_MAX][OPTS_LIST_MAX];
    struct server_flags flags;
    bool sizes_host_memory; /* it was given as auto: model_memory_size_host */
};

/* A command's options: the first `leading` of its own, then the settings' flags (for `shoal up`, its part of them), then
 * the rest of its own. `into` is the command's struct and `options` a member of it, which is set to "nothing given". The
 * result is static and lasts until the next call with the same `own`. */
const struct opts *served_opts(const struct opts *own, size_t leading, bool is_up, const void *into,
                               struct served_options *options);
/* The row that has this flag. */
size_t served_row(const char *flag);

/* Puts what was given into the record; the rest of it stays. Its texts may then point into the command line.
 * STATUS_INVALID also if the result doesn't go with the model's engine. */
MUST_CHECK enum status served_apply(const struct served_options *options, struct served_lists *lists,
                                    struct proto_view_model *record, struct error *error);
/* Reads the replicas and the times, whose options are texts. False: one is a usage error, which it has said. */
bool served_numbers_are_valid(const char *command, const struct served_options *options);
/* Whether any flag was given. */
bool served_is_said(const struct served_options *options);

#endif
