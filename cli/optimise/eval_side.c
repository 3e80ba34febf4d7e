/* eval_side: gets a golden set's answers from a model. A local one goes through the router's own request code
 * (cli/run/run_batch), so a case means the same here as it does to a cluster. */
#include <poll.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/client/http.h"
#include "cli/common/layout.h"
#include "cli/local/pull.h"
#include "cli/optimise/eval.h"
#include "cli/run/run_batch.h"
#include "worker/engine/threads/pool.h"

enum {
    LOCAL_AT_ONCE = 32,
    BODY_BYTES_MAX = 16 << 20,
    SILENCE_MS = 600000,
    PAUSE_FIRST_MS = 250,
    PAUSE_LAST_MS = 32000
};

static const char PHASE[] = "answering case";

/* ---- local ---- */

static enum status open_local(struct eval_side *side, const struct eval_options *options,
                              const struct eval_side_options *own, struct error *error)
{
    const enum status status = pull_model("eval", own->name, &side->path, error);
    side->run = (struct run_options){.model_path = side->path,
                                     .jsonl = true,
                                     .threads = options->threads,
                                     .kv_type = own->kv_type,
                                     .attention = own->attention,
                                     .device = own->device,
                                     .adapter = own->adapter};
    CHECK(layout_parse(own->layout, &side->run.ranks, &side->run.stages));
    return status == STATUS_OK ? run_model_open(&side->run, &side->model, error) : status;
}

static enum status submit(struct run_batch *batch, const struct golden_case *item, uint64_t handle,
                          struct run_batch_line **out, struct error *error)
{
    struct buf line;
    struct json *root = NULL;
    buf_init(&line, JSON_LENGTH_MAX);
    struct json_writer json = json_writer_of(&line, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "custom_id", "");
    const char *path =
        golden_request(item, batch->model->desc->id, batch->model->template != NULL, json_add_raw(&json, "body"));
    json_add_text(&json, "url", path);
    json_end(&json);
    enum status status = json_parse(buf_bytes(&line), &root, error);
    if (status == STATUS_OK) {
        status = run_batch_take(batch, root, handle, out, error);
    }
    json_free(root);
    buf_free(&line);
    return status;
}

/* A case's handle is its position in `lines`, from 1. */
static enum status step(struct engine *engine, struct run_batch_line **lines, struct error *error)
{
    struct engine_step out;
    const enum status status = engine_step(engine, clock_mono_us, &out, error);
    for (size_t i = 0; status == STATUS_OK && i < out.events_count; i++) {
        const struct batch_event *event = &out.events[i];
        struct run_batch_line *line = lines[event->handle - 1];
        if (line == NULL || run_batch_line_done(line)) {
            continue; /* a stop string has ended it */
        }
        if (event->kind != BATCH_TOKEN) {
            const char *reason = event->finish == BATCH_FINISH_STOP     ? "stop"
                                 : event->finish == BATCH_FINISH_LENGTH ? "length"
                                                                        : NULL;
            run_batch_line_finish(line, reason, event->cached_tokens, event->completion_tokens);
        } else if (run_batch_line_token(line, event, NULL)) {
            engine_cancel(engine, event->handle);
        }
    }
    return status;
}

static enum status answer_local(struct eval_side *side, const struct golden_set *set, const struct progress *progress,
                                struct json **responses, struct error *error)
{
    struct run_batch batch = {.options = &side->run, .model = &side->model};
    struct run_batch_line **lines = mem_new_array(struct run_batch_line *, set->count);
    enum status status = run_model_start(&side->run, &side->model, error);
    for (size_t sent = 0, done = 0; status == STATUS_OK && done < set->count;) {
        progress_tell(progress, PHASE, done, set->count);
        if (sent < set->count && sent - done < LOCAL_AT_ONCE) {
            status = submit(&batch, &set->cases[sent], sent + 1, &lines[sent], error);
            sent++;
        } else if (run_batch_line_done(lines[done])) {
            status = json_parse(buf_bytes(&lines[done]->body), &responses[done], error);
            run_batch_line_free(lines[done]);
            lines[done++] = NULL;
        } else {
            status = step(side->model.engine, lines, error);
        }
    }
    for (size_t i = 0; i < set->count; i++) {
        if (lines[i] != NULL) {
            run_batch_line_free(lines[i]);
        }
    }
    mem_free((void *)lines);
    run_batch_free(&batch);
    run_model_close(&side->model); /* so that only one side is in memory at a time */
    return status;
}

/* ---- served ---- */

static bool collect(void *context, struct bytes data)
{
    struct buf *body = context;
    buf_append_bytes(body, data);
    return !body->overflow;
}

static const char *error_message(const struct json *response)
{
    const char *message = json_text(json_get(json_get(response, "error"), "message"));
    return message != NULL ? message : "no explanation";
}

/* *response is NULL if the body is not JSON. A server that is busy is asked again, for about a minute. */
static enum status exchange(const struct eval_side *side, const char *path, struct bytes body, unsigned *code,
                            struct json **response, struct error *error)
{
    struct buf url, received;
    buf_init(&url, BODY_BYTES_MAX);
    buf_init(&received, BODY_BYTES_MAX);
    buf_printf(&url, "%s%s", side->url, path + strlen("/v1"));
    const struct http_trust trust = {.ca = side->ca};
    const struct http_request request = {.url = buf_text(&url),
                                         .api_key = side->key,
                                         .trust = &trust,
                                         .body = body,
                                         .idle_ms = body.length > 0 ? SILENCE_MS : 10000,
                                         .context = &received,
                                         .received = collect};
    enum status status = http_exchange(&request, code, error);
    for (int pause_ms = PAUSE_FIRST_MS;
         status == STATUS_OK && (*code == 429 || *code == 503) && pause_ms <= PAUSE_LAST_MS; pause_ms *= 2) {
        (void)poll(NULL, 0, pause_ms);
        buf_clear(&received);
        status = http_exchange(&request, code, error);
    }
    json_free(*response);
    *response = NULL;
    if (status == STATUS_OK && json_parse(buf_bytes(&received), response, NULL) != STATUS_OK) {
        status = error_set(error, STATUS_INVALID, "%s returned %u and no JSON; an API's base URL usually ends in /v1",
                           request.url, *code);
    } else if (status == STATUS_OK && *code != 200 && *code != 400 && *code != 422) {
        status = error_set(error, STATUS_INVALID, "%s returned %u: %.300s%s", request.url, *code,
                           error_message(*response), *code == 401 ? " (give an API key with --key)" : "");
    }
    buf_free(&url);
    buf_free(&received);
    return status;
}

static char *default_key(const char *url, const char *given_dir)
{
    struct home_client client = {0};
    char *dir = home_folder(given_dir), *key = mem_strdup(home_key_for(dir, url, &client));
    mem_free(dir);
    return key;
}

static enum status open_served(struct eval_side *side, const struct eval_options *options,
                               const struct eval_side_options *own, struct error *error)
{
    size_t length = strlen(own->url);
    while (length > 0 && own->url[length - 1] == '/') {
        length--;
    }
    side->url = mem_strndup(own->url, length);
    side->key = own->key != NULL ? mem_strdup(own->key) : default_key(side->url, options->dir);
    side->ca = options->ca;
    side->concurrency = (unsigned)options->concurrency;
    struct json *response = NULL;
    unsigned code = 0;
    enum status status = exchange(side, "/v1/models", (struct bytes){0}, &code, &response, error);
    /* Some servers answer with their only model whatever is asked for, which would compare it with itself. */
    const struct json *models = json_get(response, "data");
    struct buf names;
    bool is_served = false;
    buf_init(&names, ERROR_TEXT_MAX);
    for (size_t i = 0; i < json_count(models); i++) {
        const struct json *id = json_get(json_at(models, i), "id");
        is_served |= json_is_string(id, side->name);
        buf_append_text(&names, i > 0 ? ", " : "");
        buf_append_bytes(&names, json_string(id));
    }
    if (status == STATUS_OK && !is_served) {
        status = error_set(error, STATUS_NOT_FOUND, "%s is not a file, and %s does not serve it; it serves: %s",
                           side->name, side->url, names.length > 0 ? buf_text(&names) : "nothing");
    }
    buf_free(&names);
    json_free(response);
    return status;
}

struct asking {
    const struct eval_side *side;
    const struct golden_set *set;
    const struct progress *progress;
    struct json **responses;
    _Atomic size_t next, done;
    atomic_bool has_failed;
    struct error error; /* the first */
};

/* A server refuses a chat if the model has no template. A "prompt" is then sent again, as a text to continue. */
static enum status ask(const struct eval_side *side, const struct golden_case *item, struct json **response,
                       struct error *error)
{
    struct buf body;
    unsigned code = 0;
    buf_init(&body, JSON_LENGTH_MAX);
    const char *path = golden_request(item, side->name, true, &body);
    enum status status = exchange(side, path, buf_bytes(&body), &code, response, error);
    if (status == STATUS_OK && code != 200 && strstr(error_message(*response), "chat template") != NULL) {
        buf_clear(&body);
        path = golden_request(item, side->name, false, &body);
        status = exchange(side, path, buf_bytes(&body), &code, response, error);
    }
    buf_free(&body);
    return status;
}

static void ask_cases(void *context, unsigned thread)
{
    struct asking *asking = context;
    for (size_t i; !asking->has_failed && (i = asking->next++) < asking->set->count; asking->done++) {
        struct error error = {0};
        if (thread == 0) {
            progress_tell(asking->progress, PHASE, asking->done, asking->set->count);
        }
        if (ask(asking->side, &asking->set->cases[i], &asking->responses[i], &error) != STATUS_OK &&
            !atomic_exchange(&asking->has_failed, true)) {
            error_prefix(&error, "the case on line %zu", asking->set->cases[i].line);
            asking->error = error;
        }
    }
}

static enum status answer_served(const struct eval_side *side, const struct golden_set *set,
                                 const struct progress *progress, struct json **responses, struct error *error)
{
    struct asking asking = {.side = side, .set = set, .progress = progress, .responses = responses};
    struct pool *pool = NULL;
    const enum status status = pool_open((unsigned)MIN_OF((size_t)side->concurrency, set->count), 0, &pool, error);
    if (status != STATUS_OK) {
        return status;
    }
    pool_run(pool, ask_cases, &asking);
    pool_close(pool);
    *error = asking.error;
    return asking.error.status;
}

/* ---- either ---- */

enum status eval_side_open(struct eval_side *side, const struct eval_options *options, size_t which,
                           struct error *error)
{
    const struct eval_side_options *own = &options->sides[which];
    *side = (struct eval_side){.name = own->name};
    return own->url != NULL ? open_served(side, options, own, error) : open_local(side, options, own, error);
}

void eval_side_close(struct eval_side *side)
{
    run_model_close(&side->model);
    mem_free(side->path);
    mem_free(side->url);
    mem_free(side->key);
}

enum status eval_side_answer(struct eval_side *side, const struct golden_set *set, const struct progress *progress,
                             struct json **responses, struct error *error)
{
    return side->url != NULL ? answer_served(side, set, progress, responses, error)
                             : answer_local(side, set, progress, responses, error);
}
