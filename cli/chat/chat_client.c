/* chat_client: see chat_client.h. */
#include "cli/chat/chat_client.h"

#include <math.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "cli/client/api_access.h"
#include "cli/client/http.h"
#include "cli/common/wrap.h"
#include "proto/image.h"
#include "router/openai/image_file.h"
#include "text/chat/repetition.h"

enum {
    CHAT_BYTES_MAX = 4 << 20,
    BODY_BYTES_MAX = CHAT_BYTES_MAX + IMAGES_BYTES_MAX / 3 * 4,
    CHAT_LINE_MAX = 1 << 20,
    URL_MAX = 320 + CHAT_EVENT_ID_MAX,
    NAMES_BYTES = 1000,
    COME_BACK_US = 15000000, /* a router is started again within seconds */
    COME_BACK_PAUSE_MS = 50
};

void chat_init(struct chat *chat, const struct chat_options *options)
{
    *chat = (struct chat){.options = options};
    buf_init(&chat->messages, CHAT_BYTES_MAX);
    buf_init(&chat->images, BODY_BYTES_MAX - CHAT_BYTES_MAX);
    buf_init(&chat->answer.text, CHAT_BYTES_MAX);
    sse_init(&chat->events, CHAT_LINE_MAX);
    buf_init(&chat->problem, CHAT_LINE_MAX);
    if (options->system != NULL)
        chat_set_system(chat, bytes_of_text(options->system));
}

void chat_free(struct chat *chat)
{
    buf_free(&chat->messages);
    buf_free(&chat->images);
    buf_free(&chat->answer.text);
    sse_free(&chat->events);
    buf_free(&chat->problem);
    mem_free(chat->own_certificate);
    mem_free(chat->model);
    mem_free(chat->system);
}

/* ---- Which router and model ------------------------------------------------------------------------------------ */

/* Whoever gave `shoal up` a private certificate needn't name it again to talk to that cluster. One that is gone, or that
 * this user may not read, is none: a public authority may vouch for it. */
static void trust_own_certificate(struct chat *chat, const char *dir)
{
    struct home_up *up = mem_new(struct home_up);
    struct error ignored = {0};
    if (home_up_read(dir, up, &ignored) == STATUS_OK && access(up->tls_cert, R_OK) == 0)
        chat->own_certificate = mem_strdup(up->tls_cert);
    mem_free(up);
}

static enum status find_router(struct chat *chat, struct error *error)
{
    const struct chat_options *options = chat->options;
    struct home_client *client = &chat->client;
    enum status status = STATUS_OK;
    if (options->url == NULL || options->key == NULL) {
        char *dir = home_folder(options->dir);
        struct error missing = {0};
        status = options->url != NULL ? home_client_read(dir, client, error)
                                      : api_access_find("chat", dir, options->key == NULL, client, error);
        if (status == STATUS_NOT_FOUND && home_check_exists(dir, &missing) != STATUS_OK)
            status = error_set(error, STATUS_UNREACHABLE, "%s; or give --url and --key", missing.text);
        else if (status == STATUS_NOT_FOUND && options->url != NULL && home_is_joined(dir))
            status = error_set(error, status,
                               "give --key too, or save the cluster's address with `shoal context set --url`");
        else if (status == STATUS_OK && options->url == NULL && home_check_runs(dir, &missing) == STATUS_UNREACHABLE)
            status = error_set(error, STATUS_UNREACHABLE, "%s", missing.text);
        if (status == STATUS_OK && options->url == NULL)
            trust_own_certificate(chat, dir);
        if (options->url != NULL && !home_client_is_at(dir, client, options->url))
            client->api_key[0] = '\0'; /* our cluster's is none of theirs */
        mem_free(dir);
    }
    if (options->url != NULL)
        snprintf(client->url, sizeof(client->url), "%s", options->url);
    if (options->key != NULL)
        snprintf(client->api_key, sizeof(client->api_key), "%s", options->key);
    client->url[bytes_trim_end(bytes_of_text(client->url), "/").length] = '\0';
    return status;
}

static void name_models(const struct chat_models *models, struct buf *names)
{
    for (size_t i = 0; i < models->count; i++)
        buf_printf(names, "%s%s", i > 0 ? ", " : "", models->list[i].name);
}

/* The only one of another router, or the one that has our cluster's name. */
static enum status choose_model(struct chat *chat, struct error *error)
{
    struct chat_models *models = mem_new(struct chat_models);
    enum status status = chat_list_models(chat, models, error);
    const struct chat_model *chosen = models->count == 1 ? &models->list[0] : NULL;
    for (size_t i = 0; i < models->count; i++) {
        if (strcmp(models->list[i].name, chat->client.model) == 0)
            chosen = &models->list[i];
    }
    struct buf names;
    buf_init(&names, NAMES_BYTES);
    name_models(models, &names);
    if (status == STATUS_OK && models->count == 0)
        status = error_set(error, STATUS_NOT_FOUND, "%s serves no model yet", chat->client.url);
    else if (status == STATUS_OK && chosen == NULL)
        status = error_set(error, STATUS_INVALID, "%s serves %zu models; choose one with -m: %s", chat->client.url,
                           models->count, buf_text(&names));
    buf_free(&names);
    if (chosen != NULL)
        chat_set_model(chat, chosen);
    chat_models_free(models);
    mem_free(models);
    return status;
}

enum status chat_connect(struct chat *chat, struct error *error)
{
    const struct chat_options *options = chat->options;
    const enum status status = find_router(chat, error);
    if (status != STATUS_OK)
        return status;
    if (options->model == NULL &&
        (options->url != NULL || (chat->client.is_temporary && chat->client.model[0] == '\0')))
        return choose_model(chat, error);
    chat->model = mem_strdup(options->model != NULL ? options->model : chat->client.model);
    return STATUS_OK;
}

/* ---- Models ---------------------------------------------------------------------------------------------------- */

/* The error that a body of the API tells of, or what its status means here. */
static enum status refuse(const struct chat *chat, unsigned code, struct bytes body, struct error *error)
{
    struct json *root = NULL;
    struct error ignored;
    struct bytes text = {0};
    if (json_parse(body, &root, &ignored) == STATUS_OK)
        text = json_string(json_get(json_get(root, "error"), "message"));
    const enum status status = code == 401 ? STATUS_DENIED : STATUS_UNSUPPORTED;
    const bool is_elsewhere = code == 404 && strstr(chat->client.url, "/v1") == NULL;
    if (text.length > 0 && !is_elsewhere)
        (void)error_set(error, status, "the router returned %u: %.*s", code, (int)text.length, (const char *)text.data);
    else
        (void)error_set(error, status, "%s returned %u; an API base URL ends in /v1", chat->client.url, code);
    json_free(root);
    return status;
}

static void take_models(const struct json *list, struct chat_models *out)
{
    for (size_t i = 0; i < json_count(list) && out->count < CHAT_MODELS_MAX; i++) {
        const struct json *model = json_at(list, i);
        const char *name = json_text(json_get(model, "id"));
        if (name != NULL)
            out->list[out->count++] = (struct chat_model){
                .name = mem_strdup(name), .context_tokens = json_integer(json_get(model, "max_model_len"), 0)};
    }
}

enum status chat_list_models(const struct chat *chat, struct chat_models *out, struct error *error)
{
    char url[URL_MAX];
    unsigned code = 0;
    struct buf body;
    struct json *root = NULL;
    *out = (struct chat_models){0};
    if (chat->answer_here != NULL) {
        out->list[out->count++] =
            (struct chat_model){.name = mem_strdup(chat->model), .context_tokens = chat->context_tokens};
        return STATUS_OK;
    }
    const struct http_trust trust = {.ca = chat->options->ca != NULL ? chat->options->ca : chat->own_certificate};
    snprintf(url, sizeof(url), "%s/models", chat->client.url);
    enum status status = http_get(url, chat->client.api_key, &trust, &code, &body, error);
    if (status == STATUS_OK && code != 200)
        status = refuse(chat, code, buf_bytes(&body), error);
    else if (status == STATUS_OK)
        status = json_parse(buf_bytes(&body), &root, error);
    if (status == STATUS_OK)
        take_models(json_get(root, "data"), out);
    json_free(root);
    buf_free(&body);
    return status;
}

void chat_models_free(struct chat_models *models)
{
    for (size_t i = 0; i < models->count; i++)
        mem_free(models->list[i].name);
    models->count = 0;
}

void chat_set_model(struct chat *chat, const struct chat_model *model)
{
    mem_free(chat->model);
    chat->model = mem_strdup(model->name);
    chat->context_tokens = model->context_tokens;
}

/* After a 404: what is served instead; where that can't be asked or has the model, the router's own words. */
static enum status refuse_model(const struct chat *chat, struct bytes body, struct error *error)
{
    struct chat_models *models = mem_new(struct chat_models);
    struct nearest nearest = nearest_begin(chat->model, strlen(chat->model));
    bool is_known = chat_list_models(chat, models, error) != STATUS_OK || models->count == 0;
    for (size_t i = 0; i < models->count; i++) {
        is_known = is_known || strcmp(models->list[i].name, chat->model) == 0;
        nearest_offer(&nearest, models->list[i].name);
    }
    struct buf names;
    buf_init(&names, NAMES_BYTES);
    name_models(models, &names);
    if (is_known)
        (void)refuse(chat, 404, body, error);
    else if (nearest.word != NULL)
        (void)error_set(error, STATUS_NOT_FOUND, "model %.200s is not served; did you mean %s?", chat->model,
                        nearest.word);
    else
        (void)error_set(error, STATUS_NOT_FOUND, "model %.200s is not served; available: %s", chat->model,
                        buf_text(&names));
    buf_free(&names);
    chat_models_free(models);
    mem_free(models);
    return error->status;
}

/* ---- The conversation ------------------------------------------------------------------------------------------ */

void chat_set_system(struct chat *chat, struct bytes text)
{
    mem_free(chat->system);
    chat->system = text.length > 0 ? mem_strndup((const char *)text.data, text.length) : NULL;
}

void chat_reset(struct chat *chat)
{
    buf_clear(&chat->messages);
    buf_clear(&chat->images);
}

static void write_message(struct buf *out, const char *role, struct bytes content)
{
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "role", role);
    json_add_bytes(&json, "content", content);
    json_end(&json);
}

static void add_message(struct buf *messages, const char *role, struct bytes content)
{
    buf_append_text(messages, messages->length > 0 ? ", " : "");
    write_message(messages, role, content);
}

enum status chat_attach(struct chat *chat, const char *path, struct error *error)
{
    struct buf file;
    struct image_file image = {0};
    struct error why = {0};
    buf_init(&file, BODY_BYTES_MAX);
    enum status status = file_read(path, BODY_BYTES_MAX, &file, error);
    if (status == STATUS_OK && image_file_read(buf_bytes(&file), &image, &why) != STATUS_OK)
        status = error_set(error, STATUS_INVALID, "%s: %s", path, why.text);
    if (status == STATUS_OK) {
        buf_append_text(&chat->images, chat->images.length > 0 ? ", " : "");
        struct json_writer json = json_writer_of(&chat->images, JSON_SPACED);
        json_begin_object(&json, NULL);
        json_add_text(&json, "type", "image_url");
        json_begin_object(&json, "image_url");
        buf_printf(json_add_raw(&json, "url"), "\"data:image/%s;base64,", image.type);
        crypto_base64(&chat->images, buf_bytes(&file));
        buf_append_u8(&chat->images, '"');
        json_end(&json);
        json_end(&json);
        chat->messages.max = BODY_BYTES_MAX;
    }
    buf_free(&file);
    return chat->images.overflow
               ? error_set(error, STATUS_LIMIT, "the images have more than %d MiB together", IMAGES_BYTES_MAX >> 20)
               : status;
}

static void add_question(struct chat *chat, struct bytes question)
{
    if (chat->images.length == 0) {
        add_message(&chat->messages, "user", question);
        return;
    }
    buf_append_text(&chat->messages, chat->messages.length > 0 ? ", " : "");
    struct json_writer json = json_writer_of(&chat->messages, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "role", "user");
    json_begin_array(&json, "content");
    buf_append_bytes(json_add_raw(&json, NULL), buf_bytes(&chat->images));
    json_begin_object(&json, NULL);
    json_add_text(&json, "type", "text");
    json_add_bytes(&json, "text", question);
    json_end(&json);
    json_end(&json);
    json_end(&json);
}

/* The demo model's likeliest tokens soon go round in circles. This keeps it going, where larger models would only suffer:
 * what a long answer needs often becomes ever less likely. */
static double frequency_penalty(const struct chat *chat)
{
    static const char small[] = "smollm2-135m";
    if (!isnan(chat->options->frequency_penalty))
        return chat->options->frequency_penalty;
    return chat->is_for_people && strncasecmp(chat->model, small, sizeof(small) - 1) == 0 ? 0.3 : 0;
}

static void write_body(const struct chat *chat, struct buf *body)
{
    const struct chat_options *options = chat->options;
    struct json_writer json = json_writer_of(body, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "model", chat->model);
    json_add_bool(&json, "stream", true);
    json_add_number(&json, "temperature", options->temperature);
    if (frequency_penalty(chat) != 0)
        json_add_number(&json, "frequency_penalty", frequency_penalty(chat));
    if (options->max_tokens > 0)
        json_add_integer(&json, "max_tokens", options->max_tokens);
    if (options->seed >= 0)
        json_add_integer(&json, "seed", options->seed);
    if (chat->is_for_people)
        buf_append_text(json_add_raw(&json, "stream_options"), "{\"include_usage\": true}");
    json_begin_array(&json, "messages");
    if (chat->system != NULL)
        write_message(json_add_raw(&json, NULL), "system", bytes_of_text(chat->system));
    buf_append_bytes(json_add_raw(&json, NULL), buf_bytes(&chat->messages)); /* the question, at least */
    json_end(&json);
    json_end(&json);
}

void chat_write_text(const struct chat *chat, struct buf *out)
{
    struct buf text;
    struct json *root = NULL;
    struct error ignored;
    buf_init(&text, chat->messages.max + 2);
    buf_append_u8(&text, '[');
    buf_append_bytes(&text, buf_bytes(&chat->messages));
    buf_append_u8(&text, ']');
    if (chat->system != NULL)
        buf_printf(out, "System: %s\n\n", chat->system);
    if (json_parse(buf_bytes(&text), &root, &ignored) == STATUS_OK)
        for (size_t i = 0; i < json_count(root); i++) {
            const struct json *message = json_at(root, i);
            buf_append_text(out, json_is_string(json_get(message, "role"), "user") ? "> " : "");
            const struct json *content = json_get(message, "content");
            for (size_t j = 1; j < json_count(content); j++)
                buf_append_text(out, "[image] ");
            if (json_count(content) > 0)
                content = json_get(json_at(content, json_count(content) - 1), "text");
            wrap_clean(json_string(content), out);
            buf_append_text(out, "\n\n");
        }
    json_free(root);
    buf_free(&text);
}

/* ---- One question ---------------------------------------------------------------------------------------------- */

void chat_take_text(struct chat *chat, struct bytes text, bool is_thought)
{
    struct chat_answer *answer = &chat->answer;
    if (text.length == 0)
        return;
    answer->last_us = clock_mono_us();
    answer->first_us = answer->pieces++ == 0 ? answer->last_us : answer->first_us;
    chat->show(chat->owner, text, is_thought);
    if (is_thought)
        return;
    buf_append_bytes(&answer->text, text);
    const size_t keep = repetition_keep(buf_bytes(&answer->text));
    if (keep < answer->text.length) {
        answer->text.length = keep;
        answer->end = CHAT_END_REPEATING;
    }
}

static void take_event(struct chat *chat, struct bytes data)
{
    struct json *root = NULL;
    struct error error;
    if (bytes_equal(data, BYTES_LITERAL("[DONE]"))) {
        chat->is_done = true;
        return;
    }
    if (json_parse(data, &root, &error) != STATUS_OK)
        return;
    const struct json *choice = json_at(json_get(root, "choices"), 0), *delta = json_get(choice, "delta");
    const struct json *usage = json_get(root, "usage");
    chat_take_text(chat, json_string(json_get(delta, "reasoning_content")), true);
    chat_take_text(chat, json_string(json_get(delta, "content")), false);
    if (json_is_string(json_get(choice, "finish_reason"), "length"))
        chat->answer.end = CHAT_END_CUT;
    chat->answer.tokens = json_integer(json_get(usage, "completion_tokens"), chat->answer.tokens);
    chat->answer.context_tokens = json_integer(json_get(usage, "total_tokens"), chat->answer.context_tokens);
    const struct bytes problem = json_string(json_get(json_get(root, "error"), "message"));
    if (problem.length > 0) {
        buf_clear(&chat->problem);
        buf_append_bytes(&chat->problem, problem);
        chat->is_broken = true;
    }
    json_free(root);
}

static bool on_received(void *context, struct bytes data)
{
    struct chat *chat = context;
    struct bytes value;
    if (!chat->is_broken)
        buf_append_bytes(&chat->problem, data);
    while (data.length > 0 && chat->answer.end != CHAT_END_REPEATING) {
        const enum sse_field field = sse_next(&chat->events, &data, &value);
        if (field == SSE_ID && value.length < sizeof(chat->event_id))
            snprintf(chat->event_id, sizeof(chat->event_id), "%.*s", (int)value.length, (const char *)value.data);
        if (field == SSE_DATA) { /* it follows its id */
            take_event(chat, value);
            memcpy(chat->last_event_id, chat->event_id, sizeof(chat->event_id));
        }
    }
    return !*chat->is_interrupted && chat->answer.end != CHAT_END_REPEATING && !chat->events.overflow;
}

/* Ctrl-C ends an answer; to be stopped by Ctrl-Z for a while doesn't. */
static bool goes_on(void *context)
{
    const struct chat *chat = context;
    return !*chat->is_interrupted;
}

static bool names_full_context(struct bytes body)
{
    struct json *root = NULL;
    struct error ignored;
    const bool is_full = json_parse(body, &root, &ignored) == STATUS_OK &&
                         json_is_string(json_get(json_get(root, "error"), "code"), "context_length_exceeded");
    json_free(root);
    return is_full;
}

/* The question; without a body, for the rest of its answer. */
static enum status post(struct chat *chat, struct bytes body, unsigned *code, struct error *error)
{
    char url[URL_MAX];
    const struct http_trust trust = {.ca = chat->options->ca != NULL ? chat->options->ca : chat->own_certificate};
    const bool asks = body.length > 0;
    if (asks)
        snprintf(url, sizeof(url), "%s/chat/completions", chat->client.url);
    else
        snprintf(url, sizeof(url), "%s/streams/%.*s", chat->client.url, (int)strcspn(chat->last_event_id, "/"),
                 chat->last_event_id);
    const struct http_request request = {.url = url,
                                         .api_key = chat->client.api_key,
                                         .trust = &trust,
                                         .body = body,
                                         .wants_event_ids = true,
                                         .last_event_id = asks ? NULL : chat->last_event_id,
                                         .context = chat,
                                         .received = on_received,
                                         .goes_on = goes_on};
    return http_exchange(&request, code, error);
}

/* It broke in the middle, and the router says where that was. */
static bool may_come_back(const struct chat *chat)
{
    return chat->last_event_id[0] != '\0' && !chat->is_done && !chat->is_broken && !*chat->is_interrupted &&
           chat->answer.end != CHAT_END_REPEATING;
}

/* Until the router is there again, which has the rest. */
static enum status come_back(struct chat *chat, enum status status, struct error *error)
{
    const uint64_t until_us = clock_mono_us() + COME_BACK_US;
    for (bool tries = true; tries && may_come_back(chat) && clock_mono_us() < until_us;) {
        struct error again;
        unsigned code = 0;
        sse_free(&chat->events);
        (void)poll(NULL, 0, COME_BACK_PAUSE_MS);
        const enum status came = post(chat, (struct bytes){0}, &code, &again);
        tries = came == STATUS_UNREACHABLE || code == 0 || code == 200 || code == 503;
        if (code == 200 && came == STATUS_OK) {
            status = STATUS_OK;
        } else if (came == STATUS_CANCELLED) {
            status = came;
            *error = again;
        }
    }
    return status;
}

static enum status exchange(struct chat *chat, struct bytes body, struct error *error)
{
    unsigned code = 0;
    enum status status = post(chat, body, &code, error);
    if (code == 200)
        status = come_back(chat, status, error);
    if (status == STATUS_CANCELLED && chat->answer.end == CHAT_END_REPEATING)
        return STATUS_OK;
    if (status == STATUS_CANCELLED && *chat->is_interrupted) {
        chat->answer.end = CHAT_END_INTERRUPTED;
        return STATUS_OK;
    }
    if (status != STATUS_OK)
        return status;
    if (code != 200) {
        if (code == 404)
            return refuse_model(chat, buf_bytes(&chat->problem), error);
        chat->is_full = names_full_context(buf_bytes(&chat->problem));
        return refuse(chat, code, buf_bytes(&chat->problem), error);
    }
    if (chat->is_broken)
        return error_set(error, STATUS_CLOSED, "the response is incomplete: %s", buf_text(&chat->problem));
    return chat->is_done ? STATUS_OK : error_set(error, STATUS_CLOSED, "the response ended early");
}

static void start_answer(struct chat *chat)
{
    const struct buf text = chat->answer.text;
    chat->answer = (struct chat_answer){.text = text};
    buf_clear(&chat->answer.text);
    sse_free(&chat->events);
    buf_clear(&chat->problem);
    chat->is_full = chat->is_done = chat->is_broken = false;
    chat->event_id[0] = chat->last_event_id[0] = '\0';
}

enum status chat_ask(struct chat *chat, struct bytes question, struct error *error)
{
    struct buf body;
    const size_t before = chat->messages.length;
    start_answer(chat);
    add_question(chat, question);
    buf_init(&body, chat->messages.max);
    write_body(chat, &body);
    enum status status = body.overflow || chat->messages.overflow
                             ? error_set(error, STATUS_LIMIT, "the conversation is too long: /reset starts over")
                         : chat->answer_here != NULL ? chat->answer_here(chat, buf_bytes(&body), error)
                                                     : exchange(chat, buf_bytes(&body), error);
    buf_free(&body);
    if (status == STATUS_OK && (chat->answer.text.length > 0 || chat->answer.end == CHAT_END_WHOLE))
        add_message(&chat->messages, "assistant", buf_bytes(&chat->answer.text));
    else
        chat->messages.length = before;
    if (chat->messages.length > before)
        buf_clear(&chat->images);
    chat->messages.overflow = false;
    return status;
}
