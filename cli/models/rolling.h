/* cli/models/rolling: an operator's side of a change of models: the warnings before it, and the wait until their replicas
 * serve with it, or it is withdrawn. */
#ifndef SHOAL_CLI_MODELS_ROLLING_H
#define SHOAL_CLI_MODELS_ROLLING_H

#include "cli/client/manage.h"
#include "cli/models/forecast.h"
#include "cli/models/giving.h"

/* Prints the warnings. If a model would stop serving, asks on a terminal, and elsewhere goes on. Cutting a confined tenant off always
 * takes a yes, and so does `also`, a sentence, unless it is "". CANCELLED: the answer was no. LIMIT: the change could not work. */
MUST_CHECK enum status rolling_confirm(struct manage *manage, const struct forecast *forecast, const char *also,
                                       struct error *error);
/* Only the question whether a model may stop serving. */
MUST_CHECK enum status rolling_confirm_pause(struct manage *manage, struct error *error);
/* rolling_confirm with the leader's forecast for one command, which must not point into the coordinators' last answer. */
MUST_CHECK enum status rolling_confirm_command(struct manage *manage, enum proto_opcode opcode, const void *command,
                                               const char *also, struct error *error);
/* Likewise; where the model's memory is not known yet, it is estimated from its files. */
MUST_CHECK enum status rolling_confirm_model(struct manage *manage, const struct proto_cmd_model_put *command,
                                             struct error *error);

/* The models to wait for. Begins with zeros. */
struct rolling {
    struct rolling_model {
        char name[97];
        uint64_t replicas;
        uint64_t index;  /* versions from this one on count; 0: from the channel's last command on */
        bool is_earlier; /* it was not serving with its settings before this command, either */
    } * models;
    size_t count, capacity;
    bool keeps_settings; /* no settings were changed */
};

struct rolling_model *rolling_add(struct rolling *rolling, struct bytes model, uint64_t replicas);
void rolling_free(struct rolling *rolling);

#define ROLLING_TIMEOUT                                                                                                \
    MANAGE_TIMEOUT(NULL, "How long to wait without progress (default: 60, plus the start limit while a replica "       \
                         "loads)")
#define ROLLING_DETACH(options)                                                                                        \
    {                                                                                                                  \
        "detach", 'd', OPTS_FLAG, offsetof(options, detach), NULL, 0, 0, NULL, NULL,                                   \
            "Don't wait until the replicas are serving"                                                                \
    }

/* After the channel's last command: until the routers have it, and each model's replicas serve with it; with `detach`, only
 * until a node has the files of `giving`, which may be NULL. TIMEOUT: a model does not serve with the change, or that was
 * withdrawn; the error says why. */
MUST_CHECK enum status rolling_wait(struct manage *manage, const struct rolling *rolling, struct giving *giving,
                                    bool detach, struct error *error);
/* manage_perform for a command with ROLLING_TIMEOUT, which waits for a leader for `otherwise_s` unless that is given. */
int rolling_perform(struct manage *manage, struct manage_options *options, double otherwise_s, manage_act *act);

#endif
