/* worker/agent/shell/sweep: removes from the agent's folders what is no longer needed.
 *
 *   In the models' folder      Goes
 *   ID/ ID.files .here .lock   after keep_s without use, or when a fetch lacks room. If archived, only when that has freed nothing
 *                              else: one model at a time, the least recently used first
 *   import-STAMP/              likewise, unless a survey has its lock
 *   adapters/DIGEST            with the files that it links to
 *   sums                       hub/sums bounds it
 *
 *   In the state folder
 *   jobs/NAME/                 SWEEP_KEEP_DAYS after the last output of a job that has left; logs.c bounds the others' logs
 *   KIND@BUILD-version.log     after SWEEP_KEEP_DAYS, like temporary files that a killed agent has left in either folder
 *   all other files            have fixed names, and are replaced
 *
 * Names that the agent does not make are left alone. Folders are only renamed at first, which is quick and lets a new fetch or job
 * start clean. Ages are those of files, by the caller's clock. */
#ifndef SHOAL_WORKER_AGENT_SHELL_SWEEP_H
#define SHOAL_WORKER_AGENT_SHELL_SWEEP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { SWEEP_KEEP_DAYS = 7 };

struct sweep {
    const char *state, *models;
    uint64_t now_us; /* since 1970 */
    uint64_t keep_s;
    struct bytes archived; /* the lists of models that may rest, as in assign */
    bool is_first;         /* of this agent: time without one makes no model's files older */
    bool lacks_room;
    void *context;
    bool (*uses_files)(void *context, const char *id);
    bool (*has_job)(void *context, const char *folder); /* by its name in jobs/ */
    void (*is_here)(void *context, const char *id);     /* told of each whole model that stays, those in use last */
};

/* True: there is work for sweep_finish. */
bool sweep_models(const struct sweep *sweep);
bool sweep_state(const struct sweep *sweep);
/* Deletes what they have renamed in either folder. A disk may take its time for that; any thread. */
void sweep_finish(const char *folder);

#endif
