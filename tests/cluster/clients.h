/* clients: the tenants' applications. They call the routers, check each answer, and add up what they received.
 *
 * A prompt begins with its origin, such as "[user bank]" or "[line bank]", by which it is recognised in an engine. */
#ifndef SHOAL_TESTS_CLUSTER_CLIENTS_H
#define SHOAL_TESTS_CLUSTER_CLIENTS_H

#include "base/json/json.h"
#include "tests/cluster/cluster.h"
#include "tests/cluster/machine/programs.h"

enum { CLIENTS_ANSWER_TOKENS = 8, CLIENTS_LONG_TOKENS = 600, CLIENTS_LINE_BYTES = 128, CLIENTS_AGENTS = 8 };

#define CLIENTS_ANYBODY "*" /* in place of the name, in prompts that several tenants send */

enum measure { MEASURE_INPUT, MEASURE_CACHED, MEASURE_OUTPUT, MEASURE_AMOUNT, MEASURES };

/* What a tenant knows of one request or line. The bounds differ if the answer did not arrive, or a price changed meanwhile. */
struct receipt {
    const char *model; /* that answered; NULL: not known, as behind an alias */
    const struct os_process *router;
    uint64_t begin_us, end_us;
    uint64_t informed_us; /* the router's, at the begin */
    uint64_t first_us;    /* of a stream's first token; 0: none came */
    uint64_t least[MEASURES], most[MEASURES];
    uint64_t advanced_tokens; /* that calls to a provider may be billed for, whose counts a fault has lost */
    bool is_line;
    bool is_spoiled; /* an engine has answered its prompt wrongly */
    bool has_usage;  /* the answer came to its end */
    bool is_free;    /* it was refused, and counts only against rate limits */
};

struct tenant {
    const char *name, *key;
    const char *only_model;         /* that the key may use; NULL: all */
    ARRAY(struct receipt) receipts; /* in the order of their ends */
    uint64_t shared_prompts;        /* that it has sent */
    uint64_t unseen_us;             /* when it last had a request without a receipt: a line, or a deadly one */
    const char *response;           /* the ID of its last stored one; NULL: none */
    uint64_t response_tokens;       /* of the conversation up to that */
    bool has_pinned;
    bool has_spoiled_lines;
    unsigned deadly_prompts; /* two may get its key blocked */
    uint64_t cornered_us;    /* when a host last killed an engine under its request, and no other had free room */
    uint64_t stuck_us;       /* likewise on a stuck host, before any server had hung: it counts once one has */
    uint64_t framed_us; /* when sick hosts last killed an engine under its request, and no evidence could clear it */
    uint64_t pinned_tokens; /* of its pinned prompt */
    uint64_t pinned_copies; /* the most that engines held at once, summed over the models */
    uint64_t line_us;       /* when an engine last got a line of its batches */
    bool pinned_for_free;   /* such hours are counted, and cost nothing */
    bool was_limited;       /* it has had a rate limit or a budget that it may reach */
    bool was_unbudgeted;    /* since it got its key, it has been without a total budget of tokens */
    uint64_t consented_us;  /* when its prompts were last allowed to go to a provider; 0: never */
    char within[128];
    uint64_t within_us;    /* when that, or a node's labels, last changed */
    uint64_t confirmed_us; /* when a command said that all routers know it, or they had had the time; 0: not yet */
};

struct client {
    struct tenant *tenant;
    const char *model, *router, *kind;
    uint64_t every_us, turn;
    uint64_t agent_turns[CLIENTS_AGENTS]; /* that each has begun */
    uint64_t asked_us, served_us;         /* the last time; 0: never */
    uint64_t wronged_us;                  /* since then it has been refused although it could be served; 0: it is not */
    uint64_t backs_off_us;                /* until then, after a 503 */
    unsigned last_status;
    uint64_t terms, terms_us; /* a hash of what decides whether and where it is served, and when that last changed */
};

struct client_request {
    struct simulated_call call; /* the first */
    const struct tenant *tenant;
    struct client *client; /* NULL: clients_call waits for it */
    const char *kind;      /* the client's, when it asked */
    char mark[64];         /* the start of its prompt */
    uint64_t *agent_turns; /* its agent's; NULL: it is of another kind */
    struct receipt receipt;
    unsigned attempts;        /* that reached an engine */
    uint64_t class_id;        /* of the last one's weights */
    uint64_t weights;         /* and their number in the state */
    const char *fallback;     /* the model that had to take it over when it began; NULL: none */
    const char *node, *model; /* of its last attempt; NULL: it had none */
    const char *deadly_node;  /* the last one that killed an engine under it; NULL: none */
    unsigned retries;         /* before this one */
    unsigned waited_s;        /* since it began, or an earlier request of its client was answered */
    bool is_sound;            /* the text of its answer */
    uint32_t prompt_tokens;   /* as the first engine counted them */
    bool is_streamed, is_over;
    void (*read)(struct client_request *request, const char *answer); /* checks it, and completes the receipt */
};

struct client_batch {
    struct tenant *tenant;
    const char *router, *model, *other_model, *id;
    uint64_t lines;
    uint64_t tried_us;      /* when its last line began; on a full disk, the first since then */
    struct receipt receipt; /* what its lines have in common */
    char poison[32];        /* in each line; "": they are harmless */
    unsigned kills;
};

struct clients {
    ARRAY(struct tenant *) tenants;
    ARRAY(struct client *) all;
    ARRAY(struct client_request *) open; /* oldest first */
    ARRAY(struct client_batch *) batches;
    uint64_t killed_us; /* when a request last killed an engine; 0: never */
};
extern struct clients clients;

struct tenant *clients_tenant(const char *name); /* made when it is first named */
void clients_set(const char *tenant, const char *model, const char *router, uint64_t every_ms, const char *kind);
/* A request that kills engines. Its client retries at both routers, whatever it is told. */
void clients_send_deadly(const char *tenant, const char *model, const char *router, const char *how);
void clients_spoil(const char *prompt); /* an engine answers it wrongly */
void clients_count_kill(const struct simulated_stream *stream);
const char *clients_error(const struct client_request *request); /* "": it has none */
bool clients_may_be_blocked(const struct tenant *tenant);
void clients_stop(void); /* and waits for their answers */

/* One call, while the cluster goes on. Without a body, it is a GET. */
const struct simulated_call *clients_call(const struct tenant *tenant, const char *router, const char *target,
                                          const char *content_type, const char *body);
/* For a request that begins now, with the most that it can use. */
struct receipt clients_receipt(const char *router, uint64_t prompt_bytes, uint64_t answer_tokens);
/* Checks the text of an answer against the object that has its usage, and completes the receipt. */
void clients_receive(const struct tenant *tenant, const char *text, const struct json *answer, struct receipt *receipt);

bool clients_is_sound(const char *text); /* one model can have written these letters */

/* passed.c: each writes the body and the receipt of a request that has its mark. */
void passed_ask_with_tools(struct client_request *request); /* in any dialect, mostly streamed */
void passed_ask_with_audio(struct client_request *request);

/* conversations.c: the next turn of the tenant's one conversation, which refers to the last response that was said to be stored. */
void conversations_go_on(const char *tenant, const char *model, const char *router);

/* batches.c. One line names `other_model`, unless that is "". All lines kill engines in the way `how`, unless that is "". */
void batches_submit(const char *tenant, const char *router, uint64_t lines, const char *model, const char *other_model,
                    const char *how);
void batches_count_kill(const struct simulated_stream *stream);
void batches_count_line(struct tenant *tenant, const char *model); /* an engine begins one */
void batches_check_paused(void);                                   /* those on a full disk, before it is healed */
void batches_check_progress(void);                                 /* in a calm cluster */
void batches_collect(void); /* cancels those that still run, and checks and counts their results */

#endif
