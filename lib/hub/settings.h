/* hub/settings: what the environment says about the hub, as its own client reads it.
 *
 * HF_ENDPOINT, HF_TOKEN or the file of `hf auth login`, HF_HUB_OFFLINE, and where the shared cache is. */
#ifndef SHOAL_HUB_SETTINGS_H
#define SHOAL_HUB_SETTINGS_H

#include <stdbool.h>

#include "base/status.h"

/* The AWS_ variables, borrowed from the environment; NULL: unset. hub/s3 checks them when they are needed. */
struct hub_s3_settings {
    const char *endpoint, *key_id, *secret, *session, *certificates;
    const char *style;  /* where the bucket goes: "virtual" (into the host name), "path" or "auto" */
    const char *region; /* never NULL */
};

struct hub_settings {
    char *endpoint;     /* https://huggingface.co, without a slash at its end */
    char *token;        /* NULL: none */
    char *cache;        /* the folder with models--OWNER--NAME/ */
    char *models;       /* shoal's own: files from plain addresses, and the demo model */
    char *certificates; /* NULL: the system's */
    struct hub_s3_settings s3;
    bool offline;
    unsigned silence_s, head_silence_s; /* of a download, and of a question about a file */
};

/* A variable's value; NULL: unset. */
typedef const char *hub_variable(const char *name);

MUST_CHECK enum status hub_settings_read(hub_variable *variable, struct hub_settings *out, struct error *error);
void hub_settings_free(struct hub_settings *settings); /* wipes the token */

#endif
