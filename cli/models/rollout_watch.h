/* cli/models/rollout_watch: follows a rollout through its gates: on a terminal as a table that is redrawn, elsewhere as a line
 * for each verdict. */
#ifndef SHOAL_CLI_MODELS_ROLLOUT_WATCH_H
#define SHOAL_CLI_MODELS_ROLLOUT_WATCH_H

#include "cli/client/manage.h"

/* Until the model's rollout is done. OK also if the model has none that began at `index` or later. CANCELLED: it was rolled back.
 * TIMEOUT: it goes on, but is held and nobody watches, or made no progress within --timeout. The error says why.
 * Without `outwaits_pause`, a paused one counts as held. */
MUST_CHECK enum status rollout_watch(struct manage *manage, const char *model, uint64_t index, bool outwaits_pause,
                                     struct error *error);
/* Until every router has the golden set of the model's rollout, or has given up. */
MUST_CHECK enum status rollout_watch_fetching(struct manage *manage, const char *model, struct error *error);

#endif
