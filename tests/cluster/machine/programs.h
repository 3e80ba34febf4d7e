/* programs: where the test meets the programs. Each is linked by itself, with a stand-in for the part that needs hardware or
 * sockets, and keeps only its main() and the names that begin with simulated_. */
#ifndef SHOAL_TESTS_CLUSTER_MACHINE_PROGRAMS_H
#define SHOAL_TESTS_CLUSTER_MACHINE_PROGRAMS_H

#include "base/buf.h"
#include "tests/cluster/machine/os.h"
#include "tests/simserver/simserver.h"

/* coordinator.c. NULL: it is not up. *term: in which it leads; 0: it does not. */
const struct fsm *simulated_state(const struct os_process *coordinator, uint64_t *term);

/* router.c: HTTP without its bytes. */
struct simulated_call {
    const char *method, *content_type;
    char target[128], authorization[512];
    struct buf body, answer;
    unsigned status;            /* 0: the connection broke */
    uint64_t first_us, last_us; /* when the first and the last text of a stream came; 0: none did */
    os_event *ended;            /* in the test, with the call as its subject; never, if the router dies */
};
void simulated_call(struct os_process *router, struct simulated_call *call);
void simulated_leave(struct os_process *router, struct simulated_call *call); /* it ends with status 499 */

/* engine.c: the scheduler of our engine, with a model that writes letters. Each is a fixed distance in the alphabet from the one
 * before it, and the distance depends on the weights and the adapter. So a client can tell whether its answer is whole.
 * server.c has vLLM or SGLang behind the real proxy, with a model of the same sort. */
enum { SIMULATED_SLOTS = 4, SIMULATED_POOL_TOKENS = 2048, SIMULATED_STALL_S = 10 };
#define SIMULATED_POISON "deadly:" /* in a prompt, before exit, error or hang */
struct simulated_stream {
    const char *model;
    const char *text;  /* of the prompt */
    uint64_t class_id; /* of the weights */
    uint32_t prompt_tokens;
    bool is_pinned, kills;
};
extern void (*simulated_stream_begins)(const struct simulated_stream *stream); /* in the engine's process */

extern void (*simulated_stream_goes_on)(const char *text); /* likewise, now and then in a long answer */

/* Likewise, when it is cancelled in the middle of its answer, whose last token came at that time. */
extern void (*simulated_stream_is_cancelled)(const char *text, uint32_t prompt_tokens, uint64_t token_us);

/* Likewise, when it answers wrongly: its host ails, its prefix was computed on such a host, or its model is the worse one. */
extern void (*simulated_stream_is_spoiled)(const char *text);
#define SIMULATED_WORSE "worse.gguf" /* ends every answer at once */

/* provider.c, for each chat that it gets, with the tokens that it charges for. */
extern void (*simulated_provider_hears)(const char *text, uint64_t input, uint64_t output);

struct simulated_engine {
    const char *model, *replica;
    uint64_t epoch, incarnation, class_id;
    bool works; /* it has loaded, and neither hangs nor stops */
    bool is_asleep;
    bool has_hung_rank;
    bool is_choked;       /* it would work, but reads a body for a moment */
    uint64_t full_us;     /* when it last had no room for another stream */
    uint64_t free_tokens; /* of its KV memory */
    uint64_t hung_us;     /* for how long a hung rank of its server has had streams, in all */
    uint64_t stuck_us,
        stall_us; /* for how long its server has had streams and made only first tokens; its stall limit */
};
bool simulated_engine(const struct os_process *process,
                      struct simulated_engine *out); /* false: it has not begun to load */
/* These strike its server, if it has one. */
void simulated_lose_rank(struct os_process *process);
void simulated_hang_rank(struct os_process *process);
void simulated_abort(struct os_process *process);      /* its answers */
void simulated_disconnect(struct os_process *process); /* their connections */

#endif
