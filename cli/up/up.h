/* cli/up/up: the parts of `shoal up` (up.c has the main line): what is asked, ports, what fits, commands, waits. */
#ifndef SHOAL_CLI_UP_UP_H
#define SHOAL_CLI_UP_UP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"
#include "cli/client/home.h"
#include "cli/client/operator_dir.h"
#include "cli/local/pull.h"
#include "cli/models/served.h"
#include "cli/up/ports.h"
#include "net/address.h"

struct up_options {
    const char *dir;
    const char *model, *device, *fabric, *fabric_devices;
    const char *tls_cert, *tls_key;              /* NULL: as the last time; "": none */
    const char *listen, *metrics, *advertise;    /* likewise */
    struct address api_address, metrics_address; /* what the first two say */
    struct served_options served;
    struct opts_list engine_paths, engine_allows, engine_dials, engine_keys; /* empty: as the last time; one "": none */
    struct opts_list router_labels;                                          /* likewise */
    int64_t replicas; /* with another range and default than the setting, to which it is copied */
    int64_t nodes, coordinators, routers, port, tier_mib;
    double timeout_s;
    bool has_timeout, quiet, plain_http;
};

struct up {
    const struct up_options *options;
    char *dir;
    bool has_added;  /* its model, in this run */
    bool is_new;     /* the folder had no cluster before */
    bool runs;       /* its supervisor did already when we began */
    bool was_logged; /* an earlier `up` got as far as the model */
    bool lives;      /* programs of it did, with or without a supervisor */
    struct home_up asked;
    enum hub_use use;       /* which of the model's files its engine needs */
    const char *pass;       /* passed_setting */
    char former_model[97];  /* what an earlier `up` served, while it may have to make room; "": nothing */
    uint64_t replica_bytes; /* what one replica takes of memory */
    uint64_t own_context;   /* the model's, which the memory may cut; 0: --context or --pool-tokens says it */
    const char *ask;        /* the endpoint of a model that generates no text to chat with; NULL: it does */
    struct home_client client;
    char chats[97]; /* the model that `shoal chat` has asked so far */
    struct ports ports;
    struct operator_channel *channel;
    uint64_t deadline_us;
};

/* up.c: a line of progress; a moment's pause between two looks; whether the time limit is over. */
void up_say(const struct up *up, const char *text);
void up_pause(void);
bool up_is_late(const struct up *up);
/* For one question. At the very deadline, too, the leader has the 5 s that other commands give it: its answer says what is missing. */
uint64_t up_ms_left(const struct up *up);

/* up_folder.c: CONFLICT: the folder holds the keys of a cluster that `up` did not create there. */
MUST_CHECK enum status up_check_folder(const char *dir, struct error *error);

/* up_shape.c: what up.json says (or the defaults), with this call's options on top. CONFLICT: it can't change while the
 * cluster runs. */
MUST_CHECK enum status up_take_shape(struct up *up, struct error *error);
/* Which model; it is not opened yet. */
MUST_CHECK enum status up_take_model(struct up *up, struct error *error);

/* The model that up.json is about, as the coordinators keep it, and back. The record points into `asked`. */
struct proto_view_model up_record(const struct home_up *asked);
void up_keep(struct home_up *asked, const struct proto_view_model *record);

/* up_tls.c: the routers' certificate, checked before anything starts. */
MUST_CHECK enum status up_take_certificate(struct up *up, struct error *error);
bool up_is_other_certificate(const struct up *up); /* than the one that the cluster has */
const char *up_scheme(const struct up *up);        /* "http" or "https" */

/* up_listen.c: --listen, --metrics and --advertise. The first fills in the options' addresses and port. */
MUST_CHECK enum status up_read_addresses(struct up_options *options, struct error *error);
bool up_is_other_address(const struct up *up); /* than those that the cluster has */
void up_take_addresses(struct up *up);
/* Refuses an address that this machine lacks, and ports of it that another program has. */
MUST_CHECK enum status up_claim_ports(struct up *up, const char *option, const char *host, int64_t first, int64_t count,
                                      struct error *error);

/* up_ports.c: ports are kept over restarts; a router's that somebody else took meanwhile is replaced by the next
 * free one. EXISTS: a coordinator's was taken, whose address is in the log. */
MUST_CHECK enum status up_take_ports(struct up *up, struct error *error);
/* BUSY, with its name: a router, or a coordinator where they count, ended since another program has its port. */
MUST_CHECK enum status up_check_ports(const struct up *up, bool coordinators, struct error *error);

/* up_fit.c: refuses what can't run here, before anything is started: disk, device, model, memory. */
MUST_CHECK enum status up_check_fit(struct up *up, struct error *error);

/* up_put.c: the API key and the model, through the log: only what it never had, and what the command line says. What
 * operators changed or took away since stays so. */
MUST_CHECK enum status up_put_access(struct up *up, struct error *error);
/* After --advertise, the addresses of the folder's coordinators. */
MUST_CHECK enum status up_put_addresses(struct up *up, struct error *error);
/* A model that only embeds leaves `shoal chat` with the one that it had. */
MUST_CHECK enum status up_put_chat(struct up *up, struct error *error);
MUST_CHECK enum status up_put_model(struct up *up, struct error *error);
/* A new model without aliases also answers to the name that its attached server lists, which that server's clients send. */
MUST_CHECK enum status up_put_listed_name(struct up *up, struct error *error);
/* Its change was withdrawn: up.json gets the settings that the model has again. */
MUST_CHECK enum status up_keep_withdrawn(struct up *up, struct error *error);
/* Takes away the model that was served before, since there is no room for both; says so first, and lets its answers end
 * where they do so soon. */
MUST_CHECK enum status up_make_room(struct up *up, struct error *error);

/* up_wait.c: until there is a leader, all nodes (where stages spread over them), the replicas, every router. Each ends
 * as soon as it is known that it won't come to be. */
MUST_CHECK enum status up_wait_for_leader(struct up *up, struct error *error);
MUST_CHECK enum status up_wait_for_nodes(struct up *up, struct error *error);
MUST_CHECK enum status up_wait_for_replicas(struct up *up, struct error *error);
MUST_CHECK enum status up_wait_for_routers(struct up *up, struct error *error);

#endif
