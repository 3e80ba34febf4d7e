/* router_internal: what the router's files share. router.c gives each event to the one whose subject it is; together
 * they walk the diagram in stream.h. All act on the step that runs. */
#ifndef SHOAL_ROUTER_ROUTER_INTERNAL_H
#define SHOAL_ROUTER_ROUTER_INTERNAL_H

#include "proto/files.h"
#include "router/accounting/meter.h"
#include "router/accounting/shares.h"
#include "router/accounting/wallet.h"
#include "router/fleet/fleet.h"
#include "router/fleet/view.h"
#include "router/request/kept.h"
#include "router/request/next_turn.h"
#include "router/request/request.h"
#include "router/request/stream.h"
#include "router/router.h"
#include "sched/admit.h"
#include "sched/fair.h"
#include "sched/hedge.h"
#include "sched/hot.h"
#include "sched/pace.h"
#include "sched/retry.h"

enum { ROUTER_RETRY_AFTER_S = 2 };

enum words_state { WORDS_LOADING, WORDS_READY, WORDS_FAILED };

/* A model of the view, and its texts. */
struct model_words {
    struct list node;
    uint64_t number;
    char name[97];
    char *path;
    char files[PROTO_FILES_ID_BYTES]; /* "": nobody has listed them */
    enum words_state state;
    struct text_model *words;
    char *why;          /* FAILED */
    uint64_t failed_us; /* tried again some time later */
    bool in_view;
    struct text_reuse_stats counted; /* by the metrics */
    struct fair turns[FAIR_CLASSES]; /* of tenants in the queue */
    struct fair_below below;
    struct cost_model cost; /* of its replicas' steps, as of the last submit; zero: not known */
    size_t waiting;         /* there, as far as is known between two ticks */
    struct pace pace;       /* at which places become free there */
    struct hedge hedge;
    struct retry retry;
    struct metric *served, *queued, *first_token; /* its series, looked up once for each view */
};

struct router_metrics {
    struct metric *resumed, *restarted, *taken_over, *class_changed, *parked, *tokens, *cached_tokens, *open, *waiting,
        *serving, *view_index, *contact_age, *unpaid, *kept_bytes;
    struct metric *chat_bytes, *chat_bytes_reused, *next_turns, *ignored, *ttft, *itl;
    struct metric *served; /* requests with status 200; NULL until the first */
};

struct router {
    struct router_config config;
    struct view view;
    uint64_t fresh_us; /* a majority of the coordinators knew nothing newer then; 0: not in this process' life */
    bool ending;       /* it was told to end: nothing new shall come */
    bool prepares;     /* another process still is this router */
    bool succeeded;    /* … since another process has its place */
    bool keys_stale;   /* that is too long ago; as of the last tick, for the log */
    struct fleet fleet;
    struct admit admit;
    struct list models; /* struct model_words, and */
    struct map models_by_name;
    struct list requests; /* struct request, by arrival, and */
    struct list over;     /* those that are OVER */
    struct list streams;  /* of them all, by arrival */
    struct list queue;    /* those in WAITING: router_queue.c */
    bool queue_is_due;    /* it changed, or places did */
    uint64_t queue_last;  /* the youngest request that was in it */
    bool turns_are_due;   /* somebody left it without having been served */
    struct map requests_by_number, streams_by_number;
    struct hot hot; /* what prompts have in common */
    struct next_turns next_turns;
    struct meter meter;
    struct wallet wallet;
    struct shares shares;
    struct kept kept;         /* answers, and */
    uint64_t kept_us;         /* when the old ones were last looked for */
    struct map flights;       /* equal streams that are under way: router_shared.c; */
    struct list flights_left; /* those that nobody leads */
    struct book *own_book;    /* the meter's, where the shell gave none */
    struct list asks;         /* struct ask: router_asks.c */
    size_t asks_count;
    uint64_t model_last;
    struct router_metrics metrics;
    /* Of the step that runs; fleet_lost reaches them here. */
    uint64_t now_us;
    struct router_actions *actions;
};

/* Counts a request's end by its HTTP status; 499: the client went first. */
void router_count(struct router *router, unsigned http_status);
/* Adds what its chats were encoded with since the last time. */
void router_count_chats(struct router *router, struct model_words *model);
/* router_counts.c: series by model and by reason. */
void counts_begin(const struct router *router);
void counts_model(const struct router *router, struct model_words *model); /* it is in the view */
void counts_model_gone(const struct router *router, const char *model);
/* A call of the API is over. `model`: as served; "": it came to none. */
void counts_call(const struct router *router, const char *model, unsigned http_status);
void counts_submission(const struct router *router, const struct stream *stream);
void counts_first_token(const struct router *router, const struct stream *stream);
/* No contact with the coordinators for too long: no key can be trusted. */
bool router_keys_are_stale(const struct router *router);

/* NULL: there is none, or it is over. */
struct stream *router_stream(const struct router *router, uint64_t number);

/* router_facts.c: what clients ask that needs no engine. */
api_handler facts_health, facts_metrics, facts_ready, facts_version;

/* router_models.c: which models there are. */
api_handler models_list, models_tell;

/* router_requests.c: what clients want. */
api_handler requests_receive;
/* Whether the stream fits into a replica as far as that is known. Sets its max_tokens where the client left it open. */
bool requests_fit(struct router *router, struct stream *stream, struct openai_error *error);
void requests_start(struct router *router, struct request *request);  /* its streams, which are new */
void requests_let_in(struct router *router, struct request *request); /* no limit holds it up: on to its budgets */
void requests_words_changed(struct router *router, struct model_words *model);
void requests_parsed(struct router *router, const struct router_event *event);
void requests_encoded(struct router *router, const struct router_event *event);
void requests_client(struct router *router, const struct router_event *event);

/* router_resume.c: answers that outlive their router. */
api_handler resume_receive;
void resume_kept(struct router *router, const struct replica *replica, const struct proto_stream_kept *message);
void resume_tick(struct router *router);
struct resume_note {
    struct buf record;
    uint8_t name[16];
};
/* What another router needs to go on with the stream, where its replica's engine keeps it for one. The note must outlive
 * the message, and its record be freed. */
void resume_describe(struct stream *stream, struct proto_submit *submit, struct resume_note *note);

/* router_queue.c: who waits for a replica, and gets one. */
/* Off its replica, if it is on one. By its ids, or by the deaths it saw, the stream may be over: then it is gone. */
void queue_enter(struct router *router, struct stream *stream);
void queue_run(struct router *router);
/* The stream is over: its tokens count when its tenant's next ones wait. */
void queue_charge(struct router *router, const struct stream *stream);
void queue_tick(struct router *router);
/* The replica that the stream would go to now; NULL: none has a place. */
struct replica *queue_pick(struct router *router, struct stream *stream, struct fleet_choice *choice);
void queue_submit(struct router *router, struct stream *stream, struct replica *replica,
                  const struct fleet_choice *choice);

/* router_overload.c: who is sent away because too many wait already. */
void overload_enter(struct router *router, const struct stream *stream);  /* it waits, */
void overload_placed(struct router *router, const struct stream *stream); /* it has a place, */
void overload_left(struct router *router, const struct stream *stream);   /* it is over, and leaves that place */
void overload_tick(struct router *router);
/* Before the request is encoded. */
bool overload_refuses(struct router *router, const struct request *request, struct openai_error *error);
/* The router is full: sends away the last one of the lowest class, if that is below this one. */
bool overload_gives_way(struct router *router, enum fair_class class);
/* What its client still waits for the stream's first token; 0: that is there, or may come at any time. */
uint64_t overload_left_ms(const struct router *router, const struct stream *stream);
/* That time has passed. */
bool overload_is_over(struct router *router, const struct stream *stream, struct openai_error *error);
void overload_say_over(struct router *router, struct openai_error *error);
/* It will have, where the stream could go. */
bool overload_is_too_late(struct router *router, const struct stream *stream, const struct fleet_choice *choice,
                          struct openai_error *error);
unsigned overload_again_s(struct router *router); /* for whoever is refused as the router is full */

/* router_shared.c: answers that are computed once for several. */
void shared_open(struct router *router);
void shared_close(struct router *router); /* no stream is left */
/* The request's streams are about to begin: may they share, and do they? Its client is told. */
void shared_begin(struct router *router, struct request *request);
/* The stream is ready for an engine. False: it needs one; otherwise it follows, or is over. */
bool shared_serves(struct router *router, struct stream *stream);
/* The stream whose ids it gets: its own, unless it follows. */
const struct stream *shared_source(const struct stream *stream);
void shared_placed(struct stream *stream);                              /* it is on a replica that will make ids */
void shared_spread(struct router *router, const struct stream *leader); /* it has new ids: its followers get them */
/* It ends as its engine says; before its text does. */
void shared_keep(struct router *router, const struct stream *stream, const char *reason, uint64_t completion_tokens);
void shared_leave(struct router *router, struct stream *stream); /* it is over, or parked; may come again */
void shared_run(struct router *router);                          /* those whose leader left */
void shared_tick(struct router *router);

/* router_hedges.c: streams that are sent to a second replica as the first one says nothing. */
void hedges_open(const struct router *router);
void hedges_count(const struct router *router, const struct stream *stream); /* it goes to its first replica */
void hedges_tick(struct router *router);
/* The second submit is not needed, if there is one. */
void hedges_drop(struct router *router, struct stream *stream);
/* The stream loses its replica. True: it has the second one from now on. */
bool hedges_take_over(struct router *router, struct stream *stream);
/* Something of the stream comes from the replica: if that is the second submit, it has won. */
void hedges_hear(struct router *router, struct stream *stream, struct replica *replica, uint64_t epoch,
                 uint64_t attempt);
/* Nothing will come of that attempt there: if that is the second one, it is forgotten. */
void hedges_refused(struct router *router, struct stream *stream, const struct replica *replica, uint64_t attempt);

/* router_answers.c: what engines say. */
void answers_tokens(struct router *router, struct replica *replica, const struct proto_tokens *message);
void answers_finished(struct router *router, struct replica *replica, const struct proto_finished *message);
void answers_observe(struct router *router, struct stream *stream, uint64_t count); /* so many new ids, for /metrics */
void answers_refused(struct router *router, struct replica *replica, const struct proto_refused *message);

/* router_usage.c: what requests used. */
void usage_ids(struct router *router, struct stream *stream); /* some were taken */
void usage_end(struct router *router, struct stream *stream); /* its completion_tokens are known; may come again */
void usage_tick(struct router *router);
void usage_taken(struct router *router, const struct proto_usage_taken *taken);

/* router_money.c: what budgets cover. */
void money_admit(struct request *request, const struct view_caller *caller); /* its account is there */
void money_view_changed(struct router *router);                              /* budgets may have come or gone */
/* Before its streams go anywhere. False: it waits, and requests_start comes when there is money. */
bool money_begin(struct router *router, struct request *request);
/* So many more ids may be taken. */
uint64_t money_room(const struct stream *stream);
/* Reserves what the stream needs next. False: it has no room, and must leave its engine: then money_park. */
bool money_goes_on(struct router *router, struct stream *stream);
void money_park(struct router *router, struct stream *stream);
void money_spend_prompt(struct router *router, struct request *request, uint64_t tokens, uint64_t cached);
void money_spend_output(struct router *router, struct request *request, uint64_t tokens);
uint64_t money_bound(const struct stream *stream, uint64_t completion_tokens); /* no more than is covered */
void money_rest(struct router *router, struct stream *stream);    /* no id comes for now: what is left goes back */
void money_leave(struct router *router, struct request *request); /* it is over; may come again */
void money_tick(struct router *router);
void money_answered(struct router *router, const struct proto_purse_answer *answer);
void money_ask(struct router *router); /* after each step */

/* router_limits.c: what may be used in a minute, and at once. */
void limits_view_changed(struct router *router);
/* Its account is there. False: it is refused already. */
bool limits_admit(struct router *router, struct request *request, const struct view_caller *caller,
                  struct openai_error *error);
/* It began at another router, which let it through: its tokens count, and nothing holds it up. */
void limits_follow(struct router *router, struct request *request, const struct view_caller *caller);
/* Its prompts are known. False: it waits, and requests_let_in comes when it may go on; or it was refused. */
bool limits_begin(struct router *router, struct request *request);
void limits_count(struct router *router, struct request *request, uint64_t tokens); /* of its answers */
void limits_leave(struct request *request);                                         /* it is over; may come again */
void limits_tick(struct router *router);
void limits_answered(struct router *router, const struct proto_limit_answer *answer);
void limits_ask(struct router *router); /* after each step */

/* router_asks.c: what clients ask that the leading coordinator answers. */
api_handler asks_usage;
void asks_answered(struct router *router, const struct proto_usage *usage);
void asks_tick(struct router *router);
void asks_client_gone(struct router *router, uint64_t number);
void asks_forget_all(struct router *router);

/* router_moves.c: who leaves a replica. */
void moves_submit_again(struct router *router, struct stream *stream, const char *why);
/* The stream's replica has its blocks, for whoever goes on with it. */
void moves_remember_holder(struct stream *stream);
void moves_replica_lost(void *context, struct replica *replica, const char *why);
void moves_tick(struct router *router);

/* router_copies.c: blocks that are copied to a replica before the streams that will want them. */
/* Has what the stream's replica holds of it copied to where it will go on. True: that is done, or hopeless. */
bool copies_ahead(struct router *router, struct stream *stream);
void copies_follow(struct router *router,
                   struct replica *replica); /* it has more blocks: of streams that it prefills */
/* A prompt is placed for the first time: what it shares with others is worth having everywhere. */
void copies_remember(struct router *router, struct stream *stream);
void copies_warm(struct router *router);         /* replicas that are new get what is hot */
void copies_count_coming(struct router *router); /* sets `coming` of every replica */

/* router_ends.c: what clients are told. */
void ends_cancel(struct router *router, const struct stream *stream); /* at its engine */
/* The request fails with what is said; its other streams, if there are any, end with it. */
void ends_fail(struct router *router, struct stream *stream, const struct openai_error *error);
void ends_refuse(struct router *router, struct request *request, const struct openai_error *error);
void ends_answer(struct router *router, struct request *request, struct bytes json); /* at once, with no engine */
void ends_abort(struct router *router, struct request *request);                     /* its client is gone */
/* At the end of a step: who is over is forgotten, engines included. */
void ends_sweep(struct router *router);
void ends_begin(struct router *router, struct request *request); /* the head of its events, unless that is sent */
/* Events for the parts that are ready, the head before the first. */
void ends_write(struct router *router, struct stream *stream);
void ends_finish(struct router *router, struct stream *stream, const char *reason, uint64_t completion_tokens);
void ends_tick(struct router *router);
void ends_all(struct router *router);

#endif
