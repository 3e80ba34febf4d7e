/* worker/proxy/sleeper.c: see sleeper.h. */
#include "worker/proxy/sleeper.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"

#define COSINE_MIN 0.99

/* SGLang refuses to sleep until the step after the probe's last token has ended. */
enum { REFUSALS_MAX = 16, ASK_AGAIN_US = 250000 };

/* It may be a stream's that has ended. A higher one would tell routers that later streams have begun. */
static const uint64_t PROBE = 1;

static void enter(struct sleeper *sleeper, enum sleeper_phase phase, uint64_t now_us)
{
    sleeper->phase = phase;
    sleeper->phase_us = now_us;
    const struct kind *kind = sleeper->proxy->target->kind;
    if (phase == SLEEPER_FALLING || phase == SLEEPER_RISING) {
        const char *path = phase == SLEEPER_FALLING ? kind->sleep_path : kind->wake_path;
        buf_append_text(&sleeper->proxy->body, "{}");
        sleeper->proxy->sleep_call = proxy_open_call(sleeper->proxy, PROXY_FOR_SETUP, path, PROXY_ANY_RANK);
    }
}

static void fail(struct sleeper *sleeper, const char *why)
{
    (void)error_set(&sleeper->failure, STATUS_IO, "%s did not %s: %.400s", sleeper->proxy->target->kind->name,
                    sleeper->phase < SLEEPER_ASLEEP ? "go to sleep" : "wake", why);
    sleeper->phase = SLEEPER_BROKEN;
}

/* Half of the sentence, since a whole one may be answered by the end token alone. Each probe has a cache key of its own,
 * because a cached prefix would change the rounding. */
static void probe(struct sleeper *sleeper, enum sleeper_phase phase, uint64_t now_us)
{
    const struct ids *ids = &sleeper->proxy->target->probe;
    const uint32_t context = sleeper->proxy->info.context_tokens;
    const uint32_t count = MIN_OF((uint32_t)ids->count + 1, context) / 2;
    const uint32_t tokens = MIN_OF(context - count, (uint32_t)SLEEPER_PROBE_TOKENS);
    struct engine_request request = {.stream = {.handle = PROBE,
                                                .ids = ids->data,
                                                .ids_count = count,
                                                .prompt_tokens = count,
                                                .max_tokens = sleeper->proxy->target->embeds ? 1 : tokens},
                                     .sampling = {.top_p = 1}};
    store_u64le(request.stream.cache_key, now_us);
    memset(sleeper->answer, 0, sizeof(sleeper->answer));
    sleeper->answer_tokens = 0;
    sleeper->gist = (struct passed_gist){0};
    enter(sleeper, phase, now_us);
    proxy_submit(sleeper->proxy, &request, &(struct request_extras){.is_untemplated = true}, now_us);
}

/* An answer has a vector, ids or a gist. What it lacks is zero both times. */
static bool is_unchanged(const struct sleeper *sleeper, const struct proxy_result *result)
{
    double cosine = 0; /* both have the length 1 */
    for (uint32_t i = 0; result->vector_length == sleeper->vector_length && i < result->vector_length; i++) {
        cosine += (double)result->vector[i] * (double)sleeper->vector[i];
    }
    return (sleeper->vector_length == 0 || cosine >= COSINE_MIN) &&
           memcmp(sleeper->before, sleeper->answer, sizeof(sleeper->answer)) == 0 &&
           passed_gists_agree(&sleeper->gist_before, &sleeper->gist);
}

static void take_result(struct sleeper *sleeper, struct proxy_result *result, uint64_t now_us)
{
    if (result->error != NULL) {
        fail(sleeper, result->error->text);
    } else if (result->piece.json.length > 0) {
        passed_gist_add(&sleeper->gist, buf_bytes(&result->piece.json));
    } else if (result->event.kind == BATCH_TOKEN) {
        sleeper->answer[sleeper->answer_tokens++ % SLEEPER_PROBE_TOKENS] = result->event.id + 1;
    } else if (sleeper->phase == SLEEPER_NOTING) {
        sleeper_free(sleeper);
        memcpy(sleeper->before, sleeper->answer, sizeof(sleeper->before));
        sleeper->gist_before = sleeper->gist;
        sleeper->vector = result->vector;
        sleeper->vector_length = result->vector_length;
        result->vector = NULL;
        enter(sleeper, SLEEPER_FALLING, now_us);
    } else if (is_unchanged(sleeper, result)) {
        enter(sleeper, SLEEPER_AWAKE, now_us);
    } else {
        fail(sleeper, "its answer to a test prompt has changed in its sleep");
    }
}

static void unload(struct sleeper *sleeper, uint64_t now_us)
{
    const enum status status = proxy_unload_adapters(sleeper->proxy);
    if (status == STATUS_OK) {
        probe(sleeper, SLEEPER_NOTING, now_us);
    } else if (status != STATUS_AGAIN) {
        fail(sleeper, "it failed to unload a LoRA adapter");
    }
}

static void ask_again(struct sleeper *sleeper, uint64_t now_us)
{
    if (now_us >= sleeper->phase_us + ASK_AGAIN_US) {
        sleeper->refusals++;
        sleeper->proxy->sleep_failure = (struct error){0};
        enter(sleeper, SLEEPER_FALLING, now_us);
    }
}

void sleeper_sleep(struct sleeper *sleeper, uint64_t now_us)
{
    CHECK(sleeper->phase == SLEEPER_AWAKE);
    sleeper->refusals = 0;
    enter(sleeper, SLEEPER_UNLOADING, now_us);
    if (sleeper->proxy->target->kind->sleep_path == NULL || sleeper->proxy->config.is_attached) {
        fail(sleeper, "shoal did not start it with a sleep mode");
    }
}

void sleeper_wake(struct sleeper *sleeper, uint64_t now_us)
{
    CHECK(sleeper->phase == SLEEPER_ASLEEP);
    mirror_clear(sleeper->proxy->mirror); /* the server has dropped its blocks, but says so only later */
    enter(sleeper, SLEEPER_RISING, now_us);
}

void sleeper_step(struct sleeper *sleeper, uint64_t now_us)
{
    const bool is_answered = sleeper->proxy->sleep_call == 0;
    const bool is_refused = sleeper->phase == SLEEPER_FALLING && sleeper->proxy->sleep_failure.status == STATUS_INVALID;
    if (is_refused && sleeper->refusals < REFUSALS_MAX) {
        ask_again(sleeper, now_us);
    } else if (sleeper->proxy->sleep_failure.status != STATUS_OK) {
        fail(sleeper, sleeper->proxy->sleep_failure.text);
    } else if (sleeper->phase == SLEEPER_UNLOADING) {
        unload(sleeper, now_us);
    } else if (sleeper->phase == SLEEPER_FALLING && is_answered) {
        enter(sleeper, SLEEPER_ASLEEP, now_us);
    } else if (sleeper->phase == SLEEPER_RISING && is_answered) {
        probe(sleeper, SLEEPER_CHECKING, now_us);
    }
    for (struct proxy_result *result; (result = proxy_result(sleeper->proxy)) != NULL; proxy_result_free(result)) {
        if (sleeper->phase != SLEEPER_BROKEN) {
            take_result(sleeper, result, now_us);
        }
    }
    if (sleeper->phase != SLEEPER_ASLEEP && sleeper->phase != SLEEPER_BROKEN &&
        now_us >= sleeper->phase_us + sleeper->proxy->config.stall_us) {
        fail(sleeper, "it does not answer; if it needs longer, raise --stall-s");
    }
}

void sleeper_free(struct sleeper *sleeper)
{
    mem_free(sleeper->vector);
}
