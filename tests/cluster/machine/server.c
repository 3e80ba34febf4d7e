/* server: see programs.h. In place of what the proxy's shell meets outside: its child process, HTTP and the feed of KV events. The
 * child is a tests/simserver, which takes its settings from the command line that the shell has written. */
#include "tests/cluster/machine/server.h"

#include <signal.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/formats/adapter.h"
#include "net/bus/bus_feed.h"
#include "net/child.h"
#include "net/http/http1_pool.h"
#include "net/port.h"
#include "worker/shell/shell.h"

enum { HOP_US = 200, EXIT_US = 100000, SEGMENT_BYTES = 2000, DAMAGED_WAKES = 8 /* one in so many */ };
enum { CHOKE_US = 700000 };

struct child {
    struct child_config config;
    struct bus_feed_config feed;
    struct model_desc *desc;
    struct simserver *server; /* NULL: it does not listen */
    struct simserver_faults faults;
    struct list calls; /* that have not ended */
    uint64_t last_call, alarm_us;
    uint32_t slots;
    bool is_over, has_exited; /* the first: it will never work again */
    bool has_zombie;
    uint64_t looked_us, full_us, stuck_us, hung_us, choked_until_us;
};

void server_describe(const struct child *child, struct simulated_engine *engine)
{
    engine->works &= !child->is_over;
    engine->full_us = child->full_us;
    engine->stuck_us = child->stuck_us;
    engine->hung_us = child->hung_us;
    engine->has_hung_rank = child->faults.hung_ranks == 1 && !child->has_exited;
    engine->is_choked = !child->is_over && os.now_us < child->choked_until_us;
}

/* ---- the server's outputs */

static struct http1_pooled *find_call(const struct child *child, uint64_t number)
{
    LIST_FOR_EACH (node, &child->calls) {
        if (LIST_ENTRY(node, struct http1_pooled, node)->number == number) {
            return LIST_ENTRY(node, struct http1_pooled, node);
        }
    }
    return NULL;
}

static void end_call(struct http1_pooled *call, unsigned status, const struct error *broken)
{
    list_remove(&call->node);
    call->token_us = 0;
    call->config.ended(call->config.context, status, broken);
}

static void break_call(void *child, uint64_t number)
{
    struct http1_pooled *call = find_call(child, number);
    if (call != NULL) {
        end_call(call, 0,
                 &(struct error){.status = call->text != NULL ? STATUS_CLOSED : STATUS_UNREACHABLE,
                                 .text = "no connection"});
    }
}

static void tell_exit(void *subject, uint64_t signal_number)
{
    const struct child *child = subject;
    if (child->config.exited != NULL) {
        child->config.exited(child->config.context, signal_number == 0, (int)signal_number);
    }
}

/* The shell hears of the exit and of the broken connections in any order. */
static void exit_by(void *subject, uint64_t signal_number)
{
    struct child *child = subject;
    if (child->has_exited) {
        return;
    }
    child->is_over = child->has_exited = true;
    simserver_free(child->server);
    child->server = NULL;
    LIST_FOR_EACH (node, &child->calls) {
        os_after(os.current, os_below(HOP_US), break_call, child, LIST_ENTRY(node, struct http1_pooled, node)->number);
    }
    os_after(os.current, os_below(HOP_US), tell_exit, child, signal_number);
}

static void deliver_part(struct http1_pooled *call, const struct simserver_output *part)
{
    if (call->tokens % SHOWN_TOKENS + part->tokens >= SHOWN_TOKENS) {
        simulated_stream_goes_on(call->text);
    }
    call->tokens += part->tokens;
    call->token_us = part->tokens > 0 ? os.now_us : call->token_us;
    call->config.received(call->config.context, part->status, part->data);
}

static os_event deliver;

/* After whatever happens: the server gets its host's ailment, and its next output an alarm. */
static void attend(struct child *child)
{
    const struct shell *shell = os.current->shell;
    const struct simserver_totals totals = simserver_totals(child->server);
    const uint32_t running = totals.running;
    child->faults.slowdown = os.current->host->ailment == OS_SLOW ? SLOW_TIMES : 1;
    child->faults.stops_decoding = os.current->host->ailment == OS_STUCK;
    child->faults.withholds_usage = os.current->host->withholds_usage;
    simserver_set_faults(child->server, child->faults, os.now_us);
    const bool is_stuck = child->faults.stops_decoding && running > 0 && shell->phase != PROTO_ENGINE_LOADING;
    const uint64_t passed_us = MIN_OF(os.now_us - child->looked_us, OS_SECOND);
    child->stuck_us = is_stuck ? child->stuck_us + passed_us : 0;
    child->hung_us += totals.hung > 0 && shell->phase == PROTO_ENGINE_READY ? passed_us : 0;
    child->looked_us = os.now_us;
    /* The proxy counts one prompt of each rank as running, also if that waits for memory. */
    if (running + 1 >= child->slots || shell->load.batch.waiting > 0 || totals.lacks_memory) {
        child->full_us = os.now_us;
    }
    /* Nobody asks a server that is stuck in its first probe, and it must still notice that its host has healed. */
    const uint64_t look_us = child->faults.stops_decoding && running > 0 ? os.now_us + OS_SECOND : OS_NEVER;
    const uint64_t due_us = MIN_OF(simserver_due_us(child->server), look_us);
    if (due_us < child->alarm_us) {
        child->alarm_us = due_us;
        os_after(os.current, child->alarm_us - os.now_us + HOP_US, deliver, child, child->alarm_us);
    }
}

static void deliver(void *subject, uint64_t alarm_us)
{
    struct child *child = subject;
    if (child->server == NULL || alarm_us != child->alarm_us) {
        return;
    }
    for (struct simserver_output output; simserver_next(child->server, os.now_us, &output);) {
        struct http1_pooled *call = find_call(child, output.call);
        if (output.kind == SIMSERVER_EXIT) {
            os_after(os.current, os_below(5 * EXIT_US), exit_by, child, 0);
        } else if (output.kind == SIMSERVER_KV_EVENTS && child->feed.received != NULL) {
            child->feed.received(child->feed.context, output.data);
        } else if (call != NULL && output.kind == SIMSERVER_PART) {
            deliver_part(call, &output);
        } else if (call != NULL) {
            end_call(call, output.status, NULL);
        }
    }
    child->alarm_us = OS_NEVER;
    attend(child);
}

/* ---- its faults */

static void fail(void *subject, uint64_t is_one_rank)
{
    struct child *child = subject;
    if (child->server == NULL) {
        return;
    }
    child->is_over = true;
    if (is_one_rank) {
        child->has_zombie = true;
        simserver_lose_rank(child->server, 0, os.now_us);
    } else {
        simserver_fail(child->server, os.now_us);
    }
    attend(child);
}

void simulated_lose_rank(struct os_process *process)
{
    if (process->child != NULL) {
        os_after(process, 0, fail, process->child, true);
    }
}

static void hang_rank(void *subject, uint64_t value)
{
    struct child *child = subject;
    if (child->server != NULL && ((const struct shell *)os.current->shell)->phase == PROTO_ENGINE_READY) {
        child->is_over = true;
        child->faults.hung_ranks |= 1;
        attend(child);
    }
}

static void abort_answers(void *subject, uint64_t value)
{
    struct child *child = subject;
    if (child->server != NULL && ((const struct shell *)os.current->shell)->phase == PROTO_ENGINE_READY) {
        simserver_abort(child->server, os.now_us);
        attend(child);
    }
}

static void disconnect(void *subject, uint64_t value)
{
    struct child *child = subject;
    LIST_FOR_EACH (node, &child->calls) {
        const struct http1_pooled *call = LIST_ENTRY(node, struct http1_pooled, node);
        if (call->token_us != 0) {
            os_after(os.current, os_below(HOP_US), break_call, child, call->number);
        }
    }
}

static void strike(struct os_process *process, os_event *fault)
{
    if (process->child != NULL) {
        os_after(process, 0, fault, process->child, 0);
    }
}

/* clang-format off */
void simulated_hang_rank(struct os_process *process) { strike(process, hang_rank); }
void simulated_abort(struct os_process *process) { strike(process, abort_answers); }
void simulated_disconnect(struct os_process *process) { strike(process, disconnect), provider_disconnect(process); }
/* clang-format on */

static void end_choke(void *process, uint64_t value)
{
    os_continue(process);
}

static void die(struct child *child, const char *how)
{
    child->is_over = true;
    child->faults.hung_ranks = UINT32_MAX;
    if (strncmp(how, "exit", 4) == 0) {
        os_after(os.current, HOP_US, exit_by, child, SIGSEGV);
    } else if (strncmp(how, "error", 5) == 0) {
        os_after(os.current, HOP_US, fail, child, false);
    }
}

static enum simserver_flaw draw_flaw(void)
{
    const struct shell *shell = os.current->shell;
    const enum os_ailment ailment = os.current->host->ailment;
    if (ailment == OS_FORGETFUL && shell->phase == PROTO_ENGINE_READY && os_below(4) == 0) {
        return SIMSERVER_FORGOTTEN;
    }
    if (ailment == OS_EMPTY || strstr(shell->options.model, SIMULATED_WORSE) != NULL) {
        return SIMSERVER_EMPTY;
    }
    return ailment == OS_WRONG ? SIMSERVER_LOOPS : SIMSERVER_SOUND;
}

char *machine_text_of_body(struct bytes body)
{
    const uint8_t *mark = memmem(body.data, body.length, "[user ", strlen("[user "));
    mark = mark != NULL ? mark : memmem(body.data, body.length, "[line ", strlen("[line "));
    return mark != NULL ? mem_strndup((const char *)mark, (size_t)(body.data + body.length - mark))
                        : mem_strdup("a probe");
}

/* No probe could show the damage of a wake if the answer before the sleep was already wrong, so such a wake has none. */
static enum simserver_flaw begin_stream(void *context, const struct simserver_prompt *prompt, struct bytes body)
{
    struct child *child = context;
    struct http1_pooled *call = LIST_ENTRY(child->calls.prev, struct http1_pooled, node);
    const enum simserver_flaw flaw = draw_flaw();
    call->text =
        body.length > 0 ? machine_text_of_body(body) : machine_spell(child->desc, prompt->ids, prompt->ids_count);
    call->prompt_tokens = prompt->ids_count;
    child->faults.wakes_damaged = flaw == SIMSERVER_SOUND && os_below(DAMAGED_WAKES) == 0;
    const char *death = machine_begin_stream(
        (struct simulated_stream){.text = call->text, .prompt_tokens = prompt->ids_count}, child->is_over);
    if (death != NULL) {
        die(child, death);
        return SIMSERVER_FORGOTTEN;
    }
    if (os.current->host->chokes && strstr(call->text, "[user ") != NULL && !os.current->is_paused) {
        os.current->is_paused = true;
        child->choked_until_us = os.now_us + CHOKE_US;
        os_after(NULL, CHOKE_US, end_choke, os.current, 0);
    }
    if (flaw == SIMSERVER_EMPTY || flaw == SIMSERVER_LOOPS) {
        simulated_stream_is_spoiled(call->text);
    }
    return flaw;
}

/* ---- its process */

static bool adapter_fits(void *context, const char *path)
{
    struct adapter *adapter = NULL;
    struct error error;
    const bool fits = adapter_open(path, NULL, &adapter, &error) == STATUS_OK &&
                      adapter_check(adapter, ((const struct child *)context)->desc, &error) == STATUS_OK;
    adapter_close(adapter);
    return fits;
}

/* The value of the last "FLAG=VALUE", or 1 for the bare flag. */
static uint32_t flag(const struct child *child, const char *name, uint32_t value)
{
    for (char *const *word = child->config.argv; *word != NULL; word++) {
        if (strcmp(*word, name) == 0) {
            value = 1;
        } else if (bytes_is(bytes_of(*word, strcspn(*word, "=")), name)) {
            value = (uint32_t)strtoul(*word + strlen(name) + 1, NULL, 10);
        }
    }
    return value;
}

/* vLLM sizes its pool by its GPU. Here that has room for the model's --pool-tokens, and each MiB of a host tier for half as many. */
static void begin_listening(void *subject, uint64_t value)
{
    struct child *child = subject;
    const struct shell_options *options = &((const struct shell *)os.current->shell)->options;
    const bool is_sglang = strcmp(options->engine, "sglang") == 0;
    const struct cost_model cost = machine_step_cost();
    if (child->has_exited || (os.current->gpu & os.current->host->broken_gpus) != 0 ||
        model_open(options->model, &(struct model_options){0}, &child->desc, &(struct error){0}) != STATUS_OK) {
        exit_by(child, 0);
        return;
    }
    const uint32_t pool_tokens = options->pool_tokens != 0 ? (uint32_t)options->pool_tokens : SIMULATED_POOL_TOKENS;
    const struct simserver_config config = {
        .kind = is_sglang ? SIMSERVER_SGLANG : SIMSERVER_VLLM,
        .ranks = flag(child, is_sglang ? "--dp-size" : "--data-parallel-size", 1),
        .slots = flag(child, is_sglang ? "--max-running-requests" : "--max-num-seqs", STEP_TOKENS),
        .step_tokens = STEP_TOKENS,
        .pool_tokens = pool_tokens,
        .host_tokens = (uint32_t)options->kv_offload_mib * pool_tokens / 2,
        .context_tokens =
            flag(child, is_sglang ? "--context-length" : "--max-model-len", (uint32_t)child->desc->context_tokens),
        .step_adapters = 2 * flag(child, "--enable-lora", 0),
        .event_tokens = flag(child, "--stream-interval", 1),
        .segment_bytes = SEGMENT_BYTES,
        .has_events = flag(child, "--kv-events-config", 0) != 0,
        .plans_ahead = true,
        .lists_pairs = is_sglang && os.current->pid % 2 == 0,
        .counts_late = is_sglang && flag(child, "--tool-call-parser=kimi_k3", 0) != 0,
        .pace = {.step_s = cost.base_s,
                 .token_s = cost.token_s,
                 .prefill_kv_s = cost.kv_token_s,
                 .decode_kv_s = cost.kv_token_s,
                 .sleep_s = 0.25},
        .vocab = machine_vocab(child->desc),
        .weights = load_u64le(child->desc->hash),
        .context = child,
        .begins = begin_stream,
        .adapter_fits = adapter_fits};
    child->slots = config.ranks * config.slots;
    child->server = simserver_new(&config);
}

enum status child_start(struct loop *loop, const struct child_config *config, struct child **out, struct error *error)
{
    struct child *child = *out = os.current->child = mem_new(struct child);
    *child = (struct child){.config = *config, .alarm_us = OS_NEVER};
    list_init(&child->calls);
    os_after(os.current, machine_draw_load_us(), begin_listening, child, 0);
    return STATUS_OK;
}

void child_signal(const struct child *child, int number)
{
    if (number != SIGCONT) {
        os_after(os.current, number == SIGKILL ? 0 : EXIT_US, exit_by, os.current->child, (uint64_t)number);
    }
}

void child_close(struct child *child)
{
    if (child != NULL) {
        child->config.exited = NULL;
        exit_by(child, SIGKILL);
        model_close(child->desc);
    }
}

/* ---- HTTP and KV events */

struct http1_pooled *http1_pool_open(struct http1_pool *pool, const struct http1_call_config *config)
{
    struct child *child = os.current->child;
    struct http1_pooled *call = mem_new(struct http1_pooled);
    const char *rank = config->headers != NULL ? strstr(config->headers, "rank:") : NULL;
    *call = (struct http1_pooled){.config = *config, .number = ++child->last_call};
    list_push_back(&child->calls, &call->node);
    if (child->server == NULL) {
        os_after(os.current, HOP_US, break_call, child, call->number);
        return call;
    }
    attend(child);
    simserver_open(child->server, call->number, config->path, config->body,
                   rank != NULL ? (int)strtol(rank + strlen("rank:"), NULL, 10) : SIMSERVER_ANY_RANK, os.now_us);
    attend(child);
    return call;
}

void http1_pool_close(struct http1_pooled *pooled)
{
    struct child *child = os.current->child;
    if (child == NULL) {
        os.current->closed_calls++;
        provider_close(pooled);
        return;
    }
    if (pooled->token_us != 0 && os.current->cancelled_us == os.now_us) {
        simulated_stream_is_cancelled(pooled->text, pooled->prompt_tokens, pooled->token_us);
    }
    os.current->closed_calls++;
    if (child->server != NULL) {
        simserver_close(child->server, pooled->number, os.now_us);
        attend(child);
    }
    list_remove(&pooled->node);
    mem_free(pooled->text);
    mem_free(pooled);
}

enum status bus_feed_open(struct bus *bus, const struct bus_feed_config *config, struct bus_feed **out,
                          struct error *error)
{
    os.current->child->feed = *config;
    return STATUS_OK;
}

/* ---- the thread that opens the model */

static void end_work(void *work, uint64_t value)
{
    ((uv_work_t *)work)->after_work_cb(work, 0);
}

int uv_queue_work(uv_loop_t *loop, uv_work_t *req, uv_work_cb work_cb, uv_after_work_cb after_work_cb)
{
    req->after_work_cb = after_work_cb;
    work_cb(req);
    os_after(os.current, 0, end_work, req, 0);
    return 0;
}

/* clang-format off */
int child_pid(const struct child *child) { return child->has_exited ? 0 : os.current->pid; }
void child_list_descendants(struct child *child) {}
bool child_has_compiled(struct child *child) { return false; }
int child_find_killed(struct child *child) { return child->has_zombie ? SIGKILL : 0; }
void http1_pool_init(struct http1_pool *pool, struct loop *loop) {}
void http1_pool_tick(struct http1_pool *pool, uint64_t now_us) {}
void http1_pool_release(struct http1_pooled *pooled) { http1_pool_close(pooled); }
void bus_feed_close(struct bus_feed *feed) {}
enum port_state port_look_at(const char *address, int64_t port) { return PORT_FREE; }
/* clang-format on */
