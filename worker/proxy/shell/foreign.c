/* worker/proxy/shell/foreign.c: see foreign.h. Opens the model, starts and stops the parts (foreign_state.h), and takes commands. */
#include "worker/proxy/shell/foreign.h"

#include <signal.h>
#include <stdio.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "grammar/maker.h"
#include "model/passed.h"
#include "model/sample.h"
#include "net/bus/bus_feed.h"
#include "net/child.h"
#include "net/http/http1_pool.h"
#include "net/proc.h"
#include "proto/settings.h"
#include "worker/proxy/passed.h"
#include "worker/proxy/shell/foreign_state.h"

enum { TICK_MS = 50, STOP_GRACE_US = 2000000 /* between SIGTERM and SIGKILL */, CALLS_MAX = 1 << 18 };

static void on_waking(struct loop_timer *timer)
{
    const struct foreign *foreign = timer->context;
    foreign->config.wake->woken(foreign->config.wake);
}

static void on_gathered(struct loop_timer *timer)
{
    struct foreign *foreign = timer->context;
    foreign->is_gathering = false;
    foreign_wake_shell(foreign);
}

static void on_tick(struct loop_timer *timer)
{
    struct foreign *foreign = timer->context;
    struct error error = {0};
    http1_pool_tick(&foreign->pool, foreign->phase == STOPPING ? UINT64_MAX : foreign_now_us(foreign));
    http1_pool_tick(&foreign->load_pool, foreign->phase == STOPPING ? UINT64_MAX : foreign_now_us(foreign));
    if (foreign->phase == STOPPING) {
        child_signal(foreign->child, foreign_now_us(foreign) >= foreign->kill_at_us ? SIGKILL : SIGCONT);
    } else if (foreign->owes_start) {
        foreign_start_without_transfer(foreign);
    } else if (foreign->child != NULL && proc_state(child_pid(foreign->child)) == 'T') {
        (void)error_set(&error, STATUS_TIMEOUT, "%s was stopped by a signal", foreign->target.kind->name);
        foreign_end(foreign, &error);
    } else if (foreign->proxy != NULL && foreign->sleeper.phase != SLEEPER_ASLEEP) {
        proxy_tick(foreign->proxy, foreign_now_us(foreign));
        foreign_perform(foreign);
        if (foreign_is_attached(foreign) && !target_is_hosted(&foreign->target)) {
            foreign_probe(foreign);
        }
        foreign_wake_shell(foreign);
    }
    if (foreign->phase == RUNNING && foreign->child != NULL) {
        foreign_watch_compilers(foreign);
        foreign_watch_descendants(foreign);
    }
}

static void start_proxy(struct foreign *foreign)
{
    const struct shell_options *options = foreign->config.options;
    const bool is_hosted = target_is_hosted(&foreign->target);
    if (options->served_name != NULL || is_hosted) {
        snprintf(foreign->target.served_name, sizeof(foreign->target.served_name), "%s",
                 options->served_name != NULL ? options->served_name : options->model);
    }
    foreign->target.key = foreign->remote.key;
    foreign->is_identified = is_hosted; /* each request names the model */
    if (options->listed_name != NULL) {
        snprintf(foreign->target.listed_name, sizeof(foreign->target.listed_name), "%s", options->listed_name);
    }
    foreign->proxy =
        proxy_new(&(struct proxy_config){.target = &foreign->target,
                                         .peers = foreign->config.peers,
                                         .settings_hash = foreign->launch.settings_hash,
                                         .context_tokens = (uint32_t)options->context,
                                         .stall_us = (uint64_t)options->stall_s * 1000000,
                                         .start_limit_us = (uint64_t)options->start_limit_s * 1000000,
                                         .is_attached = foreign_is_attached(foreign),
                                         .lacks_events = !kind_words_have(&foreign->launch.arguments, KIND_EVENTS_FLAG),
                                         .has_host_tier = options->kv_host_mib + options->kv_offload_mib > 0,
                                         .data_ranks = (uint32_t)options->data_ranks,
                                         .streams = (uint32_t)options->streams});
    foreign_follow_kv_events(foreign);
    foreign->sleeper.proxy = foreign->proxy;
}

/* Once the model is open and all stages are there. */
static void start_if_due(struct foreign *foreign)
{
    const struct shell_options *options = foreign->config.options;
    struct error error = {0};
    if (foreign->phase != OPENING || foreign->is_opening || (options->stages > 1 && foreign->launch.leader_port == 0)) {
        return;
    }
    if (!foreign_is_attached(foreign) && foreign_start_child(foreign, &error) != STATUS_OK) {
        foreign_end(foreign, &error);
        return;
    }
    if (options->stage == 0) {
        start_proxy(foreign);
    }
    foreign->phase = RUNNING;
    loop_timer_start(&foreign->timer, TICK_MS, TICK_MS);
    foreign_wake_shell(foreign);
}

/* Of a passed model, only the length of its context is of use here, if its files can be read. */
static enum status open_target(struct foreign *foreign, struct error *error)
{
    const struct shell_options *options = foreign->config.options;
    const struct kind *kind = foreign->config.kind;
    const struct model_options how = {.vocab_only = true, .samples_files = !foreign_is_attached(foreign)};
    const struct proto_view_model model = {.engine = bytes_of_text(kind->name),
                                           .pass = bytes_of_text(options->pass != NULL ? options->pass : "")};
    const enum passed_task task = passed_task_named(model_passed_task(options->model, passed_setting(&model)));
    const enum status status = model_open(options->model, &how, &foreign->desc, error);
    if (task == PASSED_NONE && options->pass == NULL) {
        return status == STATUS_OK ? target_open(&foreign->target, kind, foreign->desc, options->shared_cache, error)
                                   : status;
    }
    if (setting_word_position(passed_rows[task].engines, model.engine) < 0) {
        return error_set(error, STATUS_UNSUPPORTED, "the engine %s does not take --pass %s", kind->name,
                         (const char *)model.pass.data);
    }
    if (status != STATUS_OK) {
        foreign->desc = model_passed_blank(options->model);
        model_sample_files(options->model, foreign->desc->hash);
    }
    target_open_passed(&foreign->target, kind, foreign->desc, options->shared_cache, task);
    return STATUS_OK;
}

static void open_model(uv_work_t *work)
{
    struct foreign *foreign = work->data;
    const struct foreign_config *config = &foreign->config;
    struct error error = {0};
    if ((foreign_is_attached(foreign) && /* first, so that a try at a server that is down costs nothing */
         foreign_remote_open(&foreign->remote, config->options->url, config->options->key_file,
                             config->kind->key_headers, &error) != STATUS_OK) ||
        open_target(foreign, &error) != STATUS_OK) {
        foreign->open_failure = error;
    }
    foreign->target.has_vision = foreign_launch_has_vision(config->options, config->kind);
}

static void on_model_opened(uv_work_t *work, int uv_status)
{
    struct foreign *foreign = work->data;
    CHECK(uv_status == 0); /* nobody cancels work */
    foreign->is_opening = false;
    if (foreign->open_failure.status != STATUS_OK) {
        foreign_end(foreign, &foreign->open_failure);
    }
    start_if_due(foreign);
}

static void stop(struct foreign *foreign)
{
    if (foreign->child == NULL || foreign->owes_start) {
        foreign_end(foreign, NULL);
    } else if (foreign->phase == RUNNING) {
        foreign->phase = STOPPING;
        foreign->kill_at_us = foreign_now_us(foreign) + STOP_GRACE_US;
        child_signal(foreign->child, SIGTERM);
    }
}

/* ---- commands ---- */

static enum status send_command(void *state, struct command *command)
{
    struct foreign *foreign = state;
    foreign_wake_shell(foreign);
    switch (command->kind) {
    case COMMAND_SUBMIT:
        foreign->handle_last = MAX_OF(foreign->handle_last, command->handle);
        proxy_submit(foreign->proxy, &command->request, &command->extras, foreign_now_us(foreign));
        command->request.binding = NULL;
        command->extras = (struct request_extras){0};
        break;
    case COMMAND_CANCEL:
        proxy_cancel(foreign->proxy, command->handle, foreign_now_us(foreign));
        break;
    case COMMAND_FETCH: /* a server pulls only for a request, since it needs the ids */
        break;
    case COMMAND_SNAPSHOT:
        list_push_back(&foreign->snapshots, &command->node);
        return STATUS_OK;
    case COMMAND_SLEEP:
        foreign->owes_asleep = true;
        sleeper_sleep(&foreign->sleeper, foreign_now_us(foreign));
        break;
    case COMMAND_WAKE:
        sleeper_wake(&foreign->sleeper, foreign_now_us(foreign));
        break;
    case COMMAND_STOP:
        stop(foreign);
        break;
    }
    foreign_perform(foreign);
    command_free(command);
    return STATUS_OK;
}

static void join(void *state)
{
    struct foreign *foreign = state;
    foreign_end(foreign, NULL);
    while (foreign->is_opening) {
        (void)uv_run(&foreign->config.loop->uv, UV_RUN_ONCE);
    }
    LIST_FOR_EACH (node, &foreign->snapshots) {
        command_free(LIST_ENTRY(node, struct command, node));
    }
    if (foreign->last_report != NULL) {
        report_free(foreign->last_report);
    }
    if (foreign->probe != NULL) {
        http1_pool_close(foreign->probe);
    }
    buf_free(&foreign->probe_reply);
    sleeper_free(&foreign->sleeper);
    bus_feed_close(foreign->feed);
    if (foreign->proxy != NULL) {
        proxy_stop(foreign->proxy);
        foreign_perform(foreign);
        proxy_free(foreign->proxy);
    }
    http1_pool_tick(&foreign->pool, UINT64_MAX);
    http1_pool_tick(&foreign->load_pool, UINT64_MAX);
    foreign_remote_close(&foreign->remote);
    child_close(foreign->child);
    foreign_launch_free(&foreign->launch);
    grammar_maker_free(foreign->grammars);
    target_close(&foreign->target);
    model_close(foreign->desc);
    map_free(&foreign->calls);
    loop_timer_close(&foreign->timer);
    loop_timer_close(&foreign->gathering);
    loop_timer_close(&foreign->waking);
    loop_release(foreign->config.loop, foreign, mem_free);
}

const struct runner_ops foreign_ops = {.send = send_command, .receive = foreign_receive_report, .join = join};

struct foreign *foreign_start(const struct foreign_config *config, uint16_t *link_port)
{
    struct foreign *foreign = mem_new(struct foreign);
    *foreign = (struct foreign){.config = *config, .opening = {.data = foreign}, .is_opening = true};
    if (config->peers != NULL) {
        crypto_random(&config->peers->pull, sizeof(config->peers->pull));
    }
    map_init(&foreign->calls, CALLS_MAX);
    http1_pool_init(&foreign->pool, config->loop);
    http1_pool_init(&foreign->load_pool, config->loop);
    list_init(&foreign->snapshots);
    loop_timer_init(config->loop, &foreign->timer, foreign, on_tick);
    loop_timer_init(config->loop, &foreign->gathering, foreign, on_gathered);
    loop_timer_init(config->loop, &foreign->waking, foreign, on_waking);
    CHECK(uv_queue_work(&config->loop->uv, &foreign->opening, open_model, on_model_opened) == 0);
    if (config->options->stages > 1) {
        struct error error = {0};
        if (foreign_launch_find_leader_port(config->options->link_host, link_port, &error) != STATUS_OK) {
            foreign_end(foreign, &error);
        }
    }
    return foreign;
}

void foreign_meet(struct foreign *foreign, const char *host, uint16_t port)
{
    snprintf(foreign->launch.leader_host, sizeof(foreign->launch.leader_host), "%s", host);
    foreign->launch.leader_port = port;
    start_if_due(foreign);
}

struct proxy_abilities foreign_abilities(const struct foreign *foreign)
{
    return foreign->proxy != NULL ? proxy_abilities(foreign->proxy) : (struct proxy_abilities){0};
}

const char *foreign_listed_name(const struct foreign *foreign)
{
    return foreign->is_identified ? foreign->target.listed_name : "";
}
