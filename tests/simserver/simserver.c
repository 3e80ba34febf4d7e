/* simserver: see simserver.h. This file has the calls and the clock. Each function first lets the steps end that are due. */
#include "base/format.h"
#include "tests/simserver/state.h"

struct simserver *simserver_new(const struct simserver_config *config)
{
    struct simserver *server = mem_new(struct simserver);
    CHECK(config->ranks <= SIMSERVER_RANKS_MAX && config->slots > 0 && config->step_tokens > 0);
    server->config = *config;
    server->config.ranks = MAX_OF(config->ranks, 1U);
    server->config.context_tokens = MIN_OF(config->context_tokens, config->pool_tokens / BLOCK_TOKENS * BLOCK_TOKENS);
    server->sleep_us = UINT64_MAX;
    map_init(&server->calls, SIZE_MAX);
    buf_init(&server->text, TEXT_BYTES_MAX);
    buf_init(&server->part, TEXT_BYTES_MAX);
    EACH_RANK (rank, server) {
        *rank = (struct rank){.server = server, .until_us = UINT64_MAX};
        list_init(&rank->waiting);
        list_init(&rank->running);
        blocks_init(rank);
    }
    return server;
}

static void free_request(struct request *request)
{
    scheduler_remove(request);
    ARRAY_FREE(&request->ids);
    ARRAY_FREE(&request->hashes);
    ARRAY_FREE(&request->shared);
    mem_free(request);
}

void simserver_free(struct simserver *server)
{
    void *request;
    if (server == NULL) {
        return;
    }
    for (size_t at = 0; map_next(&server->calls, &at, NULL, &request);) {
        free_request(request);
    }
    EACH_RANK (rank, server) {
        blocks_free(rank);
    }
    map_free(&server->calls);
    ARRAY_FREE(&server->adapters);
    ARRAY_FREE(&server->outputs);
    buf_free(&server->text);
    buf_free(&server->part);
    mem_free(server);
}

/* ---- time */

static void start_ranks(struct simserver *server)
{
    EACH_RANK (rank, server) {
        scheduler_start(rank);
    }
}

/* A sleep drops the prefix cache, and the weights of the adapters that are loaded. */
static void end_sleep_call(struct simserver *server)
{
    server->is_damaged |= server->is_asleep && server->faults.wakes_damaged;
    server->is_asleep = server->will_sleep;
    server->sleep_us = UINT64_MAX;
    if (server->is_asleep) {
        for (size_t i = 0; i < server->adapters.count; i++) {
            server->adapters.items[i].is_damaged = true;
        }
        EACH_RANK (rank, server) {
            blocks_clear(rank);
        }
    }
    outputs_end(server, server->sleep_call, 200);
    start_ranks(server);
}

static uint64_t next_change_us(const struct simserver *server)
{
    uint64_t due_us = server->sleep_us;
    EACH_RANK (rank, server) {
        due_us = MIN_OF(due_us, rank->until_us);
    }
    return due_us;
}

static void advance(struct simserver *server, uint64_t now_us)
{
    CHECK(now_us >= server->now_us && now_us != UINT64_MAX);
    while ((server->now_us = next_change_us(server)) <= now_us) {
        if (server->sleep_us == server->now_us) {
            end_sleep_call(server);
        }
        EACH_RANK (rank, server) {
            if (rank->until_us == server->now_us) {
                scheduler_end_step(rank);
            }
        }
    }
    server->now_us = now_us;
}

uint64_t simserver_due_us(const struct simserver *server)
{
    return server->outputs_taken < server->outputs.count ? server->now_us : next_change_us(server);
}

bool simserver_next(struct simserver *server, uint64_t now_us, struct simserver_output *out)
{
    advance(server, now_us);
    while (server->outputs_taken < server->outputs.count) {
        *out = server->outputs.items[server->outputs_taken++];
        buf_clear(&server->part); /* a copy, since the caller may open calls while it reads */
        buf_append(&server->part, buf_text(&server->text) + server->text_taken, out->data.length);
        server->text_taken += out->data.length;
        out->data = buf_bytes(&server->part);
        if (out->kind <= SIMSERVER_END && map_get_u64(&server->calls, out->call) == NULL) {
            continue;
        }
        if (out->kind == SIMSERVER_END) {
            simserver_close(server, out->call, now_us);
        }
        return true;
    }
    server->outputs.count = server->outputs_taken = server->text_taken = server->text_sent = 0;
    buf_clear(&server->text);
    return false;
}

/* ---- calls */

static struct request *new_request(struct simserver *server, uint64_t call, uint64_t now_us)
{
    struct request *request = mem_new(struct request);
    advance(server, now_us);
    *request = (struct request){.call = call, .arrived_us = now_us, .event_tokens = server->config.event_tokens};
    CHECK(map_put_u64(&server->calls, call, request) == STATUS_OK);
    return request;
}

static void begin(struct simserver *server, struct request *request, struct bytes body, int rank)
{
    const struct simserver_config *config = &server->config;
    const uint32_t room = config->context_tokens - MIN_OF(request_length(request), config->context_tokens);
    request->prompt_tokens = request_length(request);
    request->max_tokens = request->max_tokens != 0 ? request->max_tokens : room;
    if (request->prompt_tokens == 0 || room == 0 || request->max_tokens > room) {
        outputs_refuse(server, request, 400, "the prompt is empty, or does not fit the context with its answer");
        return;
    }
    const struct simserver_prompt prompt = {request->ids.items, request->prompt_tokens, request->max_tokens,
                                            request->priority,  request->salt,          request->adapter};
    const enum simserver_flaw flaw =
        config->begins != NULL ? config->begins(config->context, &prompt, body) : SIMSERVER_SOUND;
    request->flaw = flaw != SIMSERVER_SOUND ? flaw : request->flaw;
    if (request->flaw != SIMSERVER_FORGOTTEN) {
        outputs_begin(server, request);
        scheduler_add(server, request, rank);
    }
}

void simserver_open(struct simserver *server, uint64_t call, const char *path, struct bytes body, int rank,
                    uint64_t now_us)
{
    struct request *request = new_request(server, call, now_us);
    if (endpoints_take(server, request, path, body, &rank)) {
        begin(server, request, request->form != FORM_IDS ? body : (struct bytes){0}, rank);
    }
}

void simserver_submit(struct simserver *server, uint64_t call, const struct simserver_prompt *prompt, uint64_t now_us)
{
    struct request *request = new_request(server, call, now_us);
    request->ids.items = mem_dup(prompt->ids, prompt->ids_count * sizeof(*prompt->ids));
    request->ids.count = request->ids.capacity = prompt->ids_count;
    request->max_tokens = prompt->max_tokens;
    request->priority = prompt->priority;
    request->is_streamed = true;
    (void)format_into(request->salt, NAME_BYTES, "%s", prompt->salt != NULL ? prompt->salt : "");
    (void)format_into(request->adapter, NAME_BYTES, "%s", prompt->adapter != NULL ? prompt->adapter : "");
    begin(server, request, (struct bytes){0}, SIMSERVER_ANY_RANK);
}

uint32_t simserver_would_find(struct simserver *server, uint64_t call)
{
    struct request *request = map_get_u64(&server->calls, call);
    if (request == NULL || request->rank == NULL) {
        return 0;
    }
    return request->has_begun ? request->cached_tokens : blocks_find(request).tokens;
}

void simserver_close(struct simserver *server, uint64_t call, uint64_t now_us)
{
    advance(server, now_us);
    struct request *request = map_remove_u64(&server->calls, call);
    if (request != NULL) {
        free_request(request);
        start_ranks(server);
    }
}

struct simserver_totals simserver_totals(const struct simserver *server)
{
    struct simserver_totals totals = {0};
    EACH_RANK (rank, server) {
        totals.running += rank->running_count;
        totals.waiting += rank->waiting_count;
        totals.hung +=
            (server->faults.hung_ranks >> (rank - server->ranks) & 1) * (rank->running_count + rank->waiting_count);
        totals.free_tokens += blocks_available(rank) * BLOCK_TOKENS;
        totals.lacks_memory |= rank->lacks_memory && rank->waiting_count > 0;
        totals.computed_tokens += rank->counted.computed_tokens;
        totals.preemptions += rank->counted.preemptions;
        totals.busy_s += rank->counted.prefill_s + rank->counted.decode_s;
    }
    return totals;
}

/* ---- faults */

void simserver_set_faults(struct simserver *server, struct simserver_faults faults, uint64_t now_us)
{
    advance(server, now_us);
    server->faults = faults;
    start_ranks(server);
}

static void fail_all(struct simserver *server, struct list *requests)
{
    LIST_FOR_EACH (node, requests) {
        outputs_refuse(server, request_of(node), 500, "a step has failed");
        scheduler_remove(request_of(node));
    }
}

void simserver_fail(struct simserver *server, uint64_t now_us)
{
    advance(server, now_us);
    EACH_RANK (rank, server) {
        rank->is_lost = true;
        fail_all(server, &rank->running);
        fail_all(server, &rank->waiting);
    }
    outputs_send(server, (struct simserver_output){.kind = SIMSERVER_EXIT});
}

void simserver_abort(struct simserver *server, uint64_t now_us)
{
    advance(server, now_us);
    EACH_RANK (rank, server) {
        LIST_FOR_EACH (node, &rank->running) {
            if (request_of(node)->is_streamed) {
                outputs_abort(server, request_of(node));
                scheduler_remove(request_of(node));
            }
        }
    }
    start_ranks(server);
}

void simserver_lose_rank(struct simserver *server, uint32_t rank, uint64_t now_us)
{
    CHECK(rank < server->config.ranks);
    advance(server, now_us);
    server->ranks[rank].is_lost = true;
    if (!is_sglang(server) || server->config.ranks == 1) {
        simserver_fail(server, now_us);
    }
}
