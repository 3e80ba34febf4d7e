/* router/shell: the router's process around its core: loop, HTTP connections, channels to engines and coordinators, a
 * thread for what is slow about texts, and the kept view.
 *
 * Everything here translates, steps and performs; the core decides. All on the loop's thread, but words.c's worker. */
#ifndef SHOAL_ROUTER_SHELL_SHELL_H
#define SHOAL_ROUTER_SHELL_SHELL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "base/map.h"
#include "base/metrics/metrics.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/handover.h"
#include "net/http/scrape.h"
#include "net/loop.h"
#include "net/service.h"
#include "net/tcp.h"
#include "net/tls/tls.h"
#include "proto/directory.h"
#include "router/fleet/coordinators.h"
#include "router/openai/text_pool.h"
#include "router/router.h"
#include "router/shell/keeper.h"
#include "router/shell/ledger.h"
#include "router/shell/recorder.h"
#include "router/shell/store.h"
#include "router/shell/tracer.h"

struct shell_options {
    const char *identity;
    const char *members;
    const char *state;
    const char *listen;  /* host:port */
    const char *metrics; /* host:port; NULL: where clients come, if that is loopback */
    const char *traces;  /* a collector's address; NULL: nobody gets spans */
    struct opts_list traces_headers;
    double trace_share;
    const char *advertise; /* what status shows; NULL: http:// or https://, and listen */
    struct opts_list labels;
    int64_t body_mib_max;
    int64_t bodies_mib_max;
    int64_t requests_mib_max, requests_memory_mib;
    int64_t prefix_index_mib, turns_mib, quiet_from;
    int64_t connections_max;
    int64_t answers_mib; /* that are kept */
    int64_t traffic_mib, usage_mib;
    const char *batches; /* NULL: in the state folder */
    int64_t batches_mib, batch_file_mib_max, batches_keep_s, responses_mib;
    int64_t requests_max;
    int64_t idle_s;
    int64_t keys_stale_s; /* 0: never */
    int64_t wake_s, hold_s;
    int64_t leave_s;
    int64_t drain_s;
    int fields;              /* 1: strict */
    const char *cors_origin; /* NULL: none */
    bool plain_http;
    bool reuse_port;
    struct tls_files tls; /* no certificate: plain HTTP */
    int log_level;
    struct opts_config config;
    struct service_origin origin;
};

struct shell;

struct shell_coordinator {
    struct shell *shell;
    size_t index;
    struct directory_one one;
    struct bus_client *client;
    uint64_t counts_due_us;
};

struct shell {
    struct shell_options options;
    struct labels labels;
    struct identity identity;
    struct members members;
    struct loop loop;
    struct loop_signals signals;
    struct service service;
    struct handover handover;
    uint64_t opened_us;
    uint64_t files_max; /* that it may have open; 0: not known */
    bool failed;        /* a successor can't take over */
    struct loop_timer tick;
    struct bus *bus;
    struct metrics *metrics;
    uint64_t facts_us;       /* when the process' own were last looked at */
    bool is_journal_stalled; /* as the core has heard, so that the warning never comes before the refusals */
    struct proto_disk disk;  /* as of then */
    struct scrape *scrape;   /* NULL: the core has the page */
    struct router *router;
    struct router_actions actions;
    struct outbox *outbox;
    uint64_t tick_us, tick_cpu_us; /* the last tick, and the loop's processor time then */
    bool is_busy;                  /* it worked for most of the time before that tick */
    bool is_very_busy;             /* for over 70 % of it */
    bool defers;                   /* the output of this step may wait for the end of the turn */
    struct loop_timer turn_end;    /* runs while a busy router gathers the lines of its log */
    bool gathers_log;
    struct loop_timer pause; /* until the next ROUTER_TURN */
    bool owes_turn;
    bool performing;
    bool leaving; /* told to end; serves on while balancers take note */
    uint64_t leaving_since_us;
    bool awaits_leader; /* to take its last usage */
    bool is_hurried;    /* told twice: it waits for no leader */
    bool stopping;      /* takes nothing new */
    bool succeeded;     /* since another process does: nobody waits for this one's end */
    uint64_t stopping_since_us;
    uint64_t idle_since_us; /* stopping: no connection is left; 0: some are */

    struct http *http;
    uint64_t certificate_end_s; /* since 1970; 0: it serves without TLS */
    struct words *words;
    struct text_pool texts;
    struct keeper *keeper; /* of the view */
    struct recorder *recorder;
    struct store *store;
    struct tracer *tracer; /* NULL: nobody gets spans */
    struct ledger *ledger; /* the core counts in its book */
    struct map links;      /* number → struct link (links.c) */
    struct coordinators asking;
    bool refused;                                                 /* the coordinators do not know our key */
    struct shell_coordinator *coordinators[COORDINATORS_MAX + 1]; /* asking.count */
    char host[256];
    uint16_t port;
    char address[128]; /* http://host:port or https://host:port, for status */
};

MUST_CHECK enum status shell_read_labels(const struct opts_list *given, struct labels *out, struct error *error);
MUST_CHECK enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error);
bool shell_run(struct shell *shell); /* false: it could not serve */
void shell_close(struct shell *shell);
/* Steps the core with this event (its now_us is set here) and performs what comes of it. Safe inside performing. */
void shell_step(struct shell *shell, struct router_event *event);

/* http.c: clients, and the answers to their requests. */
struct http;
MUST_CHECK enum status http_open(struct shell *shell, struct http **out, struct error *error);
MUST_CHECK enum status http_listen(struct http *http, struct error *error);
void http_close(struct http *http);
void http_stop_listening(struct http *http);
void http_reload(struct http *http); /* reads the certificate again, for the connections to come */
void http_tick(struct http *http);
bool http_is_over(const struct http *http); /* no connection is left */
void http_take_body(struct http *http, uint64_t request, uint64_t tenant);
void http_take_piece(struct http *http, uint64_t request);
struct buf http_give_body(struct http *http, uint64_t request); /* of a REQUEST; empty when its client went */
/* Performs ROUTER_ADD_HEADER, whose line ends with CRLF, ROUTER_KEEP_HEADERS or ROUTER_DROP_HEADERS. */
void http_change_headers(struct http *http, const struct router_action *action, struct bytes line);
void http_answer(struct http *http, const struct router_action *action, struct bytes body);
void http_stream_begin(struct http *http, const struct router_action *action);
/* The head, and data that may wait, go out with what follows; at the latest in the loop's next turn. */
void http_stream_data(struct http *http, uint64_t request, struct bytes data, bool may_wait);
void http_stream_end(struct http *http, uint64_t request);
void http_abort(struct http *http, uint64_t request);

/* links.c: channels to engines and coordinators. */
void links_dial(struct shell *shell, uint64_t number, const char *endpoint, const uint8_t key[CURVE_KEY_BYTES]);
void links_hang_up(struct shell *shell, uint64_t number);
void links_send(struct shell *shell, uint64_t number, struct bytes frame);
void links_close(struct shell *shell);
MUST_CHECK enum status links_dial_coordinators(struct shell *shell, struct error *error);
/* As the view names them; `is_kept`: an earlier run had it, and those of the members file are there, too. */
void links_follow_coordinators(struct shell *shell, bool is_kept);
void links_ask_coordinators(struct shell *shell);
bool links_are_refused(const struct shell *shell); /* by all coordinators that are there */
/* To whoever leads the coordinators; dropped where nobody is known to. */
void links_ask_leader(struct shell *shell, struct bytes frame);
void links_tell_archive(struct shell *shell); /* its next batch, if one is due */

/* words.c: what takes its time about texts, on threads of its own. */
struct words;
struct words *words_open(struct shell *shell);
void words_close(struct words *words); /* waits for the jobs that run */
void words_tick(struct words *words);  /* asks the leader who gives files that are missing */
void words_told(struct words *words, const struct proto_giver *giver);
void words_part(struct words *words, const struct proto_file_part *part);   /* of a file that was asked for */
void words_load(struct words *words, uint64_t model, struct bytes payload); /* of LOAD_TEXT */
void words_load_golden(struct words *words, uint64_t number, const char *path, const char *files);
void words_ask(struct words *words, const struct router_action *action,
               struct bytes payload); /* PARSE, ENCODE, NEXT_TURN, DROP */

#endif
