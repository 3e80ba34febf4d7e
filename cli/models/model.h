/* cli/models/model: what `shoal deploy` shares with `shoal model set`. */
#ifndef SHOAL_CLI_MODELS_MODEL_H
#define SHOAL_CLI_MODELS_MODEL_H

#include "cli/client/manage.h"
#include "cli/models/served.h"

struct model_command {
    struct manage_options manage; /* the first, as its rows want it */
    struct served_options served;
    const char *name, *path;
    bool detach;
    bool is_deploy; /* the change must be a rollout, and the options of its gates are not stored */
};

/* Changes the model that the command's first word names, and waits for it. Its options are a struct model_command. */
MUST_CHECK enum status model_change(struct manage *manage, struct error *error);

#endif
