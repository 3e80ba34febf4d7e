/* worker/proxy/proxy.c: see proxy.h. */
#include "worker/proxy/proxy.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "proto/foreign/quotation.h"
#include "sched/engine/pause.h"
#include "worker/proxy/hosted.h"
#include "worker/proxy/passed.h"
#include "worker/proxy/proxy_decoding.h"
#include "worker/proxy/proxy_ranks.h"
#include "worker/proxy/proxy_turns.h"
#include "worker/proxy/tokens.h"

enum {
    STREAMS_MAX = 1 << 17,
    BODY_BYTES_MAX = 128 << 20,
    UPLOADS_BYTES_MAX = 1 << 30,
    COUNT_EVERY_US = 2000000,  /* while it pulls, or may have other clients */
    ASK_EVERY_US = 250000,     /* while it loads, and while no id comes */
    COMPILES_FOR_US = 2000000, /* after a compiler was seen at work; the shell looks once a second */
    STANDS_STILL_US = 500000,
    USAGE_WAIT_US = 1000000, /* after the last id */
    /* When a server dies, it sends errors or its connections break first. That is one failure of the replica, so a
     * request has a fault of its own only if the server still makes a token this much later. */
    FAULT_DELAY_US = 250000,
    TICK_MAX_US = 1000000, /* a longer pause is ours, and doesn't count against the server */
    /* For a server that doesn't tell its sizes. */
    CONTEXT_ASSUMED_TOKENS = 8192,
    POOL_ASSUMED_CONTEXTS = 16,
    HTTP_UNAUTHORIZED = 401,
    HTTP_UNAVAILABLE = 503
};

struct proxy *proxy_new(const struct proxy_config *config)
{
    struct proxy *proxy = mem_new(struct proxy);
    *proxy = (struct proxy){.config = *config, .target = config->target, .room_tokens = (double)NAN};
    proxy->path = config->target->task != PASSED_NONE ? &passed_path : &tokens_path;
    proxy->path = target_is_hosted(config->target) ? &hosted_path : proxy->path;
    fair_init(&proxy->account);
    map_init(&proxy->by_handle, STREAMS_MAX);
    map_init(&proxy->by_call, STREAMS_MAX);
    list_init(&proxy->waiting);
    list_init(&proxy->sent);
    list_init(&proxy->faulted);
    list_init(&proxy->results);
    list_init(&proxy->canary_results);
    buf_init(&proxy->body, BODY_BYTES_MAX);
    buf_init(&proxy->reply, ANSWER_BYTES_MAX);
    buf_init(&proxy->adapter_reply, ANSWER_BYTES_MAX);
    intake_init(&proxy->intake);
    proxy->intake.speed.is_private = !config->is_attached;
    return proxy;
}

static void note_progress(struct proxy *proxy)
{
    proxy->step++;
    proxy->stalled_us = 0;
    proxy->compiled_us = 0;
}

/* ---- streams ---- */

static void greet_peer(struct proxy *proxy)
{
    if (proxy->config.peers == NULL || map_get_u64(&proxy->by_handle, CANARY) != NULL) {
        return;
    }
    int rank = 0;
    const struct kind_source source = peers_greet(proxy->config.peers, proxy->now_us, &rank);
    if (source.port != 0) {
        proxy_send_canary(proxy, 1);
        struct entry *entry = map_get_u64(&proxy->by_handle, CANARY);
        entry->stream.source = source;
        entry->stream.data_rank = proxy->ranks_count > 0 ? rank : PROXY_ANY_RANK;
    }
}

/* Does what the stream wants next. The entry may be gone afterwards. */
static void follow(struct proxy *proxy, struct entry *entry, enum proxy_next next, struct error *error)
{
    if (next != PROXY_READ && proxy->path->release_end(&entry->stream)) {
        next = PROXY_DONE; /* the answer is whole, whatever has become of its usage */
    }
    if (next != PROXY_READ && next != PROXY_DONE && entry->call != 0 && entry->stream.call.only_tokenizes) {
        entry->stream.has_tokenized = true; /* the chat goes on, whatever has come of that */
        next = PROXY_CALL;
    }
    if (next == PROXY_CALL) {
        char salt[MIRROR_SALT_BYTES];
        proxy_close_entry_call(proxy, entry);
        mirror_salt(proxy->mirror, entry->stream.request.stream.cache_key, salt);
        next = proxy->path->call(&entry->stream, salt, &proxy->body, error);
    }
    if (target_is_hosted(proxy->target) && hosted_follow(proxy, entry, next, error)) {
        return;
    }
    if (next == PROXY_DONE) {
        proxy_note_last_id(proxy, entry);
        proxy_forget(proxy, entry);
    } else if (next == PROXY_FAILED) {
        /* An attached server may have been restarted, and have lost the adapter. */
        if (entry->stream.request.adapter_path != NULL && proxy->config.is_attached) {
            proxy_adapters_forget(&proxy->adapters, entry->stream.request.adapter);
        }
        proxy_fail_stream(proxy, entry, error);
    } else if (entry->call == 0) {
        answer_init(&entry->answer, proxy_stream_value_max(&entry->stream));
        entry->call = proxy_open_call(proxy, PROXY_FOR_STREAM, entry->stream.call.path, entry->stream.data_rank);
        CHECK(map_put_u64(&proxy->by_call, entry->call, entry) == STATUS_OK);
    }
}

static void send_waiting(struct proxy *proxy)
{
    for (struct entry *entry; (entry = proxy_take_turn(proxy)) != NULL;) {
        struct error error = {0};
        entry->had_no_queue = list_empty(&proxy->intake.prompts);
        list_remove(&entry->node);
        list_push_back(&proxy->sent, &entry->node);
        entry->stream.begun_us = entry->heard_us = proxy->now_us;
        if (entry->stream.request.adapter_path != NULL) {
            proxy_adapters_use(&proxy->adapters, entry->stream.request.adapter);
        }
        proxy_find_prefix(proxy, entry);
        proxy_note_sent(proxy, entry);
        proxy->begun_handle = MAX_OF(proxy->begun_handle, entry->stream.request.stream.handle);
        follow(proxy, entry, PROXY_CALL, &error);
    }
}

/* Takes what is complete of the answer. */
static enum proxy_next read_answer(struct proxy *proxy, struct entry *entry, unsigned http_status, bool has_ended,
                                   struct error *error)
{
    const struct proxy_stream *stream = &entry->stream;
    const uint32_t had = stream->request.stream.ids_count;
    enum proxy_next next = PROXY_READ;
    enum status status = STATUS_OK;
    struct json *value;
    while (next == PROXY_READ && (status = answer_next(&entry->answer, has_ended, &value, error)) == STATUS_OK) {
        next = proxy->path->hear(&entry->stream, http_status, value, error);
        json_free(value);
    }
    if (stream->request.stream.ids_count > had) {
        note_progress(proxy);
        proxy_decoding_note_ids(proxy, entry);
        proxy_ranks_note_ids(proxy, entry);
        entry->since_us = proxy->now_us;
        if (stream->has_groups) {
            intake_groups(&proxy->intake, &entry->intake);
        }
        if (entry->first_end == 0) {
            proxy_note_first_ids(proxy, entry);
        }
        fair_note_token(&entry->seat, stream->request.stream.ids_count + stream->image_tokens);
        intake_ids(&proxy->intake, &entry->intake, had + stream->image_tokens, stream->request.stream.ids_count - had,
                   proxy->now_us);
    }
    proxy->target->probes.counts_late |= stream->counts_late;
    const bool has_last_id = stream->held_end != NULL && stream->request.stream.ids_count > had;
    if (has_last_id || (!proxy_can_go_on(entry) && !(stream->abilities & PROXY_CAN_RESTART))) {
        entry->stream.abilities &= ~(unsigned)PROXY_CAN_PAUSE;
    }
    entry->seat.claim.pauses = (stream->abilities & PROXY_CAN_PAUSE) != 0;
    return status == STATUS_OK || status == STATUS_AGAIN ? next : PROXY_FAILED;
}

static void end_answer(struct proxy *proxy, struct entry *entry, unsigned status, const struct error *broken)
{
    struct error error = {0};
    enum proxy_next next = broken == NULL ? read_answer(proxy, entry, status, true, &error) : PROXY_FAILED;
    const bool is_unread = broken != NULL || next == PROXY_READ || error.status == STATUS_CORRUPT;
    if (target_is_hosted(proxy->target) && status != 0 && status != HTTP_OK && is_unread) {
        next = proxy->path->hear(&entry->stream, status, NULL, &error);
    } else if (broken != NULL) {
        error = *broken;
    } else if (status != HTTP_OK && (next == PROXY_READ || error.status == STATUS_CORRUPT)) {
        (void)error_set(&error, kind_status_of(status), "it answered with status %u", status);
    } else if (next == PROXY_READ) {
        (void)error_set(&error, STATUS_CLOSED, "its answer ended before the stream did");
    }
    follow(proxy, entry, next == PROXY_READ ? PROXY_FAILED : next, &error);
}

/* ---- the server ---- */

static void break_down(struct proxy *proxy, const struct error *error)
{
    proxy->phase = PROXY_BROKEN;
    proxy->failure = *error;
}

/* Starts over as the kind's fallback if `why` says that the server is of another kind, and not that it is in trouble. */
static bool fall_back(struct proxy *proxy, enum status why)
{
    const bool has_our_flags = !proxy->config.is_attached && proxy->target->kind->version_min != NULL;
    const bool is_other =
        why == STATUS_INVALID || why == STATUS_NOT_FOUND || why == STATUS_UNSUPPORTED || why == STATUS_CORRUPT;
    if (proxy->phase == PROXY_SERVING || has_our_flags || !is_other || !target_fall_back(proxy->target)) {
        return false;
    }
    proxy_close_call(proxy, &proxy->question_call, false);
    mirror_free(proxy->mirror);
    proxy->mirror = NULL;
    proxy->phase = PROXY_ASKING;
    proxy->question = TARGET_ABOUT;
    return true;
}

static uint32_t context_of(const struct proxy *proxy)
{
    const size_t told = proxy->target->facts.context_tokens;
    const size_t set = proxy->config.context_tokens;
    const size_t trained = proxy->target->desc->context_tokens;
    size_t tokens = told > 0 && set > 0 ? MIN_OF(told, set) : MAX_OF(told, set);
    if (tokens == 0) {
        tokens = trained > 0 ? trained : CONTEXT_ASSUMED_TOKENS;
    }
    return (uint32_t)MIN_OF(MAX_OF(tokens, (size_t)2), (size_t)PROXY_CONTEXT_MAX);
}

/* A front end that serves only some of a server's ranks may number them otherwise than it publishes them, so it keeps the choice. */
static bool can_name_ranks(const struct proxy *proxy, uint32_t ranks)
{
    const struct target *target = proxy->target;
    const bool are_numbered = !proxy->config.is_attached || !isnan(target->facts.load.steps[0]);
    return ranks > 1 && ranks <= SERVER_RANKS_MAX && are_numbered && target->kind->rank_header != NULL &&
           !target->embeds;
}

static void begin_warming(struct proxy *proxy)
{
    struct kind_facts *facts = &proxy->target->facts;
    const struct kind *kind = proxy->target->kind;
    facts->context_tokens = context_of(proxy);
    const uint32_t told_ranks = MAX_OF(facts->load.ranks, facts->lockstep_ranks);
    const uint32_t ranks = MAX_OF(MAX_OF(proxy->config.data_ranks, told_ranks), 1U);
    const bool has_unknown_cache = facts->pool_tokens == 0 || (proxy->config.is_attached && ranks > 1);
    proxy->ranks_count = can_name_ranks(proxy, ranks) ? ranks : 0;
    if (facts->pool_tokens == 0) {
        facts->pool_tokens = (uint64_t)POOL_ASSUMED_CONTEXTS * facts->context_tokens;
    }
    proxy->info =
        (struct engine_info){.context_tokens = facts->context_tokens,
                             .pool_tokens = MAX_OF(facts->pool_tokens, (uint64_t)facts->context_tokens) * ranks,
                             .block_tokens = KV_BLOCK_TOKENS,
                             .vocab_size = proxy->target->ids_end,
                             .has_unknown_cache = has_unknown_cache,
                             .weights = "foreign"};
    uint8_t settings[8];
    store_u64le(settings, proxy->config.settings_hash);
    const struct bytes parts[] = {bytes_of(proxy->target->desc->hash, sizeof(proxy->target->desc->hash)),
                                  bytes_of(settings, sizeof(settings)), bytes_of_text(kind->name),
                                  bytes_of_text(facts->version)};
    crypto_blake2b(proxy->info.cache_salt, (struct bytes){0}, parts, COUNT_OF(parts));
    proxy->info.class_id = load_u64le(proxy->info.cache_salt) | 1; /* 0 means any */
    if (proxy->config.peers != NULL) {
        proxy->config.peers->class_id = proxy->info.class_id;
        proxy->config.peers->last_rank = (int)MAX_OF(proxy->ranks_count, 1U) - 1;
    }
    snprintf(proxy->info.cpu_path, sizeof(proxy->info.cpu_path), "%s", kind->name);
    proxy->mirror = mirror_new(proxy->info.cache_salt, MIRROR_BLOCKS_MAX);
    if (kind->store != NULL &&
        !proxy->config.is_attached) { /* vLLM's salts must stay those of older engines, which it pulls from */
        mirror_salt_weights(proxy->mirror);
    }
    proxy->phase = target_is_hosted(proxy->target) ? PROXY_SERVING : PROXY_WARMING;
    if (proxy->phase == PROXY_WARMING) {
        proxy_send_canary(proxy, 1);
    }
}

static void ask(struct proxy *proxy)
{
    proxy->pulls_asked = proxy->config.peers != NULL ? proxy->config.peers->pulls_uncounted : 0;
    proxy->asked_us = proxy->now_us;
    buf_clear(&proxy->reply);
    if (proxy->question == TARGET_TOKENIZE) {
        proxy->target->kind->write_tokenize(BYTES_LITERAL(TARGET_PROBE_TEXT), &proxy->body);
    }
    proxy->question_call = proxy_open_call(proxy, proxy->question == TARGET_LOAD ? PROXY_FOR_LOAD : PROXY_FOR_SETUP,
                                           target_path(proxy->target, proxy->question), PROXY_ANY_RANK);
}

static void ask_next(struct proxy *proxy)
{
    while (proxy->question < TARGET_LOAD) {
        if (target_path(proxy->target, ++proxy->question) != NULL) {
            ask(proxy);
            return;
        }
    }
    begin_warming(proxy);
}

static enum status read_reply(struct proxy *proxy, unsigned status, const struct error *broken, struct error *error)
{
    enum status result = STATUS_CORRUPT;
    if (broken != NULL) {
        (void)error_set(error, result, "%s", broken->text);
    } else if (status == HTTP_UNAUTHORIZED) {
        result = error_set(error, STATUS_DENIED, "%s answers with status 401: its API key is missing or wrong",
                           proxy->target->kind->name);
    } else if (target_is_hosted(
                   proxy->target)) { /* the question only tries the key, and many keys may not list models */
        proxy->target->facts.slots = HOSTED_STREAMS;
        result = STATUS_OK;
    } else if (status != HTTP_OK) {
        (void)error_set(error, result, "it has status %u", status);
    } else if (proxy->reply.overflow) {
        (void)error_set(error, result, "it is longer than %d KiB", ANSWER_BYTES_MAX >> 10);
    } else {
        result = target_hear(proxy->target, proxy->question, buf_bytes(&proxy->reply), error);
    }
    if (result == STATUS_CORRUPT) {
        error_prefix(error, "%s may be of an unknown version; its answer to %s can't be used",
                     proxy->target->kind->name, target_path(proxy->target, proxy->question));
    }
    return result;
}

static void end_question(struct proxy *proxy, unsigned status, const struct error *broken)
{
    struct error error = {0};
    const uint64_t progress = proxy->target->facts.progress;
    /* A server that is about to exit is asked again, too: its output will say more than a broken connection. */
    const bool is_early = broken != NULL ? broken->status != STATUS_CORRUPT : status == HTTP_UNAVAILABLE;
    const enum status result = is_early ? STATUS_AGAIN : read_reply(proxy, status, broken, &error);
    proxy_close_call(proxy, &proxy->question_call, result == STATUS_OK);
    proxy->answered_us = proxy->now_us;
    if (proxy->target->facts.progress != progress) {
        note_progress(proxy);
    }
    if (proxy->config.peers != NULL && result == STATUS_OK) {
        peers_count(proxy->config.peers, proxy->target->facts.pulled_tokens, proxy->pulls_asked);
    }
    if (proxy->question == TARGET_LOAD && !is_early) {
        proxy->load_fault = error;
    }
    if (proxy->question == TARGET_LOAD && result == STATUS_OK) {
        proxy_note_load(proxy, proxy->target->facts.progress != progress);
        proxy_note_room(proxy);
        proxy_decoding_note_load(proxy);
        proxy_ranks_note_load(proxy);
    }
    if (proxy->phase != PROXY_ASKING || is_early) {
        return;
    }
    const bool is_optional = proxy->question == TARGET_LOAD
                                 ? proxy->config.is_attached
                                 : proxy->question == TARGET_TOKENIZE &&
                                       (proxy->target->kind->may_not_tokenize || proxy->target->task != PASSED_NONE);
    if (result == STATUS_OK || (result == STATUS_CORRUPT && is_optional)) {
        proxy->target->lacks_load = proxy->question == TARGET_LOAD && result != STATUS_OK;
        ask_next(proxy);
    } else if (!fall_back(proxy, result)) {
        break_down(proxy, &error);
    }
}

/* Only the first probe's failure keeps the server out of service. */
static bool is_chat_probe(const struct proxy *proxy, const struct proxy_result *result)
{
    const bool is_fatal = result->error != NULL && proxy->target->probes.at == 0;
    return proxy->phase == PROXY_WARMING && proxy->target->task == PASSED_CHAT && !is_fatal;
}

static void take_chat_probe(struct proxy *proxy, const struct proxy_result *result)
{
    struct chat_probes *probes = &proxy->target->probes;
    const unsigned features = proxy->target->kind->features;
    probes->lacks |=
        ((features & KIND_RESUMES) ? 0U : CHAT_RESUMED) | ((features & KIND_DEVELOPERS) ? 0U : CHAT_DEVELOPER);
    probes->cached_tokens = result->event.is_cached_unseen ? 0 : result->event.cached_tokens;
    if (result->event.kind != BATCH_FINISHED) {
        probes->input_tokens = result->piece.input_tokens;
    } else if (chat_probes_next(probes, result->cut_part, result->error)) {
        proxy_send_canary(proxy, chat_probes_cuts(probes) ? CHAT_CUT_TOKENS : 1);
    } else {
        proxy->target->advice = probes->advice[0] != '\0' ? probes->advice : NULL;
        proxy->phase = PROXY_SERVING;
    }
}

static void take_canary(struct proxy *proxy, const struct proxy_result *result)
{
    struct error error = {0};
    if (is_chat_probe(proxy, result)) {
        take_chat_probe(proxy, result);
    } else if (result->error != NULL && (result->error->status != STATUS_FULL || proxy->phase == PROXY_WARMING)) {
        (void)error_set(&error, STATUS_IO, QUOTATION_OF_PROBE "%.400s", result->error->text);
        if (proxy->phase == PROXY_WARMING && proxy->target->facts.listed[0] != '\0' &&
            proxy->target->served_name[0] == '\0') {
            error_prefix(&error, "the server lists %s; %s. With %.80s", proxy->target->facts.listed,
                         proxy->config.is_attached ? "choose one with --served-name"
                                                   : "have it list the right one first",
                         proxy->target->facts.model);
        }
        if (!fall_back(proxy, result->error->status)) {
            break_down(proxy, &error);
        }
    } else if (result->event.kind == BATCH_FINISHED && proxy->phase == PROXY_WARMING) {
        proxy->target->vector_length = result->vector_length;
        proxy->info.vector_length = result->vector_length;
        proxy->phase = PROXY_SERVING;
    } else if (result->event.kind == BATCH_FINISHED) {
        LIST_FOR_EACH (node, &proxy->faulted) {
            if (entry_of(node)->since_us + FAULT_DELAY_US <= proxy->canary_us) {
                proxy_report_fault(proxy, entry_of(node));
            }
        }
    }
}

/* After everything that happens. */
static void settle(struct proxy *proxy)
{
    LIST_FOR_EACH (node, &proxy->canary_results) {
        take_canary(proxy, LIST_ENTRY(node, struct proxy_result, node));
        proxy_result_free(LIST_ENTRY(node, struct proxy_result, node));
    }
    send_waiting(proxy);
    proxy_load_adapter(proxy);
}

/* Servers build some kernels at their first use, inside a step. That is a late part of their start, and has its limit. */
static bool is_compiling(const struct proxy *proxy)
{
    return proxy->now_us < proxy->compiles_until_us && proxy->compiled_us < proxy->config.start_limit_us;
}

static void watch_progress(struct proxy *proxy, uint64_t passed_us)
{
    struct error error = {0};
    if (is_compiling(proxy)) {
        proxy->compiled_us += passed_us;
        return;
    }
    proxy->stalled_us += proxy_is_busy(proxy) ? passed_us : 0; /* it adds up over streams that gave up */
    const int hung_rank = proxy_ranks_watch(proxy, passed_us);
    if (proxy->stalled_us >= proxy->config.stall_us) {
        (void)error_set(&error, STATUS_TIMEOUT,
                        "%s hangs: no progress for %" PRIu64 " s; if a step can take that long, raise --stall-s",
                        proxy->target->kind->name, proxy->config.stall_us / 1000000);
        break_down(proxy, &error);
    } else if (hung_rank != PROXY_ANY_RANK) {
        (void)error_set(&error, STATUS_TIMEOUT,
                        "%s hangs: its data-parallel rank %d has made no progress for %" PRIu64
                        " s; if a step can take that long, raise --stall-s",
                        proxy->target->kind->name, hung_rank, proxy->config.stall_us / 1000000);
        break_down(proxy, &error);
    } else if (!proxy_decoding_watch(proxy, passed_us)) {
        (void)error_set(&error, STATUS_TIMEOUT,
                        "%s hangs: it computes prompts, but has decoded nothing for %" PRIu64
                        " s; if such a pause is normal, raise --stall-s",
                        proxy->target->kind->name, proxy->config.stall_us / 1000000);
        break_down(proxy, &error);
    } else if (proxy->by_handle.count == 0 && proxy->stalled_us >= proxy->config.stall_us / 2) {
        proxy_send_canary(proxy, 1); /* routers that gave up send nothing more, so nothing else would decide it */
    }
}

static void end_without_usage(struct proxy *proxy)
{
    LIST_FOR_EACH (node, &proxy->sent) {
        struct entry *entry = entry_of(node);
        if (entry->stream.held_end != NULL && proxy->now_us >= entry->since_us + USAGE_WAIT_US) {
            follow(proxy, entry, PROXY_DONE, NULL);
        }
    }
}

/* From an answer to the next question. */
static uint64_t question_pause_us(const struct proxy *proxy)
{
    if (proxy->phase == PROXY_ASKING || (proxy->by_call.count > 0 && proxy->stalled_us >= ASK_EVERY_US)) {
        return ASK_EVERY_US;
    }
    if (proxy->phase != PROXY_SERVING) {
        return UINT64_MAX;
    }
    const bool tells_queue = !isnan(proxy->intake.speed.last.of[SERVER_WAITING]);
    const bool has_pulled = proxy->config.peers != NULL && proxy->config.peers->pulls_uncounted > 0;
    const uint64_t look_us = tells_queue ? intake_look_us(&proxy->intake) : UINT64_MAX;
    return has_pulled || (tells_queue && proxy->config.is_attached) ? MIN_OF(look_us, (uint64_t)COUNT_EVERY_US)
                                                                    : look_us;
}

/* ---- what happens ---- */

void proxy_tick(struct proxy *proxy, uint64_t now_us)
{
    const uint64_t passed_us = MIN_OF(now_us - proxy->ticked_us, (uint64_t)TICK_MAX_US);
    proxy->now_us = now_us;
    proxy->ticked_us = now_us;
    intake_tick(&proxy->intake, now_us);
    LIST_FOR_EACH (node, &proxy->faulted) {
        struct entry *entry = entry_of(node);
        if (now_us - entry->since_us < FAULT_DELAY_US) {
            break;
        }
        if (entry->stream.request.stream.handle == CANARY) {
            proxy_report_fault(proxy, entry);
            break;
        }
        proxy_send_canary(proxy, 1);
    }
    if (proxy->phase == PROXY_SERVING && target_is_hosted(proxy->target)) {
        note_progress(proxy);
        hosted_tick(proxy);
    } else if (proxy->phase == PROXY_SERVING) {
        watch_progress(proxy, passed_us);
        greet_peer(proxy);
    }
    end_without_usage(proxy);
    fair_pass(&proxy->account, (double)passed_us / 1e6);
    proxy->ends_per_s *= exp(-(double)passed_us / 1e6);
    pause_find_urgent(&proxy->account);
    proxy_note_progress(proxy);
    proxy_make_way(proxy);
    for (uint32_t left = proxy->account.all.seats; proxy_make_room(proxy) && left > 0; left--) {
        send_waiting(proxy);
    }
    if (target_path(proxy->target, proxy->question) != NULL && proxy->question_call == 0 &&
        now_us - proxy->answered_us >= question_pause_us(proxy)) {
        ask(proxy);
    }
    settle(proxy);
}

void proxy_note_compiler(struct proxy *proxy, uint64_t now_us)
{
    proxy->compiles_until_us = now_us + COMPILES_FOR_US;
}

void proxy_received(struct proxy *proxy, uint64_t call, unsigned status, struct bytes part, uint64_t now_us)
{
    struct entry *entry = map_get_u64(&proxy->by_call, call);
    struct error error = {0};
    proxy->now_us = now_us;
    if (entry != NULL) {
        entry->heard_us = now_us;
        answer_add(&entry->answer, part);
        follow(proxy, entry, read_answer(proxy, entry, status, false, &error), &error);
    } else if (call == proxy->adapter_call) {
        buf_append_bytes(&proxy->adapter_reply, part);
    } else if (call != proxy->sleep_call) {
        CHECK(call == proxy->question_call);
        buf_append_bytes(&proxy->reply, part);
        if (proxy->reply.overflow) {
            end_question(proxy, status, NULL);
        }
    }
    settle(proxy);
}

void proxy_ended(struct proxy *proxy, uint64_t call, unsigned status, const struct error *broken, uint64_t now_us)
{
    struct entry *entry = map_get_u64(&proxy->by_call, call);
    proxy->now_us = now_us;
    if (entry != NULL) {
        end_answer(proxy, entry, status, broken);
    } else if (call == proxy->adapter_call) {
        note_progress(proxy);
        proxy_end_adapter_call(proxy, status, broken);
    } else if (call == proxy->sleep_call) {
        if (broken != NULL) {
            proxy->sleep_failure = *broken;
        } else if (status != HTTP_OK) {
            (void)error_set(&proxy->sleep_failure, kind_status_of(status), "it answered with status %u", status);
        }
        proxy_close_call(proxy, &proxy->sleep_call, false);
    } else {
        CHECK(call == proxy->question_call);
        end_question(proxy, status, broken);
    }
    settle(proxy);
}

enum status proxy_hear_events(struct proxy *proxy, struct bytes batch)
{
    if (proxy->mirror == NULL ||
        !proxy_has_kv_events(proxy)) { /* before there is a mirror, nothing of ours is cached */
        return STATUS_OK;
    }
    return mirror_apply(proxy->mirror, batch, &proxy->events_fault);
}

void proxy_submit(struct proxy *proxy, const struct engine_request *request, const struct request_extras *extras,
                  uint64_t now_us)
{
    struct error error = {0};
    CHECK(proxy->mirror != NULL && request->stream.handle != CANARY);
    proxy->now_us = now_us;
    if (proxy->uploads_bytes + extras->bytes > UPLOADS_BYTES_MAX) {
        (void)error_set(&error, STATUS_FULL, "the replica's streams hold %d MiB of images and bodies",
                        UPLOADS_BYTES_MAX >> 20);
    } else if (proxy->path->check(proxy->target, request, extras, &error) == STATUS_OK) {
        proxy_enqueue(proxy, request, extras);
        settle(proxy);
        return;
    }
    struct proxy_result *result = mem_new(struct proxy_result);
    result->event = (struct batch_event){.kind = BATCH_FINISHED, .handle = request->stream.handle};
    result->error = mem_dup(&error, sizeof(error));
    list_push_back(&proxy->results, &result->node);
    binding_free(request->binding);
    request_extras_free(extras);
}

void proxy_cancel(struct proxy *proxy, uint64_t handle, uint64_t now_us)
{
    struct entry *entry = map_get_u64(&proxy->by_handle, handle);
    proxy->now_us = now_us;
    if (entry != NULL) {
        if (entry->stream.held_end == NULL) {
            (void)proxy_stream_finish(&entry->stream, BATCH_FINISH_CANCELLED);
        }
        follow(proxy, entry, PROXY_DONE, NULL);
        settle(proxy);
    }
}

void proxy_stop(struct proxy *proxy)
{
    struct list *const lists[] = {&proxy->waiting, &proxy->sent, &proxy->faulted};
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        LIST_FOR_EACH (node, lists[i]) {
            proxy_forget(proxy, entry_of(node));
        }
    }
    proxy_close_call(proxy, &proxy->adapter_call, false);
    proxy_close_call(proxy, &proxy->sleep_call, false);
    proxy_close_call(proxy, &proxy->question_call, false);
}

/* ---- what comes of it ---- */

bool proxy_is_busy(const struct proxy *proxy)
{
    return proxy->by_call.count > 0 || proxy->adapter_call != 0;
}

bool proxy_stands_still(const struct proxy *proxy)
{
    uint64_t stalled_us = MAX_OF(proxy->stalled_us, proxy->decoding.stalled_us);
    for (uint32_t i = 0; i < proxy->ranks_count; i++) {
        stalled_us = MAX_OF(stalled_us, proxy->ranks[i].stalled_us);
    }
    return proxy_is_busy(proxy) && stalled_us >= STANDS_STILL_US;
}

bool proxy_next_action(struct proxy *proxy, struct proxy_action *out)
{
    if (proxy->actions_taken == proxy->actions.count) {
        proxy->actions_taken = proxy->actions.count = 0;
        return false;
    }
    *out = proxy->actions.items[proxy->actions_taken++];
    return true;
}

struct proxy_result *proxy_result(const struct proxy *proxy)
{
    return list_empty(&proxy->results) ? NULL : LIST_ENTRY(proxy->results.next, struct proxy_result, node);
}

size_t proxy_results_before_error(const struct proxy *proxy, size_t count_max)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &proxy->results) {
        if (count == count_max || LIST_ENTRY(node, struct proxy_result, node)->error != NULL) {
            break;
        }
        count++;
    }
    return count;
}

void proxy_free(struct proxy *proxy)
{
    LIST_FOR_EACH (node, &proxy->results) {
        proxy_result_free(LIST_ENTRY(node, struct proxy_result, node));
    }
    CHECK(proxy->by_handle.count == 0 && proxy->actions.count == 0);
    ARRAY_FREE(&proxy->actions);
    mirror_free(proxy->mirror);
    fair_free(&proxy->account);
    map_free(&proxy->by_handle);
    map_free(&proxy->by_call);
    buf_free(&proxy->body);
    buf_free(&proxy->reply);
    buf_free(&proxy->adapter_reply);
    mem_free(proxy);
}
