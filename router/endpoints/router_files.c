/* router_files: see router_files.h. */
#include "router/endpoints/router_files.h"

#include <inttypes.h>

#include "base/format.h"
#include "base/hash.h"
#include "base/input/input.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "proto/json.h"
#include "router/admission/router_stored.h"
#include "router/batches/upload.h"
#include "router/core/router_counts.h"
#include "router/core/router_recent.h"
#include "router/core/router_replies.h"
#include "router/dialects/dialects.h"
#include "router/endpoints/router_batches.h"
#include "router/openai/openai_values.h"

enum {
    CALLS_MAX = 256,
    TENANT_CALLS_MAX = 64,
    CREATE_BYTES_MAX = 120000, /* the largest metadata, with every character escaped */
    METADATA_BYTES_MAX = 60000,
    METADATA_PAIRS_MAX = 16,
    METADATA_KEY_CHARACTERS_MAX = 64,
    METADATA_VALUE_BYTES_MAX = 2048,
    BATCHES_PAGE = 20,
    BATCHES_PAGE_MAX = 100
};

struct call {
    struct list node;
    uint64_t number;
    const struct dialect *dialect;
    struct access access;
    char tenant[STORE_TENANT_BYTES]; /* the caller's folder; a survey changes the job's, on the store's thread */
    struct store_job job;
    bool is_over;   /* answered, or its client went: it waits for its job */
    bool is_of_all; /* a survey of all tenants */
    /* An upload: */
    struct upload *upload;
    struct buf file; /* what is to be written next */
    uint64_t keep_s; /* not 0: the body has ended */
    /* A download: */
    bool has_begun;
    uint64_t full_us; /* since when its client does not read; 0: it does */
};

static struct call *find(const struct router *router, uint64_t number)
{
    LIST_FOR_EACH (node, &router->file_calls) {
        struct call *call = LIST_ENTRY(node, struct call, node);
        if (call->number == number && !call->is_over) {
            return call;
        }
    }
    return NULL;
}

static void call_free(struct call *call)
{
    if (call->upload != NULL) {
        upload_free(call->upload);
        mem_free(call->upload);
    }
    buf_free(&call->file);
    store_job_free(&call->job);
    list_remove(&call->node);
    mem_free(call);
}

/* An upload that was not answered with its file leaves none. */
static void clear_up(struct router *router, struct call *call, bool keeps_file)
{
    if (call->job.is_out) {
        return;
    }
    if (call->upload != NULL && !keeps_file && call->job.op != STORE_DISCARD) {
        batches_ask_store(router, &call->job, STORE_DISCARD);
    } else {
        call_free(call);
    }
}

static void end(struct router *router, struct call *call, unsigned http_status)
{
    call->is_over = true;
    router_count(router, http_status);
    if (call->job.op != STORE_SURVEY) {
        counts_call(router, "", http_status);
        recent_late_call(router, call->number, &call->access, http_status);
        access_tell_answer(&call->access, http_status);
    }
    clear_up(router, call, http_status == 200);
}

static void refuse(struct router *router, struct call *call, const struct openai_error *error)
{
    if (call->has_begun) {
        actions_open(router->actions, ROUTER_ABORT, call->number);
    } else {
        replies_write_error(router, call->number, call->dialect, call->access.id, error);
    }
    end(router, call, error->http_status);
}

/* ---- calls begin */

static bool has_room(const struct router *router, const char *tenant, struct openai_error *error)
{
    size_t all = 0, of_tenant = 0;
    if (router->config.batches_bytes_max == 0) {
        return openai_fail(error, 404, "batches_disabled", NULL,
                           "This router keeps no files or batches: it runs with --batches-mib 0.");
    }
    LIST_FOR_EACH (node, &router->file_calls) {
        all++;
        of_tenant += strcmp(LIST_ENTRY(node, struct call, node)->tenant, tenant) == 0;
    }
    return (all < CALLS_MAX && of_tenant < TENANT_CALLS_MAX) ||
           openai_unavailable(error, 1, "Too many requests for files and batches are open.");
}

/* Each fills in the call's job, or says why not. */
typedef bool call_reader(struct router *router, const struct router_event *event, const struct api_call *api,
                         struct call *call, struct openai_error *error);

static void begin(struct router *router, const struct router_event *event, const struct api_call *api,
                  call_reader *read)
{
    struct openai_error error;
    struct call *call = mem_new(struct call);
    *call = (struct call){.number = event->target, .dialect = api->dialect};
    list_init(&call->node);
    buf_init(&call->file, SIZE_MAX / 4);
    store_job_init(&call->job);
    batches_tenant_folder(api->caller.tenant, call->job.tenant);
    memcpy(call->tenant, call->job.tenant, sizeof(call->tenant));
    call->job.maker = maker_of(&api->caller);
    if (!has_room(router, call->job.tenant, &error) || !read(router, event, api, call, &error)) {
        call_free(call);
        replies_refuse(router, event, api, &error);
        return;
    }
    access_begin(&call->access, event->http, api->caller.key);
    list_push_back(&router->file_calls, &call->node);
    batches_ask_store(router, &call->job, call->job.op);
    call->job.wall_s = event->wall_s;
}

static bool is_method(const struct router_event *event, const char *method)
{
    return bytes_equal(event->http->method, bytes_of_text(method));
}

static void make_id(const struct router *router, const struct router_event *event, const char *prefix,
                    struct call *call)
{
    const uint64_t random = hash_xx64(&event->target, sizeof(event->target), router->config.incarnation);
    object_make_id(call->job.id, prefix, event->http->head_wall_us, router->config.name, random);
}

static bool read_id(struct bytes text, const char *prefix, char out[OBJECT_ID_BYTES], struct openai_error *error)
{
    (void)format_into(out, OBJECT_ID_BYTES, "%.*s", (int)MIN_OF(text.length, OBJECT_ID_BYTES - 1U),
                      text.length > 0 ? (const char *)text.data : "");
    return object_is_id(text, prefix) ||
           openai_fail(error, 404, "not_found", NULL, "No such %s: %s.", prefix[0] == 'f' ? "file" : "batch", out);
}

static bool read_page(const struct api_call *api, const char *prefix, uint64_t otherwise, uint64_t most,
                      struct store_job *job, struct openai_error *error)
{
    job->op = STORE_LIST;
    (void)format_into(job->id, sizeof(job->id), "%s", prefix);
    if (!api_parameter(api->query, "after", job->other, sizeof(job->other)) ||
        (job->other[0] != '\0' && !object_is_id(bytes_of_text(job->other), prefix))) {
        return openai_fail(error, 400, "invalid_value", "after", "Invalid 'after': expected an ID from this list.");
    }
    return api_number(api->query, "limit", otherwise, &job->bytes, error) &&
           ((job->bytes >= 1 && job->bytes <= most) ||
            openai_fail(error, 400, "invalid_value", "limit", "Invalid 'limit': expected 1 to %" PRIu64 ".", most));
}

static bool read_files(struct router *router, const struct router_event *event, const struct api_call *api,
                       struct call *call, struct openai_error *error)
{
    char order[8], purpose[32];
    (void)router;
    if (is_method(event, "POST")) { /* it had no body, so no files_upload_head */
        return openai_missing(error, "file");
    }
    if (!api_parameter(api->query, "order", order, sizeof(order)) ||
        (order[0] != '\0' && strcmp(order, "asc") != 0 && strcmp(order, "desc") != 0)) {
        return openai_fail(error, 400, "invalid_value", "order", "Invalid 'order': expected \"asc\" or \"desc\".");
    }
    call->job.is_ascending = strcmp(order, "asc") == 0;
    if (!api_parameter(api->query, "purpose", purpose, sizeof(purpose))) {
        call->job.filter = STORE_NONE;
    } else if (purpose[0] != '\0') {
        call->job.filter = strcmp(purpose, "batch") == 0          ? STORE_INPUTS
                           : strcmp(purpose, "batch_output") == 0 ? STORE_OUTPUTS
                                                                  : STORE_NONE;
    }
    return read_page(api, OBJECT_FILE, TENANT_OBJECTS_MAX, TENANT_OBJECTS_MAX, &call->job, error);
}

/* Whether the path is "ID/action"; *id is without that. */
static bool ends_in(struct bytes *id, const char *action)
{
    const size_t length = strlen(action);
    const bool does = id->length > length && memcmp(id->data + id->length - length, action, length) == 0;
    id->length -= does ? length : 0;
    return does;
}

static bool refuse_method(struct openai_error *error, const char *wanted)
{
    return openai_fail(error, 405, "method_not_supported", NULL, "This method is not allowed here; use %s.", wanted);
}

static bool read_file(struct router *router, const struct router_event *event, const struct api_call *api,
                      struct call *call, struct openai_error *error)
{
    struct bytes id = api->rest;
    const bool is_content = ends_in(&id, "/content");
    (void)router;
    if (is_content && !is_method(event, "GET")) {
        return refuse_method(error, "GET");
    }
    call->job.op = is_content ? STORE_READ : is_method(event, "DELETE") ? STORE_DELETE : STORE_GET;
    return read_id(id, OBJECT_FILE, call->job.id, error);
}

static bool read_batch(struct router *router, const struct router_event *event, const struct api_call *api,
                       struct call *call, struct openai_error *error)
{
    struct bytes id = api->rest;
    const bool cancels = ends_in(&id, "/cancel");
    (void)router;
    if (cancels != is_method(event, "POST")) {
        return refuse_method(error, cancels ? "POST" : "GET");
    }
    call->job.op = cancels ? STORE_CANCEL : STORE_GET;
    return read_id(id, OBJECT_BATCH, call->job.id, error);
}

static bool read_response(struct router *router, const struct router_event *event, const struct api_call *api,
                          struct call *call, struct openai_error *error)
{
    char stream[8];
    (void)router;
    if (bytes_contains(api->rest, "/")) {
        return openai_fail(error, 404, "unknown_url", NULL,
                           "Unknown request URL: a stored response can only be retrieved or deleted.");
    }
    if (api_parameter(api->query, "stream", stream, sizeof(stream)) && strcmp(stream, "true") == 0) {
        return openai_unsupported(error, "stream", "is not supported for a stored response");
    }
    call->job.op = is_method(event, "DELETE") ? STORE_DELETE_RESPONSE : STORE_GET_RESPONSE;
    call->job.keep_s = api->caller.tenant->store_responses_s;
    (void)bytes_to_text(call->job.id, sizeof(call->job.id), api->rest);
    return call->job.keep_s > 0 || openai_not_stored(error, NULL, "an earlier response");
}

/* ---- new batches */

static bool read_text(const struct json *root, const char *name, struct bytes *out, struct openai_error *error)
{
    const struct json *value = json_get(root, name);
    *out = json_string(value);
    return json_kind(value) == JSON_STRING ||
           (value == NULL ? openai_missing(error, name)
                          : openai_wrong_type(error, name, "a string", openai_kind_name(value)));
}

static bool check_choices(const struct json *root, struct openai_error *error)
{
    static const char *const endpoints[] = {"/v1/chat/completions", "/v1/completions", "/v1/embeddings",
                                            "/v1/responses",        "/v1/rerank",      "/v1/score"};
    bool is_known = false;
    for (size_t i = 0; i < COUNT_OF(endpoints); i++) {
        is_known = is_known || json_is_string(json_get(root, "endpoint"), endpoints[i]);
    }
    if (!is_known) {
        return openai_fail(error, 400, "invalid_value", "endpoint",
                           "Invalid 'endpoint': expected %s, %s, %s, %s, %s or %s.", endpoints[0], endpoints[1],
                           endpoints[2], endpoints[3], endpoints[4], endpoints[5]);
    }
    return json_is_string(json_get(root, "completion_window"), "24h") ||
           openai_fail(error, 400, "invalid_value", "completion_window",
                       "Invalid 'completion_window': expected \"24h\".");
}

static bool read_metadata(const struct json *metadata, struct buf *out, struct openai_error *error)
{
    bool is_fine = json_kind(metadata) == JSON_OBJECT && json_count(metadata) <= METADATA_PAIRS_MAX;
    struct bytes key;
    const struct json *value;
    if (json_kind(metadata) == JSON_NULL) {
        return true;
    }
    for (void *at = NULL; is_fine && json_next(metadata, &at, &key, &value);) {
        size_t characters = 0;
        for (size_t i = 0; i < key.length; i++) {
            characters += (key.data[i] & 0xc0) != 0x80;
        }
        is_fine = characters <= METADATA_KEY_CHARACTERS_MAX && json_kind(value) == JSON_STRING &&
                  json_string(value).length <= METADATA_VALUE_BYTES_MAX;
    }
    json_write_value(out, metadata);
    return (is_fine && !out->overflow) ||
           openai_fail(error, 400, "invalid_value", "metadata",
                       "Invalid 'metadata': expected at most %d strings of %d bytes, with keys of %d characters.",
                       METADATA_PAIRS_MAX, METADATA_VALUE_BYTES_MAX, METADATA_KEY_CHARACTERS_MAX);
}

static bool read_batches(struct router *router, const struct router_event *event, const struct api_call *api,
                         struct call *call, struct openai_error *error)
{
    struct json *root = NULL;
    struct error why = {.text = "it is too long"};
    if (!is_method(event, "POST")) {
        return read_page(api, OBJECT_BATCH, BATCHES_PAGE, BATCHES_PAGE_MAX, &call->job, error);
    }
    if (event->http->body.length > CREATE_BYTES_MAX || input_json(event->http->body, &root, &why) != STATUS_OK) {
        return openai_fail(error, 400, "invalid_json", NULL, "The body is not valid JSON for a batch: %.300s.",
                           why.text);
    }
    char key[METER_KEY_ID_BYTES];
    struct buf metadata;
    struct proto_kept_batch batch = {.created_s = event->wall_s, .expires_s = event->wall_s + BATCH_WINDOW_S};
    const struct json *expiry = json_get(root, "output_expires_after");
    int64_t keep_s = INT64_MAX;
    buf_init(&metadata, METADATA_BYTES_MAX);
    const bool is_fine = read_text(root, "input_file_id", &batch.input_file, error) &&
                         read_text(root, "endpoint", &batch.endpoint, error) && check_choices(root, error) &&
                         read_metadata(json_get(root, "metadata"), &metadata, error) &&
                         (json_kind(expiry) == JSON_NULL ||
                          openai_read_integer(&keep_s, UPLOAD_KEEP_S_MIN, UPLOAD_KEEP_S_MAX,
                                              "output_expires_after.seconds", json_get(expiry, "seconds"), error)) &&
                         read_id(batch.input_file, OBJECT_FILE, call->job.other, error);
    if (is_fine) {
        make_id(router, event, OBJECT_BATCH, call);
        meter_key_id(api->caller.key, key);
        batch.id = bytes_of_text(call->job.id);
        batch.key = bytes_of_text(key);
        batch.maker = bytes_of_text(call->job.maker.id);
        batch.within = api->caller.tenant->within;
        batch.metadata = buf_bytes(&metadata);
        batch.keep_s = MIN_OF((uint64_t)keep_s, router->config.batches_keep_s);
        batch.removed_s = batch.expires_s + router->config.batches_keep_s;
        CHECK(proto_encode(&call->job.record, PROTO_KEPT_BATCH, &batch, &why) == STATUS_OK);
        call->job.op = STORE_CREATE;
    }
    buf_free(&metadata);
    json_free(root);
    return is_fine;
}

/* ---- uploads */

static bool read_upload(struct router *router, const struct router_event *event, const struct api_call *api,
                        struct call *call, struct openai_error *error)
{
    (void)api;
    call->upload = mem_new(struct upload);
    make_id(router, event, OBJECT_FILE, call);
    call->job.op = STORE_RESERVE;
    call->job.bytes = event->http->body_length;
    call->job.offset = router->config.batch_file_bytes_max;
    return upload_begin(call->upload, event->http->content_type, event->http->body_length,
                        router->config.batch_file_bytes_max, error);
}

/* Writes what came, or asks for more. */
static void continue_upload(struct router *router, struct call *call)
{
    struct store_job *job = &call->job;
    if (job->is_out) {
        return;
    }
    if (call->file.length == 0 && call->keep_s == 0) {
        actions_open(router->actions, ROUTER_TAKE_PIECE, call->number);
        return;
    }
    store_job_free(job);
    job->data = call->file;
    job->offset = call->upload->bytes - job->data.length;
    buf_init(&call->file, job->data.max);
    batches_ask_store(router, job, STORE_WRITE);
    if (call->keep_s != 0) {
        const struct proto_kept_file file = {.id = bytes_of_text(job->id),
                                             .name = bytes_of_text(call->upload->filename),
                                             .bytes = call->upload->bytes,
                                             .created_s = job->wall_s,
                                             .removed_s = job->wall_s + call->keep_s,
                                             .maker = bytes_of_text(job->maker.id)};
        CHECK(proto_encode(&job->record, PROTO_KEPT_FILE, &file, NULL) == STATUS_OK);
    }
}

static void take_piece(struct router *router, struct call *call, struct bytes piece, bool is_last)
{
    struct openai_error error;
    call->keep_s = is_last ? router->config.batches_keep_s : 0;
    if (upload_take(call->upload, piece, &call->file, &error) &&
        (!is_last || upload_end(call->upload, &call->keep_s, &error))) {
        continue_upload(router, call);
    } else {
        refuse(router, call, &error);
    }
}

/* ---- the web console */

static bool read_survey(struct router *router, const struct router_event *event, const struct api_call *api,
                        struct call *call, struct openai_error *error)
{
    char name[65];
    (void)event;
    call->job.op = STORE_SURVEY;
    call->job.bytes = BATCHES_PAGE_MAX;
    if (api->caller.key->scope != PROTO_SCOPE_VIEW) {
        return true;
    }
    const bool is_name = api_parameter(api->query, "tenant", name, sizeof(name));
    const struct proto_view_tenant *tenant = is_name ? map_get(&router->view.tenants, bytes_of_text(name)) : NULL;
    call->job.tenant[0] = '\0';
    call->job.maker = (struct maker){0};
    call->is_of_all = tenant == NULL;
    if (tenant != NULL) {
        batches_tenant_folder(tenant, call->job.tenant);
    }
    return tenant != NULL || (is_name && name[0] == '\0') ||
           openai_fail(error, 404, "not_found", "tenant", "There is no such tenant.");
}

/* Folders are named by a keyed hash, so the batches of all tenants come with the names of those folders. */
static void write_survey(const struct router *router, struct store_job *job, bool needs_names)
{
    struct json_writer json = json_writer_of(&job->data, JSON_COMPACT);
    struct map unnamed;
    map_init(&unnamed, BATCHES_PAGE_MAX + 1);
    json_begin_object(&json, NULL);
    json_begin_array(&json, "batches");
    LIST_FOR_EACH (node, &job->found) {
        struct store_found *found = LIST_ENTRY(node, struct store_found, node);
        struct proto_message record;
        struct arena arena;
        arena_init(&arena, PROTO_FRAME_BYTES_MAX);
        if (proto_decode(buf_bytes(&found->record), &arena, &record, NULL) == STATUS_OK &&
            record.opcode == PROTO_KEPT_BATCH && map_put(&unnamed, bytes_of_text(found->tenant), found) == STATUS_OK) {
            record.any.kept_batch.charges_count = record.any.kept_batch.receipts_count = 0;
            json_begin_object(&json, NULL);
            json_add_text(&json, "folder", found->tenant);
            json_add_bytes(&json, "model", record.any.kept_batch.model);
            proto_json(json_add_raw(&json, "record"), "kept_batch", &record.any.kept_batch);
            json_end(&json);
        }
        arena_free(&arena);
    }
    json_end(&json);
    for (size_t i = 0; needs_names && i < router->view.now.tenants_count && unnamed.count > 0; i++) {
        batches_tenant_folder(&router->view.now.tenants[i], job->tenant);
        if (map_remove(&unnamed, bytes_of_text(job->tenant)) != NULL) {
            json_add_bytes(&json, job->tenant, router->view.now.tenants[i].name);
        }
    }
    json_end(&json);
    map_free(&unnamed);
}

/* ---- events */

void files_survey(struct router *router, const struct router_event *event, const struct api_call *call)
{
    begin(router, event, call, read_survey);
}

void files_upload_head(struct router *router, const struct router_event *event, const struct api_call *call)
{
    begin(router, event, call, read_upload);
}

void files_files(struct router *router, const struct router_event *event, const struct api_call *call)
{
    struct call *upload = find(router, event->target);
    if (upload != NULL) {
        take_piece(router, upload, event->http->body, true);
    } else {
        begin(router, event, call, read_files);
    }
}

void files_file(struct router *router, const struct router_event *event, const struct api_call *call)
{
    begin(router, event, call, read_file);
}

void files_batches(struct router *router, const struct router_event *event, const struct api_call *call)
{
    begin(router, event, call, read_batches);
}

void files_batch(struct router *router, const struct router_event *event, const struct api_call *call)
{
    begin(router, event, call, read_batch);
}

void files_response(struct router *router, const struct router_event *event, const struct api_call *call)
{
    begin(router, event, call, read_response);
}

void files_piece(struct router *router, const struct router_event *event)
{
    struct call *call = find(router, event->target);
    if (call != NULL) {
        take_piece(router, call, event->frame, false);
    }
}

static void continue_download(struct router *router, struct call *call)
{
    if (!call->job.is_out && call->full_us == 0) {
        batches_ask_store(router, &call->job, STORE_READ);
    }
}

void files_client(struct router *router, const struct router_event *event)
{
    struct call *call = find(router, event->target);
    if (call != NULL && event->kind == ROUTER_CLIENT_GONE) {
        end(router, call, 499);
    } else if (call != NULL && call->has_begun) {
        call->full_us = event->kind == ROUTER_CLIENT_FULL ? router->now_us : 0;
        continue_download(router, call);
    }
}

static void send_data(struct router *router, const struct call *call, enum router_action_kind kind, const char *type)
{
    struct router_action *action = actions_open(router->actions, kind, call->number);
    action->http_status = 200;
    action->content_type = type;
    buf_append_bytes(&router->actions->payload, buf_bytes(&call->job.data));
    actions_close(router->actions);
}

static void send_piece(struct router *router, struct call *call)
{
    static const char type[] = "application/octet-stream";
    struct store_job *job = &call->job;
    job->offset += job->data.length;
    if (!call->has_begun && job->offset >= job->bytes) {
        send_data(router, call, ROUTER_ANSWER, type);
        end(router, call, 200);
        return;
    }
    if (!call->has_begun) {
        actions_open(router->actions, ROUTER_STREAM_BEGIN, call->number)->content_type = type;
        call->has_begun = true;
    }
    send_data(router, call, ROUTER_STREAM_DATA, NULL);
    buf_clear(&job->data);
    if (job->offset < job->bytes) {
        continue_download(router, call);
    } else {
        actions_open(router->actions, ROUTER_STREAM_END, call->number);
        end(router, call, 200);
    }
}

static void explain(struct router *router, const struct store_job *job, struct openai_error *error)
{
    const bool is_lookup = job->op >= STORE_GET && job->op != STORE_LIST;
    if (job->status == STATUS_NOT_FOUND && is_lookup) {
        const bool is_ours = object_is_from(job->op == STORE_CREATE ? job->other : job->id, router->config.name);
        openai_fail(error, 404, "not_found", NULL, "%.100s%s", job->error.text,
                    is_ours
                        ? ""
                        : " Another router issued this ID: unless it was deleted, the routers need a shared --batches "
                          "folder, or the load balancer must send /v1/files and /v1/batches to one of them.");
    } else if (job->status == STATUS_FULL || job->status == STATUS_CONFLICT) {
        openai_fail(error, 400, job->status == STATUS_FULL ? "storage_limit" : "invalid_value", NULL, "%s",
                    job->error.text);
    } else {
        batches_store_failed(router, job);
        openai_unavailable(error, ROUTER_RETRY_AFTER_S, "%s",
                           job->status == STATUS_LIMIT
                               ? "The router's disk has no room for files and batches."
                               : "The router can't use its folder of files and batches; its log says why.");
    }
}

void files_stored(struct router *router, struct store_job *job)
{
    struct call *call = CONTAINER_OF(job, struct call, job);
    struct openai_error error;
    if (job->op == STORE_CREATE || job->op == STORE_CANCEL) {
        batches_poll_soon(router);
    }
    if (call->is_over) {
        clear_up(router, call, false);
    } else if (job->status != STATUS_OK) {
        (job->op >= STORE_GET_RESPONSE ? stored_explain : explain)(router, job, &error);
        refuse(router, call, &error);
    } else if (job->op == STORE_READ) {
        send_piece(router, call);
    } else if (call->upload != NULL && job->record.length == 0) {
        continue_upload(router, call);
    } else {
        if (job->op == STORE_SURVEY) {
            write_survey(router, job, call->is_of_all);
        }
        send_data(router, call, ROUTER_ANSWER, "application/json");
        end(router, call, 200);
    }
}

void files_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->file_calls) {
        struct call *call = LIST_ENTRY(node, struct call, node);
        if (!call->is_over && call->full_us != 0 && router->now_us - call->full_us >= router->config.parked_us) {
            actions_open(router->actions, ROUTER_ABORT, call->number);
            end(router, call, 499);
        }
    }
}

void files_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->file_calls) {
        call_free(LIST_ENTRY(node, struct call, node));
    }
}
