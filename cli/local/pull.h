/* cli/local/pull: models by name, for the commands that take one.
 *
 * An existing path always wins over a name. What a name stands for is fetched once; `shoal pull` looks for a newer one. */
#ifndef SHOAL_CLI_LOCAL_PULL_H
#define SHOAL_CLI_LOCAL_PULL_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/status.h"
#include "hub/name.h"
#include "hub/settings.h"

/* The path of a model: an existing one as it was given, or what the name stands for. What can only be a path comes back
 * as it is, for whoever opens it to complain. *path: mem_free. */
MUST_CHECK enum status pull_model(const char *command, const char *model, char **path, struct error *error);
/* The same for commands that only look at a model: they fetch nothing. */
MUST_CHECK enum status pull_present_model(const char *model, char **path, struct error *error);
/* The same for a cluster: absolute, since other processes open it, and it must be there. NULL: the demo model. */
MUST_CHECK enum status pull_served_model(const char *command, const char *model, enum hub_use use, char **path,
                                         struct error *error);

/* What the environment says about the hub; the caller's: hub_settings_free. */
MUST_CHECK enum status pull_settings(struct hub_settings *out, struct error *error);
/* `shoal models --local`; the exit code. */
enum pull_form { PULL_TABLE, PULL_JSON, PULL_NAMES };
int pull_show_local(enum pull_form form);
/* What a model's files are wanted for, by its engine; empty: shoal's own. */
enum hub_use pull_use_of(struct bytes engine);
/* What an --engine-arg makes of that, after the argument `before`. */
enum hub_use pull_use_with(enum hub_use use, struct bytes before, struct bytes argument);
/* Names the GGUF at `path` on stderr, if `model` has left the choice to shoal. */
void pull_tell_choice(const char *command, const char *model, const char *path);

#endif
