/* cli/client/home: the state folder of `shoal up`: where its files are, and what was asked for.
 *
 *   <dir>/up.json       what `up` was told: model, nodes, ports (read by the supervisor)
 *   <dir>/hosts.json  where the programs run, when not simply here (cli/up/hosts.h)
 *   <dir>/client.json   {"url", "api_key", "model"}, mode 0600
 *   <dir>/context.json  what `shoal context set` was told
 *   <dir>/keys/         one key file per process, and members.json
 *   <dir>/logs/         one log per process
 *   <dir>/NAME/         each process's own state
 *   <dir>/metrics.json  where each program has its metrics (cli/up/targets.h)
 *   <dir>/supervisor.json  pid and start time of the supervisor that runs it all */
#ifndef SHOAL_CLI_CLIENT_HOME_H
#define SHOAL_CLI_CLIENT_HOME_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

/* What every command's --help says of --dir. */
#define HOME_DIR_HELP "The cluster's state folder (default: $SHOAL_DIR, else the current context's)"

enum { HOME_COORDINATORS_MAX = 5, HOME_NODES_MAX = 16, HOME_ROUTERS_MAX = 4 };

enum { HOME_LIST_MAX = 16, HOME_ITEM_BYTES = 1024 };

/* The values of an option that may be repeated. */
struct home_list {
    char items[HOME_LIST_MAX][HOME_ITEM_BYTES];
    size_t count;
};

struct home_up {
    char model_path[4096];
    char model_name[97];
    char kv_type[9];
    char engine[17];                                                         /* "": shoal's own */
    struct home_list engine_paths, engine_allows, engine_dials, engine_keys; /* for the agents */
    struct home_list router_labels;                                          /* [ROUTER:]KEY=VALUE */
    char tls_cert[4096], tls_key[4096];         /* of the routers; "": they speak plain HTTP */
    char device[16];                            /* cuda or cuda-fast; "": the CPU */
    char fabric_devices[256];                   /* of --fabric ucx; "": TCP */
    char tool_format[17], reasoning_format[17]; /* "": as the model's template has it */
    bool plain_http;                            /* `listen` may be served without a certificate */
    bool client_specials, text_prompts;
    bool is_logged; /* the coordinators had this model once: where they have it no more, it was removed */
    int64_t coordinators, nodes, routers, replicas;
    int64_t ranks, stages;                     /* of each replica; 1 and up */
    int64_t data_ranks;                        /* 0 means 1 */
    int64_t layout_nodes;                      /* 0: one for each stage */
    int64_t prefill_replicas, decode_replicas; /* the first replicas' roles; the rest do both */
    int64_t pool_tokens, context_tokens;
    int64_t tier_mib;       /* of each engine, on disk */
    int64_t devices;        /* of each node, where they compute; 0: not known */
    char listen[256];       /* the routers' host; "": 127.0.0.1, where they also serve their metrics */
    char advertise[64];     /* at which members on other machines reach the coordinators and nodes; "": they can't */
    char metrics_host[256]; /* "": free ports of 127.0.0.1 */
    int64_t metrics_port;   /* the first node's; the other nodes, the routers and the coordinators follow */
    int64_t http_port;
    int64_t port_asked; /* which --port that came of; 0: none */
    int64_t coordinator_ports[HOME_COORDINATORS_MAX];
};

struct home_client {
    char url[256]; /* http://127.0.0.1:8000/v1, or https:// */
    char api_key[128];
    char model[97];
    bool is_temporary; /* cli/client/api_access wrote it, and renews it */
};

enum { HOME_URL_BYTES = 250 };

/* Empty: not set. */
struct home_defaults {
    char url[HOME_URL_BYTES]; /* without /v1 */
    char tenant[65], model[97];
};

/* The folder: `given` (--dir), or the one that cli/common/context.h chooses: mem_free. */
char *home_folder(const char *given);
/* The command line `shoal WORDS` for people to copy, about the cluster in `dir`: with --cluster or --dir, quoted for a shell, where
 * `shoal` would look elsewhere without it. `words` go out as they are: "down", "logs -f r1". mem_free. */
char *home_command(const char *dir, const char *words);
/* Whether it has the keys to a cluster that `shoal up` did not make there. */
bool home_is_joined(const char *dir);
/* NOT_FOUND: there is no cluster in `dir`. UNREACHABLE: it is stopped. Both say which command helps. */
MUST_CHECK enum status home_check_exists(const char *dir, struct error *error);
MUST_CHECK enum status home_check_runs(const char *dir, struct error *error);
/* $XDG_CACHE_HOME/shoal/name, or ~/.cache/shoal/name: mem_free. */
char *home_cache(const char *name);
/* <dir>/part (and <dir>/part/name when name is not NULL): mem_free. */
char *home_path(const char *dir, const char *part, const char *name);

MUST_CHECK enum status home_up_read(const char *dir, struct home_up *out, struct error *error);
MUST_CHECK enum status home_up_write(const char *dir, const struct home_up *up, struct error *error);
/* `shoal up` brings back the model that its file names, unless the file knows that it is gone. A file that can't be written
 * is said on behalf of `command`. */
void home_up_forget(const char *dir, const char *command, const char *model);
MUST_CHECK enum status home_client_read(const char *dir, struct home_client *out, struct error *error);
/* Whether two URLs have the same scheme, host and port, as they are written. The first may be NULL. */
bool home_is_same_server(const char *url, const char *other);
/* Whether the cluster in `dir` answers at the URL, so that its key may go there. */
bool home_client_is_at(const char *dir, const struct home_client *client, const char *url);
/* The key for a URL that came without one: the environment's or the cluster's, each only for its own server, or else "".
 * It may point into `client`. */
const char *home_key_for(const char *dir, const char *url, struct home_client *client);
MUST_CHECK enum status home_client_write(const char *dir, const struct home_client *client, struct error *error);
/* All are empty where there is no file, and on failure. */
MUST_CHECK enum status home_defaults_read(const char *dir, struct home_defaults *out, struct error *error);
MUST_CHECK enum status home_defaults_write(const char *dir, const struct home_defaults *defaults, struct error *error);

/* The supervisor that runs now: its pid, 0 when none does. */
int home_supervisor(const char *dir);
MUST_CHECK enum status home_supervisor_write(const char *dir, int pid, struct error *error);

/* The process that the supervisor started under this name, if it still runs (also when the supervisor doesn't): its
 * pid, else 0. */
int home_child(const char *dir, const char *name);

#endif
