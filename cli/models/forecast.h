/* cli/models/forecast: asks the leader what commands would do (coordinator/dry_run), and keeps its answer, together with the
 * warnings that only this machine can give. Asking replaces the coordinators' last answer. */
#ifndef SHOAL_CLI_MODELS_FORECAST_H
#define SHOAL_CLI_MODELS_FORECAST_H

#include "cli/client/manage.h"

struct forecast {
    struct proto_dry_run told; /* all zero unless the leader has made a forecast */
    const char **warnings;
    size_t warnings_count, warnings_capacity;
    struct arena arena;
};

void forecast_init(struct forecast *forecast);
void forecast_free(struct forecast *forecast);
/* Fails as the first of the encoded commands would. */
MUST_CHECK enum status forecast_ask(struct manage *manage, const struct bytes *commands, size_t count,
                                    struct forecast *out, struct error *error);
/* For a single command, which is all or nothing anyway. A refusal is left to the real proposal, which the audit log records. */
MUST_CHECK enum status forecast_ask_one(struct manage *manage, enum proto_opcode opcode, const void *command,
                                        struct forecast *out, struct error *error);
void forecast_warn(struct forecast *forecast, const char *format, ...) PRINTF_LIKE(2, 3);
/* LIMIT: the change could not work. */
MUST_CHECK enum status forecast_check(const struct forecast *forecast, struct error *error);

#endif
