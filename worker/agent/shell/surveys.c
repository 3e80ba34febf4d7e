/* worker/agent/shell/surveys.c: answers survey_ask, with a thread for each survey (survey.h).
 *
 * A command repeats its question until it has the result. Commands that want the same model share a running survey, and one
 * that nobody asks for any more is cancelled. */
#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"
#include "worker/agent/shell/survey.h"

enum { UNASKED_US = 60000000, REMOVAL_US = 2000000, NICE = 5 };

struct shell_survey {
    struct survey survey; /* the thread's while it runs, and so is the next one */
    struct error error;
    pthread_t thread;
    atomic_bool cancelled, is_over;
    atomic_ullong done, bytes;
    bool runs, is_told;
    uint64_t ticket, asked_us; /* of the last question */
    uint64_t again_us;         /* it lacked room, and unused models are being removed until then; 0: no */
};

static bool is_cancelled(void *context)
{
    return atomic_load(&((struct shell_survey *)context)->cancelled);
}

static void say(void *context, const char *text)
{
    (void)context;
    LOG_W("agent", "model_files", "detail=%s", log_quoted(text));
}

static void moved(void *context, const char *file, uint64_t done, uint64_t total)
{
    struct shell_survey *one = context;
    (void)file;
    atomic_store(&one->done, done);
    atomic_store(&one->bytes, total);
}

static void *run(void *context)
{
    struct shell_survey *one = context;
    (void)setpriority(PRIO_PROCESS, 0, NICE); /* on Linux, of this thread alone */
    one->error.status = survey_run(&one->survey, &one->error);
    atomic_store(&one->is_over, true);
    return NULL;
}

static struct shell_survey *start(const struct shell *shell, const struct proto_survey_ask *ask)
{
    struct shell_survey *one = mem_new(struct shell_survey);
    one->survey = (struct survey){.use = (enum hub_use)ask->use,
                                  .models = shell->models,
                                  .spare_bytes = (uint64_t)shell->options.models_spare_mib << 20,
                                  .watch = {.context = one, .cancelled = is_cancelled, .say = say, .moved = moved}};
    (void)bytes_to_text(one->survey.model, sizeof(one->survey.model), ask->model);
    (void)bytes_to_text(one->survey.file, sizeof(one->survey.file), ask->file);
    (void)bytes_to_text(one->survey.pass, sizeof(one->survey.pass), ask->pass);
    one->runs = true;
    CHECK(pthread_create(&one->thread, NULL, run, one) == 0);
    return one;
}

static void forget(struct shell_survey **slot)
{
    if (*slot != NULL) {
        atomic_store(&(*slot)->cancelled, true);
        CHECK(!(*slot)->runs || pthread_join((*slot)->thread, NULL) == 0);
        survey_free(&(*slot)->survey);
        mem_free(*slot);
        *slot = NULL;
    }
}

static void finish(struct shell *shell, struct shell_survey *one)
{
    const struct survey *survey = &one->survey;
    CHECK(pthread_join(one->thread, NULL) == 0);
    one->runs = false;
    if (one->error.status != STATUS_OK) {
        LOG_I("agent", "model_not_listed", "model=%s detail=%s", log_quoted(survey->model),
              log_quoted(one->error.text));
        if (one->error.status == STATUS_FULL && shell_supply_make_room(shell)) {
            one->again_us = loop_now_us(&shell->loop) + REMOVAL_US;
        } else {
            survey_unlock(&one->survey);
        }
        return;
    }
    LOG_I("agent", "model_listed", "path=%s", log_quoted(buf_text(&survey->path)));
    if (survey->opens != NULL && survey->use != HUB_FOR_ADAPTER) { /* adapters are seeded once they are assigned */
        shell_supply_adopt(shell, buf_bytes(&survey->files), survey->opens);
        shell_give_tick(shell);
        shell_send_heartbeat(shell); /* the leader must know the seeder before the command adds the model */
    }
}

void shell_surveys_tick(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    for (size_t i = 0; i < COUNT_OF(shell->surveys); i++) {
        struct shell_survey *one = shell->surveys[i];
        if (one == NULL) {
            continue;
        }
        if (now_us - one->asked_us >= UNASKED_US) {
            atomic_store(&one->cancelled, true);
        }
        if (one->runs && atomic_load(&one->is_over)) {
            finish(shell, one);
        }
        if (!one->runs && (is_cancelled(one) || (one->again_us != 0 && now_us >= one->again_us))) {
            forget(&shell->surveys[i]); /* a further question starts it again */
        }
    }
}

void shell_surveys_end(struct shell *shell)
{
    for (size_t i = 0; i < COUNT_OF(shell->surveys); i++) {
        forget(&shell->surveys[i]);
    }
}

/* NULL: too many are running. */
static struct shell_survey *find_or_start(struct shell *shell, const struct proto_survey_ask *ask)
{
    struct shell_survey **vacant = NULL;
    for (size_t i = 0; i < COUNT_OF(shell->surveys); i++) {
        struct shell_survey *one = shell->surveys[i];
        if (one != NULL && (one->runs || one->ticket == ask->ticket) && one->survey.use == ask->use &&
            bytes_is(ask->model, one->survey.model) && bytes_is(ask->file, one->survey.file) &&
            bytes_is(ask->pass, one->survey.pass)) {
            return one;
        }
        vacant = one == NULL || (vacant == NULL && one->is_told) ? &shell->surveys[i] : vacant;
    }
    if (vacant == NULL) {
        return NULL;
    }
    forget(vacant);
    return *vacant = start(shell, ask);
}

enum status shell_surveys_answer(struct shell *shell, const struct proto_survey_ask *ask, struct buf *answer,
                                 struct error *error)
{
    struct shell_survey *one = find_or_start(shell, ask);
    if (one == NULL) {
        return error_set(error, STATUS_BUSY, "it is fetching %d other models; try again later", SHELL_SURVEYS_MAX);
    }
    struct proto_survey told = {.done = atomic_load(&one->done), .bytes = atomic_load(&one->bytes)};
    one->ticket = ask->ticket;
    one->asked_us = loop_now_us(&shell->loop);
    one->is_told = !one->runs && one->again_us == 0;
    if (one->is_told && one->error.status != STATUS_OK) {
        *error = one->error;
        return error->status;
    }
    if (one->is_told) {
        /* Files whose digests were known report no progress, so the last report may be far below the total. */
        told.done = told.bytes != HUB_SIZE_UNKNOWN ? told.bytes : told.done;
        told.path = buf_bytes(&one->survey.path);
        told.files = buf_bytes(&one->survey.files);
        told.warnings = buf_bytes(&one->survey.warnings);
        told.request_defaults = bytes_of_text(one->survey.advice);
    }
    return proto_encode(answer, PROTO_SURVEY, &told, error);
}
