/* words: threads for what would hold up the loop: opening a model's tokenizer and template; reading, rendering and
 * encoding long requests, formatting their responses, and freeing them;
 * and, when there is nothing of these, chats whose next turn may come. A model whose
 * files the cluster has a list of is opened by a thread of its own, since they may have to come from far away.
 *
 * Short requests are dealt with on the spot, unless a grammar is to be compiled. Jobs wait in the order of
 * router/request/text_jobs, results in a list, both under one lock; their number is bounded by what the core admits. What the
 * threads share of a text_model is immutable or locked. */
#include <malloc.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/json/memo.h"
#include "base/mem.h"
#include "base/os/cgroup.h"
#include "model/passed.h"
#include "proto/files.h"
#include "router/core/footprint.h"
#include "router/core/whole.h"
#include "router/openai/openai_golden.h"
#include "router/openai/openai_prompts.h"
#include "router/openai/openai_rerank.h"
#include "router/openai/openai_tokens.h"
#include "router/request/next_turn.h"
#include "router/request/text_jobs.h"
#include "router/shell/shell.h"
#include "router/shell/word_files.h"

enum { THREADS_MIN = 2, THREADS_MAX = 8 }; /* one per core */

enum { TRIMMED_TREE_BYTES = 32 << 20 }; /* or else each thread's heap would keep the pages of its largest tree */
enum { UNJUDGED_TREE_BYTES = 4 << 20 }; /* more than any short body needs */

struct job {
    struct text_job order;
    struct router_action action; /* LOAD_TEXT, PARSE, ENCODE, FORMAT, NEXT_TURN or DROP; its payload is gone */
    struct words *words;
    char *path, *source, *chat_template; /* LOAD_TEXT, and so is the next one */
    struct buf files;                    /* their list; empty: there is none */
    bool may_pass;                       /* LOAD_TEXT: if its files say so */
    struct buf used;                     /* ids of all models' lists */
    struct buf body;                     /* PARSE */
    /* What the core hears of it: all but DROP. */
    struct router_event event;
    struct error error;
    struct golden_set golden;
    struct router_parsed parsed;
    struct router_encoded encoded;
};

struct words {
    struct shell *shell;
    struct loop_wake wake;
    pthread_t threads[THREADS_MAX];
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct text_jobs jobs;
    struct memo *memo;
    struct list done;
    struct swarm *swarm; /* gets files from nodes */
    sem_t opening;       /* only a few models are read at once, since that takes tens of MiB each */
    bool stop;
    size_t apart;        /* loads that have a thread of their own */
    atomic_bool closing; /* they shall end */
};

/* ---- the work: any thread */

static bool is_closing(void *context)
{
    return atomic_load(&((struct words *)context)->closing);
}

/* What is at `path`, or a copy that matches the job's list. *opens: mem_free. */
static enum status find_files(struct job *job, const char *path, char **opens)
{
    if (job->files.length == 0) {
        *opens = mem_strdup(path);
        return STATUS_OK;
    }
    char *folder = file_join(job->words->shell->options.state, "models");
    const struct word_files wanted = {.path = path,
                                      .source = job->source,
                                      .files = buf_bytes(&job->files),
                                      .folder = folder,
                                      .used = buf_text(&job->used),
                                      .swarm = job->words->swarm,
                                      .context = job->words,
                                      .cancelled = is_closing};
    const enum status status = word_files_find(&wanted, opens, &job->error);
    mem_free(folder);
    return status;
}

static void load_text(struct job *job)
{
    char *opens = NULL;
    job->event.kind = ROUTER_TEXT_LOADED;
    if (find_files(job, job->path, &opens) == STATUS_OK) {
        while (sem_wait(&job->words->opening) != 0) { /* a signal */
        }
        job->event.words = passed_body_model(model_passed_task(opens, job->may_pass ? "auto" : ""));
        if (job->event.words == NULL && !is_closing(job->words) &&
            text_model_open_with(&job->words->shell->texts, opens, bytes_of_text(job->chat_template), &job->event.words,
                                 &job->error) != STATUS_OK) {
            job->event.words = NULL;
        }
        (void)malloc_trim(0);
        sem_post(&job->words->opening);
    }
    mem_free(opens);
}

/* The set is listed as the only file of its folder. */
static void load_golden(struct job *job)
{
    const char *slash = strrchr(job->path, '/');
    char *folder = slash != NULL ? mem_strndup(job->path, (size_t)(slash - job->path) + 1) : mem_strdup("."),
         *opens = NULL;
    job->event.kind = ROUTER_GOLDEN_LOADED;
    job->event.golden = &job->golden;
    if (find_files(job, folder, &opens) == STATUS_OK) {
        char *path = file_join(opens, slash != NULL ? slash + 1 : job->path);
        struct buf file;
        buf_init(&file, GOLDEN_BYTES_MAX);
        if (file_read(path, GOLDEN_BYTES_MAX, &file, &job->error) != STATUS_OK ||
            openai_golden_read(buf_bytes(&file), &job->golden, &job->error) != STATUS_OK) {
            job->golden = (struct golden_set){0};
        }
        buf_free(&file);
        mem_free(path);
    }
    mem_free(opens);
    mem_free(folder);
}

static void load(struct job *job)
{
    job->event.why = job->error.text;
    (job->action.kind == ROUTER_LOAD_GOLDEN ? load_golden : load_text)(job);
}

static bool count_values(struct job *job)
{
    const struct dialect_head *head = job->action.head;
    if (job->action.endpoint->takes_form) {
        return true;
    }
    const size_t length =
        head != NULL && head->json_bytes > 0 ? MIN_OF(head->json_bytes, job->body.length) : job->body.length;
    struct census census = {0};
    census_add(&census, bytes_of(job->body.data, length));
    job->parsed.tree_bytes = census_tree_bytes(&census);
    return census_check(&census, &job->error) == STATUS_OK ||
           openai_fail(&job->parsed.error, 400, "request_too_large", NULL,
                       "The request is too large: %.200s. Send less at once.", job->error.text);
}

/* A body with many values comes here twice: in between, the core finds room for them. */
static void parse(struct job *job)
{
    struct router_parsed *out = &job->parsed;
    struct openai_request *request = job->action.parsed;
    const bool is_judged = job->event.kind == ROUTER_COUNTED;
    job->event.parsed = out;
    out->ok = is_judged || count_values(job);
    if (out->ok && !is_judged && out->tree_bytes > UNJUDGED_TREE_BYTES) {
        job->event.kind = ROUTER_COUNTED;
        return;
    }
    job->event.kind = ROUTER_PARSED;
    out->ok = out->ok && !text_job_is_gone(&job->order) &&
              dialect_read_call(job->action.endpoint, job->action.head, request, buf_bytes(&job->body), &out->error);
    buf_free(&job->body);
}

static bool encode_prompts(const struct job *job, struct router_encoded *out)
{
    const struct router_action *action = &job->action;
    size_t marked[PINS_MARKS_MAX] = {0};
    for (size_t i = 0; i < out->prompts_count; i++) {
        ids_init(&out->prompts[i], TEXT_MODEL_IDS_MAX);
        if (text_job_is_gone(&job->order) || !text_model_encode_marked(action->text, action->request, i, action->wall_s,
                                                                       &out->prompts[i], marked, &out->error)) {
            return false;
        }
    }
    if (action->request->rerank.is_paired) {
        return openai_rerank_pair(action->text, action->request, out->prompts, &out->error);
    }
    if (action->request->wish != OPENAI_WISH_ANSWER) {
        buf_init(&out->tokens, OPENAI_TOKENS_BYTES_MAX);
        return openai_tokens_write(action->request, action->text, &out->prompts[0], &out->tokens, &out->error);
    }
    openai_pins_find(action->text, action->request, action->wall_s, &out->prompts[0], marked, &out->pins);
    out->echo_bytes = footprint_echo_bytes(action->text, action->request, out->prompts);
    text_model_predict(action->text, action->request, &out->prediction);
    return bound_make(action->text, action->request, &out->prompts[0], &out->bound, &out->error);
}

static bool write_bodies(const struct job *job, struct router_encoded *out)
{
    const struct openai_request *request = job->action.request;
    out->bodies = mem_new_array(struct passed_body, out->prompts_count);
    for (size_t i = 0; i < out->prompts_count; i++) {
        if (text_job_is_gone(&job->order) ||
            !passed_body_write(request, i, &out->bodies[i], &out->prompts[i], &out->error)) {
            return false;
        }
    }
    buf_init(&out->tokens, OPENAI_TOKENS_BYTES_MAX);
    return !request->only_count ||
           openai_tokens_write(request, job->action.text, out->prompts, &out->tokens, &out->error);
}

static void encode(struct job *job)
{
    struct router_encoded *out = &job->encoded;
    job->event.kind = ROUTER_ENCODED;
    job->event.encoded = out;
    out->prompts_count = openai_request_prompts(job->action.request);
    out->prompts = mem_new_array(struct ids, out->prompts_count);
    out->ok = (job->action.text->task != PASSED_NONE ? write_bodies : encode_prompts)(job, out);
}

static void work(struct job *job)
{
    switch (job->action.kind) {
    case ROUTER_LOAD_TEXT:
        load(job);
        return;
    case ROUTER_PARSE:
        parse(job);
        return;
    case ROUTER_ENCODE:
        encode(job);
        return;
    case ROUTER_FORMAT:
        job->event.kind = ROUTER_FORMATTED;
        if (!text_job_is_gone(&job->order)) {
            whole_write(job->action.finished);
        }
        return;
    case ROUTER_NEXT_TURN:
        job->event.kind = ROUTER_NEXT_TURN_OVER;
        next_turn_encode(job->action.next_turn);
        return;
    case ROUTER_DROP:
        router_remains_free(job->action.remains);
        if (job->action.body_bytes > TRIMMED_TREE_BYTES) {
            (void)malloc_trim(0);
        }
        return;
    default:
        UNREACHABLE();
    }
}

static bool is_long_turn(const struct router_action *action)
{
    return (action->kind == ROUTER_PARSE || action->kind == ROUTER_ENCODE || action->kind == ROUTER_NEXT_TURN) &&
           action->body_bytes >= MEMO_TEXT_BYTES_MIN && action->body_bytes <= TEXT_REUSE_LENGTH_MAX;
}

static uint64_t salt_of(const struct job *job)
{
    switch (job->action.kind) {
    case ROUTER_PARSE:
        if (job->action.head != NULL && job->action.head->has_stored) { /* the client's own body is parsed already */
            return openai_salt_of(json_string(json_get(job->action.parsed->root, "cache_salt")));
        }
        return openai_salt_of_body(buf_bytes(&job->body));
    case ROUTER_ENCODE:
        return job->action.request->cache_salt;
    default:
        return job->action.next_turn->request.cache_salt;
    }
}

static void *run(void *context)
{
    struct words *words = context;
    pthread_mutex_lock(&words->lock);
    while (!words->stop) {
        struct text_job *order = text_jobs_take(&words->jobs);
        if (order == NULL) {
            pthread_cond_wait(&words->changed, &words->lock);
            continue;
        }
        pthread_mutex_unlock(&words->lock);
        struct job *job = CONTAINER_OF(order, struct job, order);
        if (is_long_turn(&job->action)) {
            memo_begin(words->memo, job->action.tenant ^ salt_of(job), clock_mono_us() / 1000000);
        }
        work(job);
        memo_end();
        pthread_mutex_lock(&words->lock);
        text_jobs_done(order);
        list_push_back(&words->done, &order->node);
        loop_wake_send(&words->wake);
    }
    pthread_mutex_unlock(&words->lock);
    return NULL;
}

static void *load_apart(void *context)
{
    struct job *job = context;
    struct words *words = job->words;
    load(job);
    pthread_mutex_lock(&words->lock);
    list_push_back(&words->done, &job->order.node);
    words->apart--;
    loop_wake_send(&words->wake);
    pthread_cond_broadcast(&words->changed);
    pthread_mutex_unlock(&words->lock);
    return NULL;
}

/* ---- the loop's thread */

static void free_job(struct job *job)
{
    golden_free(&job->golden);
    buf_free(&job->files);
    buf_free(&job->used);
    mem_free(job->source);
    mem_free(job->path);
    mem_free(job->chat_template);
    mem_free(job);
}

static void give_back(struct words *words, struct job *job)
{
    job->event.target = job->action.target;
    if (job->action.kind != ROUTER_DROP) {
        shell_step(words->shell, &job->event);
    }
}

static void enqueue(struct words *words, struct job *job);

static void woken(struct loop_wake *wake)
{
    struct words *words = wake->context;
    for (;;) {
        pthread_mutex_lock(&words->lock);
        struct list *node = list_first(&words->done);
        if (node != NULL) {
            list_remove(node);
        }
        pthread_mutex_unlock(&words->lock);
        if (node == NULL) {
            return;
        }
        struct job *job = LIST_ENTRY(node, struct job, order.node);
        give_back(words, job);
        if (job->event.kind == ROUTER_COUNTED) {
            enqueue(words, job);
        } else {
            free_job(job);
        }
    }
}

struct words *words_open(struct shell *shell)
{
    struct words *words = mem_new(struct words);
    words->shell = shell;
    words->memo = memo_new(((size_t)shell->options.turns_mib << 20) / 3);
    const long cores = (long)cgroup_cores("", (uint64_t)sysconf(_SC_NPROCESSORS_ONLN));
    text_jobs_init(&words->jobs, (size_t)MIN_OF(MAX_OF(cores, THREADS_MIN), THREADS_MAX));
    list_init(&words->done);
    CHECK(sem_init(&words->opening, 0, (unsigned)words->jobs.threads) == 0);
    words->swarm = swarm_new(false);
    loop_wake_init(&shell->loop, &words->wake, words, woken);
    CHECK(pthread_mutex_init(&words->lock, NULL) == 0 && pthread_cond_init(&words->changed, NULL) == 0);
    for (size_t i = 0; i < words->jobs.threads; i++) {
        CHECK(pthread_create(&words->threads[i], NULL, run, words) == 0);
    }
    return words;
}

/* What the core will not hear of. */
static void forget_jobs(struct list *jobs)
{
    LIST_FOR_EACH (node, jobs) {
        struct job *job = LIST_ENTRY(node, struct job, order.node);
        list_remove(node);
        text_model_drop(job->event.words);
        router_encoded_free(&job->encoded);
        buf_free(&job->body);
        free_job(job);
    }
}

void words_close(struct words *words)
{
    atomic_store(&words->closing, true);
    pthread_mutex_lock(&words->lock);
    words->stop = true;
    pthread_cond_broadcast(&words->changed);
    while (words->apart > 0) {
        pthread_cond_wait(&words->changed, &words->lock);
    }
    pthread_mutex_unlock(&words->lock);
    for (size_t i = 0; i < words->jobs.threads; i++) {
        CHECK(pthread_join(words->threads[i], NULL) == 0);
    }
    LIST_FOR_EACH (node, &words->jobs.waiting) {
        struct job *job = LIST_ENTRY(node, struct job, order.node);
        if (job->action.kind == ROUTER_DROP) {
            router_remains_free(job->action.remains);
        }
    }
    forget_jobs(&words->jobs.waiting);
    forget_jobs(&words->done);
    pthread_cond_destroy(&words->changed);
    pthread_mutex_destroy(&words->lock);
    loop_wake_close(&words->wake);
    swarm_free(words->swarm);
    memo_free(words->memo);
    loop_release(&words->shell->loop, words, mem_free);
}

void words_tick(struct words *words)
{
    metric_set(metrics_gauge(words->shell->metrics, "shoal_turns_parsed_bytes",
                             "estimated memory of parsed and rendered messages, at most a third of --turns-mib", NULL,
                             NULL),
               (double)memo_counts(words->memo).bytes);
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    while (swarm_ask(words->swarm, loop_now_us(&words->shell->loop), &frame)) {
        links_ask_leader(words->shell, buf_bytes(&frame));
    }
    buf_free(&frame);
}

void words_told(struct words *words, const struct proto_giver *giver)
{
    swarm_told(words->swarm, giver);
}

void words_part(struct words *words, const struct proto_file_part *part)
{
    swarm_part(words->swarm, part, loop_now_us(&words->shell->loop));
    words_tick(words); /* the next ones */
}

static void enqueue(struct words *words, struct job *job)
{
    const struct router_action *action = &job->action;
    job->order.tenant = action->tenant;
    job->order.gone = action->gone;
    pthread_mutex_lock(&words->lock);
    if (action->kind == ROUTER_NEXT_TURN) {
        text_jobs_add_idle(&words->jobs, &job->order);
    } else {
        text_jobs_add(&words->jobs, &job->order, action->came_us, action->body_bytes);
    }
    pthread_cond_signal(&words->changed);
    pthread_mutex_unlock(&words->lock);
}

/* What the view says of the list with that id, and whose else there are. */
static void note_files(struct job *job, const char *files_id)
{
    const struct proto_view *view = router_view(job->words->shell->router);
    for (size_t i = 0; i < view->models_count + view->formers_count; i++) {
        const struct proto_view_model *model =
            i < view->models_count ? &view->models[i] : &view->formers[i - view->models_count];
        char id[PROTO_FILES_ID_BYTES];
        proto_files_id(model->files, id);
        buf_append_text(&job->used, id);
        if (job->files.length == 0 && model->files.length > 0 && strcmp(id, files_id) == 0 &&
            bytes_equal(model->path, bytes_of_text(job->path))) {
            buf_append_bytes(&job->files, model->files);
            const bool has_source = model->source.length > 0;
            job->source =
                has_source ? mem_strndup((const char *)model->source.data, model->source.length) : mem_strdup("");
        }
    }
    for (size_t i = 0; i < view->rollouts_count; i++) {
        char id[PROTO_FILES_ID_BYTES];
        proto_files_id(view->rollouts[i].golden_files, id);
        buf_append_text(&job->used, id);
    }
}

static struct job *new_load(struct words *words, enum router_action_kind kind, uint64_t number, const char *path,
                            const char *files_id)
{
    struct job *job = mem_new(struct job);
    job->action = (struct router_action){.kind = kind, .target = number, .came_us = loop_now_us(&words->shell->loop)};
    job->words = words;
    job->path = mem_strdup(path);
    buf_init(&job->files, PROTO_FRAME_BYTES_MAX);
    buf_init(&job->used, PROTO_FRAME_BYTES_MAX);
    note_files(job, files_id);
    return job;
}

static void load_in_thread(struct words *words, struct job *job)
{
    pthread_t thread;
    pthread_mutex_lock(&words->lock);
    words->apart++;
    pthread_mutex_unlock(&words->lock);
    CHECK(pthread_create(&thread, NULL, load_apart, job) == 0 && pthread_detach(thread) == 0);
}

void words_load(struct words *words, uint64_t model, struct bytes payload)
{
    const char *path = (const char *)payload.data, *files_id = strchr(path, 0) + 1;
    struct job *job = new_load(words, ROUTER_LOAD_TEXT, model, path, files_id);
    const char *chat_template = strchr(files_id, 0) + 1;
    job->chat_template = mem_strdup(chat_template);
    job->may_pass = strchr(chat_template, 0)[1] != 0;
    (job->files.length == 0 ? enqueue : load_in_thread)(words, job);
}

void words_load_golden(struct words *words, uint64_t number, const char *path, const char *files)
{
    struct job *job = new_load(words, ROUTER_LOAD_GOLDEN, number, path, "");
    buf_append_text(&job->files, files);
    job->source = mem_strdup("");
    load_in_thread(words, job);
}

void words_ask(struct words *words, const struct router_action *action, struct bytes payload)
{
    struct job job = {.action = *action};
    if (action->kind == ROUTER_PARSE && payload.length > 0) {
        buf_init(&job.body, payload.length);
        buf_append_bytes(&job.body, payload);
    } else if (action->kind == ROUTER_PARSE) {
        job.body = http_give_body(words->shell->http, action->target);
    }
    const bool is_short = action->body_bytes <= ROUTER_SHORT_BODY_BYTES;
    if (is_short &&
        (action->kind == ROUTER_PARSE || (action->kind == ROUTER_ENCODE && !bound_is_wanted(action->request)))) {
        work(&job);
        give_back(words, &job);
    } else {
        enqueue(words, mem_dup(&job, sizeof(job)));
    }
}
