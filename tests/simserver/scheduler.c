/* scheduler: which requests a rank computes in its next step, by vLLM's rules or SGLang's. See state.h. */
#include <math.h>

#include "tests/simserver/state.h"

/* SGLang's defaults. Its reserve_share falls from the first value to the least within so many steps. */
#define RESERVE_FIRST 0.7
#define RESERVE_LEAST (0.14 * RESERVE_FIRST)
enum { RESERVE_STEPS = 600, RESERVE_TOKENS_MAX = 4096, RETRACT_STEPS = 20 };

static uint32_t scale_of(const struct request *request)
{
    return MAX_OF(request->rank->server->config.prompt_scale, 1U);
}

/* The KV memory that its first `count` IDs take, in IDs of a prompt. */
static uint32_t memory_of(const struct request *request, uint32_t count)
{
    const uint32_t of_prompt = MIN_OF(count, request->prompt_tokens);
    return of_prompt + (count - of_prompt) / scale_of(request);
}

/* Scaled IDs of an answer fill no blocks of their own. */
static void share(struct request *request, uint32_t count)
{
    blocks_share(request, scale_of(request) > 1 ? MIN_OF(count, request->prompt_tokens) : count);
}

/* ---- the queue */

static bool goes_after(const struct request *one, const struct request *other)
{
    return one->priority != other->priority ? one->priority > other->priority : one->order > other->order;
}

static void enqueue(struct rank *rank, struct request *request)
{
    struct list *next = &rank->waiting;
    while (next->prev != &rank->waiting && goes_after(request_of(next->prev), request)) {
        next = next->prev;
    }
    list_insert_before(next, &request->node);
    request->rank = rank;
    rank->waiting_count++;
}

static void leave(struct request *request)
{
    request->rank->running_count -= request->is_running;
    request->rank->waiting_count -= !request->is_running;
    blocks_release(request);
    list_remove(&request->node);
    request->is_running = request->is_decoding = false;
    request->rank = NULL;
}

void scheduler_remove(struct request *request)
{
    if (request->rank != NULL) {
        share(request, request->computed);
        leave(request);
    }
}

/* A queue counts more where memory is short. */
static double burden_of(const struct rank *rank)
{
    return rank->running_count + rank->waiting_count +
           6 * fmax(rank->published.usage - 0.5, 0) * rank->published.waiting;
}

/* SGLang deals requests in turn, and vLLM does so among the ranks with the least burden. */
static struct rank *choose_rank(struct simserver *server)
{
    const uint64_t first = server->dealt++;
    struct rank *best = &server->ranks[first % server->config.ranks];
    for (uint32_t i = 1; i < server->config.ranks && !is_sglang(server); i++) {
        struct rank *other = &server->ranks[(first + i) % server->config.ranks];
        best = burden_of(other) < burden_of(best) ? other : best;
    }
    return best;
}

void scheduler_add(struct simserver *server, struct request *request, int rank)
{
    CHECK(rank < (int)server->config.ranks);
    request->order = ++server->orders;
    enqueue(rank >= 0 ? &server->ranks[rank] : choose_rank(server), request);
    scheduler_start(request->rank);
}

/* ---- running requests */

static bool has_less_output(const struct request *one, const struct request *other)
{
    if (one->priority != other->priority && !one->rank->server->config.lacks_flags) {
        return one->priority > other->priority;
    }
    return request_made(one) != request_made(other) ? request_made(one) < request_made(other)
                                                    : one->prompt_tokens >= other->prompt_tokens;
}

/* vLLM takes the youngest of the lowest priority, which keeps its place. SGLang takes its shortest output, which queues again. */
static void preempt(struct rank *rank)
{
    struct request *victim = request_of(rank->running.next);
    LIST_FOR_EACH (node, &rank->running) {
        if ((is_sglang(rank->server) ? has_less_output : goes_after)(request_of(node), victim)) {
            victim = request_of(node);
        }
    }
    leave(victim);
    if (is_sglang(rank->server)) {
        victim->order = ++rank->server->orders;
    }
    enqueue(rank, victim);
    rank->counted.preemptions++;
    rank->lacks_memory = true;
}

/* False: memory has run out. */
static bool plan_running(struct rank *rank, bool decodes, uint32_t *budget)
{
    *budget = rank->server->config.step_tokens;
    LIST_FOR_EACH (node, &rank->running) {
        struct request *request = request_of(node);
        const bool stands = request->is_decoding && (!decodes || rank->server->faults.stops_decoding);
        request->planned = stands ? 0 : MIN_OF(request_length(request) - request->computed, *budget);
        *budget -= request->is_decoding ? request->planned / scale_of(request) : request->planned;
        if (!blocks_grow(request, memory_of(request, request->computed + request->planned))) {
            return false;
        }
    }
    return true;
}

/* Returns the tokens that the step has left. */
static uint32_t plan_or_preempt(struct rank *rank, bool decodes)
{
    uint32_t budget;
    while (!plan_running(rank, decodes, &budget)) {
        preempt(rank);
    }
    return budget;
}

/* ---- admission */

static struct list *first_with_adapter(const struct rank *rank, const char *adapter)
{
    LIST_FOR_EACH (node, &rank->running) {
        if (strcmp(request_of(node)->adapter, adapter) == 0) {
            return node;
        }
    }
    return NULL;
}

static bool has_room_for_adapter(const struct rank *rank, const char *adapter)
{
    uint32_t count = 0;
    if (adapter[0] == '\0' || first_with_adapter(rank, adapter) != NULL) {
        return true;
    }
    LIST_FOR_EACH (node, &rank->running) {
        const char *other = request_of(node)->adapter;
        count += other[0] != '\0' && first_with_adapter(rank, other) == node;
    }
    return count < MAX_OF(rank->server->config.step_adapters, 1U);
}

static uint32_t tokens_to_come(const struct request *request)
{
    return MIN_OF(request->max_tokens - request_made(request), (uint32_t)RESERVE_TOKENS_MAX);
}

/* vLLM wants room for the prompt. SGLang also wants it for the answer, and for a share of the answers under way. */
static bool has_memory(const struct rank *rank, const struct request *request, struct found found)
{
    double tokens = found.needed_blocks * BLOCK_TOKENS;
    if (is_sglang(rank->server) && rank->running_count > 0) {
        tokens += tokens_to_come(request) + BLOCK_TOKENS;
        LIST_FOR_EACH (node, &rank->running) {
            tokens += tokens_to_come(request_of(node)) * (request_of(node)->is_decoding ? rank->reserve_share : 1);
        }
    }
    return tokens <= blocks_available(rank) * BLOCK_TOKENS;
}

static void admit(struct rank *rank, struct request *request, struct found found, uint32_t budget)
{
    list_remove(&request->node);
    list_push_back(&rank->running, &request->node);
    rank->waiting_count--;
    rank->running_count++;
    blocks_attach(request, found);
    request->cached_tokens = request->has_begun ? request->cached_tokens : found.tokens;
    request->is_running = request->has_begun = true;
    request->is_deferred = false;
    request->planned = MIN_OF(request_length(request) - request->computed, budget);
    CHECK(blocks_grow(request, memory_of(request, request->computed + request->planned)));
    /* In vLLM, the next prompt of the same step already finds these blocks. */
    share(request, request->computed + (is_sglang(rank->server) ? 0 : request->planned));
}

/* Returns what is left of the budget. Nobody passes a request that lacks memory. */
static uint32_t admit_waiting(struct rank *rank, uint32_t budget)
{
    LIST_FOR_EACH (node, &rank->waiting) {
        struct request *request = request_of(node);
        if (budget == 0 || rank->running_count == rank->server->config.slots) {
            break;
        }
        if (request->arrived_us > rank->seen_us) {
            continue;
        }
        if (!has_room_for_adapter(rank, request->adapter)) {
            request->is_deferred = true;
            continue;
        }
        const struct found found = blocks_find(request);
        if (!has_memory(rank, request, found)) {
            rank->lacks_memory = true;
            break;
        }
        admit(rank, request, found, budget);
        budget -= request->planned;
    }
    return budget;
}

/* ---- steps */

/* Running requests go first, and new prompts fill the step. */
static void plan_as_vllm(struct rank *rank)
{
    const uint64_t preemptions = rank->counted.preemptions;
    const uint32_t budget = plan_or_preempt(rank, true);
    LIST_FOR_EACH (node, &rank->running) {
        share(request_of(node), request_of(node)->computed + request_of(node)->planned);
    }
    if (rank->counted.preemptions == preemptions || rank->running_count == 0) {
        (void)admit_waiting(rank, budget);
    }
}

/* A step computes prompts if it can, and only otherwise decodes. */
static void plan_as_sglang(struct rank *rank)
{
    const uint64_t preemptions = rank->counted.preemptions;
    if (admit_waiting(rank, plan_or_preempt(rank, false)) < rank->server->config.step_tokens) {
        return;
    }
    (void)plan_or_preempt(rank, true);
    if (rank->counted.preemptions == preemptions) {
        rank->reserve_share =
            fmax(rank->reserve_share - (RESERVE_FIRST - RESERVE_LEAST) / RESERVE_STEPS, RESERVE_LEAST);
        return;
    }
    double made = 0;
    double wanted = 1;
    LIST_FOR_EACH (node, &rank->running) {
        made += request_made(request_of(node)) + RETRACT_STEPS;
        wanted += request_of(node)->max_tokens;
    }
    rank->reserve_share = fmin(made / wanted, 1);
}

/* SGLang counts a prompt that it is computing neither as running nor as waiting. */
static void publish(struct rank *rank)
{
    rank->published = rank->counted;
    rank->published.usage = 1 - (double)blocks_available(rank) / rank->device.size;
    LIST_FOR_EACH (node, &rank->running) {
        rank->published.running += request_of(node)->is_decoding || !is_sglang(rank->server);
    }
    LIST_FOR_EACH (node, &rank->waiting) {
        rank->published.deferred += request_of(node)->is_deferred;
        rank->published.waiting += request_of(node)->arrived_us <= rank->seen_us;
    }
}

static void begin_step(struct rank *rank, uint64_t seen_us)
{
    const struct simserver *server = rank->server;
    const struct simserver_pace *pace = &server->config.pace;
    if (rank->is_lost || server->is_asleep || (server->faults.hung_ranks >> (rank - server->ranks) & 1) != 0) {
        return;
    }
    rank->seen_us = seen_us;
    rank->restored_tokens = 0;
    rank->lacks_memory = false;
    (is_sglang(server) ? plan_as_sglang : plan_as_vllm)(rank);
    publish(rank);
    double seconds = pace->step_s + pace->host_token_s * rank->restored_tokens;
    uint32_t tokens = 0;
    LIST_FOR_EACH (node, &rank->running) {
        const struct request *request = request_of(node);
        const double kv_s = request->is_decoding ? pace->decode_kv_s : pace->prefill_kv_s;
        const double ids = request->is_decoding ? (double)request->planned / scale_of(request) : request->planned;
        seconds += ids * (pace->token_s + kv_s * (memory_of(request, request->computed) + request->planned / 2.0));
        tokens += request->planned;
    }
    if (tokens > 0) {
        rank->begun_us = server->now_us;
        rank->until_us = server->now_us + (uint64_t)fmax(1e6 * seconds * fmax(server->faults.slowdown, 1), 1);
    }
}

void scheduler_start(struct rank *rank)
{
    if (rank->until_us == UINT64_MAX) {
        rank->reserve_share = RESERVE_FIRST;
        begin_step(rank, rank->server->now_us);
    }
}

static void complete(struct request *request, struct figures *counted)
{
    request->computed += request->planned;
    if (request->is_decoding) {
        counted->decoded_tokens += request->planned;
    } else {
        counted->computed_tokens += request->planned;
        share(request, request->computed);
    }
    request->planned = 0;
    if (request->computed < request_length(request)) {
        return;
    }
    if (request_made(request) == 0) {
        counted->first_tokens++;
        counted->prompt_tokens += request->prompt_tokens;
        counted->cached_tokens += request->cached_tokens;
    }
    counted->output_tokens++;
    request->is_decoding = true;
    outputs_add_token(request->rank->server, request);
    if (request->finish != NULL) {
        scheduler_remove(request);
    }
}

void scheduler_end_step(struct rank *rank)
{
    struct figures *counted = &rank->counted;
    const struct figures before = *counted;
    const double seconds = (double)(rank->until_us - rank->begun_us) / 1e6;
    blocks_publish(rank);
    LIST_FOR_EACH (node, &rank->running) {
        complete(request_of(node), counted);
    }
    blocks_publish(rank);
    counted->output_steps += counted->output_tokens > before.output_tokens;
    if (counted->computed_tokens > before.computed_tokens) {
        counted->prefill_steps++;
        counted->prefill_s += seconds;
    } else {
        counted->decode_steps++;
        counted->decode_s += seconds;
    }
    rank->until_us = UINT64_MAX;
    begin_step(rank, rank->server->config.plans_ahead ? rank->begun_us : rank->server->now_us);
    scheduler_start(rank);
}
