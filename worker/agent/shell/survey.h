/* worker/agent/shell/survey: finds a model for an operator's command, checks it and lists its files.
 *
 * A path is read where it is, and an http URL without keeping it. A model on the hub or in a bucket is downloaded into the
 * models' folder, so that the other nodes get it from here:
 *
 *   import-STAMP/     while it is incomplete; STAMP is that of hub/import. A model that is refused goes at once
 *   ID/               afterwards, as supply.c has it
 *   ID/.from-STAMP    its list again, so that the next survey of the same files downloads nothing
 *
 * Blocking. */
#ifndef SHOAL_WORKER_AGENT_SHELL_SURVEY_H
#define SHOAL_WORKER_AGENT_SHELL_SURVEY_H

#include "hub/fetch.h"
#include "model/formats/advice.h"

#define SURVEY_IMPORT "import-"
#define SURVEY_LOCK   ".lock"

struct survey {
    char model[2049], file[HUB_PATH_MAX], pass[17]; /* as in survey_ask */
    enum hub_use use;
    const char *models; /* the agent's folder */
    uint64_t spare_bytes;
    struct hub_watch watch;
    /* The result: */
    struct buf path, files, warnings;   /* as in the message survey */
    char advice[ADVICE_DEFAULTS_BYTES]; /* likewise its request_defaults */
    char *opens;                        /* the model on this disk; NULL: it was not kept */
    int lock; /* after FULL, of import-STAMP: making room must not remove what has come so far. Otherwise -1 */
};

MUST_CHECK enum status survey_run(struct survey *survey, struct error *error);
void survey_unlock(struct survey *survey);
void survey_free(struct survey *survey);

#endif
