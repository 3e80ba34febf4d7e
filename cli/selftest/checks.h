/* cli/selftest/checks: what `shoal selftest` tries, in order, on a cluster that the first check starts.
 *
 * They run in a process of their own, which may be killed at any time and never cleans up the cluster. Its standard output and error
 * are the log, which gets every command, request and answer. */
#ifndef SHOAL_CLI_SELFTEST_CHECKS_H
#define SHOAL_CLI_SELFTEST_CHECKS_H

#include "base/buf.h"
#include "base/json/json.h"
#include "cli/client/home.h"
#include "operate/operator.h"

struct trial {
    /* To be set by the owner. */
    const char *dir;
    const char *const *up; /* that command's words, and NULL */
    const char *engine;
    const char *url, *served_name, *server_key; /* of an attached server; NULL: none */
    bool has_gpu;
    /* Private: */
    struct home_client client;
    struct operator_channel *channel;
    struct buf output;   /* of the last command or request */
    struct json *answer; /* the same, if it is JSON */
    size_t replicas;
    int killed;                                  /* the session of that engine; 0: none yet; -1: none was found */
    char replica[129], node[65], last_exit[201]; /* of the one that is looked at */
};

/* `found` gets a sentence whatever the status. UNSUPPORTED: it was skipped. */
struct check {
    const char *name;
    enum status (*run)(struct trial *trial, struct error *found);
};

enum { CHECKS = 9 };
extern const struct check checks[CHECKS];

#endif
