/* oracles: the promises that hold whatever is switched on. They read what clients and the operator see, what the
 * machine knows, and the replicated state for what exists, but never ask the product's policies.
 * docs/internals/simulator.md has the list. */
#ifndef SHOAL_TESTS_CLUSTER_ORACLES_H
#define SHOAL_TESTS_CLUSTER_ORACLES_H

#include "tests/cluster/clients.h"
#include "tests/cluster/faults.h"

#define ORACLES_SETTLE_US (30 * OS_SECOND) /* after a fault, commands must work again by then */

/* placement.c: whether a replica of the model could serve the tenant, by trying every node. Each kind includes those before it. */
enum placement {
    PLACEMENT_SERVING,   /* one is ready */
    PLACEMENT_FREE,      /* a node has room for one */
    PLACEMENT_BY_RIGHT,  /* or would have, without the models that must give way to it */
    PLACEMENT_PERMITTED, /* labels and drains allow a node, however full it is */
};
bool placement_exists(const char *tenant, const char *model, enum placement kind);
/* Whether requests for `name`, which may be an alias or an adapter, run on that model's replicas. */
bool placement_runs_on(const char *name, const char *model);
bool placement_is_visible(const struct fsm_model *model, const char *tenant);
bool placement_answers_to(const struct fsm_model *model, const char *name);
struct proto_view_model placement_as_scheduled(struct proto_view_model spec); /* with the range that holds now */
bool placement_is_on_trial(const struct fsm_replica *replica, const struct fsm_model *model);
bool placement_is_for_clients(const struct fsm_replica *replica, const struct fsm_model *model); /* if it works */
void oracles_check_settles(void);                                                                /* at each look */
void oracles_check_fills(void); /* after the last calm */

/* engines.c: what the machine knows of engines. */
enum engines_offer { ENGINES_NONE, ENGINES_BUSY, ENGINES_FREE };
void engines_look(void);
void engines_note_new_files(uint64_t weights); /* an operator has said that they replace those at the same path */
bool engines_have_hung(void);                  /* some server of this history was stuck for half of its stall limit */
/* The best of that model's, among those that the request's router knows, reaches and may use for it. */
enum engines_offer engines_offer(const struct client_request *request, const char *model);
bool engines_have_worked(const char *model, const char *within); /* so lately that a router may still count on one */
uint64_t engines_weights(const struct os_process *process);      /* of its version */
uint64_t engines_version(const struct os_process *process);
void engines_check_answer(const struct client_request *request); /* that a broken one is avoided in time */
bool engines_sibling_has_room(const struct simulated_engine *engine, uint64_t tokens); /* in its KV memory */
void engines_check_status(void);

/* features.c: autoscaling, gates, N+1 capacity and verdicts. */
void features_look(void);

/* figures.c: what a tenant's clients have measured, for promises that hold only under a script's load. */
void figures_note(const struct client_request *request); /* it has ended */
void figures_check(const char *tenant, uint64_t seconds, const char *figure, uint64_t least, uint64_t most);

/* limits.c: rate limits and budgets. */
enum limits_room { LIMITS_FAR, LIMITS_NEAR, LIMITS_WITHHELD /* a fault keeps the rest from the request's router */ };
void limits_look(void);
void limits_check(const struct tenant *tenant); /* with its newest receipt */
enum limits_room limits_room(const struct client_request *request);

/* service.c: clients are served, and within their region. */
void oracles_look_at_client(struct client *client);
const char *oracles_fallback(const struct client_request *request);
void oracles_answered(const struct client_request *request);
void oracles_allow_no_failure(void); /* from now on, whatever happens */
void oracles_check_gpus(void);       /* at each look */
void oracles_check_status(void);

/* watch.c: what the cluster does by itself, looked at several times a second. */
void oracles_watch(void);
void oracles_note_crash(const char *node); /* the script kills a process of its servers */
void oracles_look_at_tenants(void);
void oracles_confirm_regions(uint64_t since_us); /* a command has said that all routers know the changes since then */
uint64_t oracles_quiet_us(void);                 /* since the operator last changed anything */
uint64_t oracles_left_us(const char *model);     /* when one of its replicas last left; 0: never */
bool oracles_has_served(const char *model);      /* since it was added */
bool oracles_is_used_outside(const char *model,
                             const char *within); /* lately, by a confined client; as a fallback too */
uint64_t oracles_unused_us(const char *model); /* since its engines ran a tenant's stream, or a client asked for it */
bool oracles_has_answered(const char *model, uint64_t within_us); /* a client */

/* changes.c: the operator's commands, each with its checks. Files are numbered as in script.h. */
void oracles_command(const char *words);
void oracles_save(unsigned file);
void oracles_edit(unsigned file, const char *old, const char *fresh);
void oracles_drop(unsigned file, const char *section);
void oracles_apply(unsigned file, const char *flags);
void oracles_revert(unsigned file);
void oracles_write(void);
void oracles_check_writes(void);
void oracles_forget_writes(void); /* before a step that may undo them */
void oracles_check_changes_end(void);
void oracles_check_exports(void);

/* protections.c: regions, retentions, rate limits, prices and models' tenants, which no file and no restore takes away unasked. */
struct protections *protections_note(void);
void protections_check(const struct protections *before, const char *cause);
void protections_restore(void); /* before it: they are checked once both routers are back */
void protections_forget(void);  /* before a command, which may end them */
void protections_look(void);

/* people.c: personal keys, tokens and blocks. */
void people_step(const char *verb, const char *word);
void people_check(void); /* once both routers know all changes */
void people_back_up(void);
void people_restore(void);

/* purchases.c: consent, and the hosted provider's invoice. */
bool purchases_are_allowed(const char *tenant);
void purchases_look(void);
void purchases_hear(const char *text, uint64_t input, uint64_t output);
void purchases_note(struct tenant *tenant, struct receipt *receipt); /* its request has ended */
uint64_t purchases_advanced(const struct receipt *receipt); /* the most that its calls without a count can cost */
bool purchases_may_be_capped(const struct client_request *request); /* by a budget of all tenants */
void purchases_check_bill(uint64_t billed);                         /* of the provider's model */

/* gpu_time.c: what `shoal advise` says that models held. */
void gpu_time_look(void);
void gpu_time_check(void); /* once all clients have stopped */

/* charges.c: bills. */
void charges_look(void);
struct receipt charges_priced(struct receipt receipt); /* with its amounts */
void charges_add(struct tenant *tenant, struct receipt receipt);
void charges_forgive(const struct machine *router, uint64_t informed_us); /* what it has counted since then is lost */
void oracles_check_charges(void);                                         /* once all clients have stopped */

#endif
