/* router_recent: see router_recent.h. */
#include "router/core/router_recent.h"

#include "base/format.h"
#include "base/utc.h"
#include "base/utf8.h"
#include "router/core/router_waits.h"

enum { REASON_BYTES = 321, OPEN_RECORDS_MAX = 1000 };

static struct bytes text_of(const char *text)
{
    return text != NULL ? bytes_of(text, utf8_valid_prefix(bytes_of_text(text))) : (struct bytes){0};
}

/* ---- reasons */

static bool quotes_only_names(const struct openai_error *error)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:/@";
    const struct bytes code = text_of(error->code), start = BYTES_LITERAL("The model `");
    if (bytes_is(code, "model_not_found") || strcmp(error->param, "model") == 0) {
        const char *name = error->message + start.length;
        return bytes_starts_with(bytes_of_text(error->message), start) &&
               name + strspn(name, letters) == strrchr(name, '`');
    }
    /* A message with %.*s quotes bytes from outside, such as a server's refusal. */
    const bool is_own_length = bytes_is(code, "context_length_exceeded") && strstr(error->format, "%.*s") == NULL;
    return error->http_status == 429 || error->http_status == 503 || is_own_length || bytes_is(code, "unknown_url");
}

/* The message with "…" for what was filled in, but for the top-level field at fault: names below that may be the client's. */
static const char *reason_of(const struct openai_error *error, char out[REASON_BYTES])
{
    const int field = bytes_is(text_of(error->code), "unknown_parameter") ? 0 : (int)strcspn(error->param, ".");
    bool has_texts = false;
    int length = 0;
    for (const char *at = error->format; *at != '\0' && length < REASON_BYTES;) {
        const int fixed = (int)strcspn(at, "%");
        const bool is_field = at == error->format && field > 0 &&
                              strnlen(error->message, (size_t)fixed) == (size_t)fixed &&
                              strncmp(error->message + fixed, error->param, (size_t)field) == 0;
        const bool is_whole = at[fixed] == '\0' || (is_field && error->param[field] == '\0');
        length += format_into(out + length, (size_t)(REASON_BYTES - length), "%.*s%.*s%s", fixed, at,
                              is_field ? field : 0, error->param, is_whole ? "" : "…");
        at += fixed + (at[fixed] != '\0');
        at += strspn(at, "0123456789.*-lz");
        has_texts |=
            (*at == 's' || *at == 'c') && !(is_whole && at[1] == '\'' && error->message[fixed + field] == '\'');
        at += *at != '\0';
    }
    const bool is_safe = (!has_texts && length < REASON_BYTES) || quotes_only_names(error);
    return is_safe ? bytes_to_text(out, REASON_BYTES, bytes_of_text(error->message)) : out;
}

/* The client is not told the label, or that its key was revoked. */
static const char *why_invalid(const struct proto_view_key *key, uint64_t wall_s, char out[REASON_BYTES])
{
    char when[64], label[65];
    if (key == NULL) {
        return "Unknown API key: it is mistyped, or it ended too long ago for this router to know.";
    }
    const bool has_expired = key->expires_s != 0 && key->expires_s <= wall_s + 1; /* the leader's clock may be ahead */
    (void)format_into(out, REASON_BYTES, "The API key %s%s%s%s%s.", key->label.length > 0 ? "\"" : "",
                      bytes_to_text(label, sizeof(label), key->label), key->label.length > 0 ? "\" " : "",
                      !has_expired    ? "was revoked or replaced"
                      : key->replaced ? "was rotated, and this secret expired at "
                                      : "expired at ",
                      has_expired ? utc_text(key->expires_s, when) : "");
    return out;
}

/* ---- records */

static struct proto_request_record record_of(const struct router *router, const struct access *access,
                                             unsigned http_status)
{
    const bool is_path = access->path[0] == '/'; /* a whole URL may have a password */
    return (struct proto_request_record){.id = text_of(access->id),
                                         .router = text_of(router->config.name),
                                         .came_us = access->came_wall_us,
                                         .tenant = text_of(access->tenant),
                                         .key = text_of(access->key),
                                         .user = text_of(access->user),
                                         .alias = text_of(access->alias),
                                         .path = text_of(is_path ? access->path : NULL),
                                         .status = http_status,
                                         .total_us = router->now_us - MIN_OF(access->came_us, router->now_us)};
}

static void keep(struct router *router, struct proto_request_record record, const struct openai_error *error)
{
    char reason[REASON_BYTES];
    if (error != NULL) {
        record.code = text_of(error->code);
        record.reason = record.reason.length > 0 ? record.reason : text_of(reason_of(error, reason));
    }
    history_add(&router->history, &record);
    if (record.status != 0) {
        record.code =
            record.is_slow && (record.status < 400 || record.status == 499) ? BYTES_LITERAL("slow") : record.code;
        const struct proto_request_count one = {
            .model = record.model, .tenant = record.tenant, .status = record.status, .code = record.code, .count = 1};
        tally_add(&router->tally, one, TALLY_ROUTER_ROWS, router->now_us);
    }
}

static bool is_slow(const struct request *request, uint64_t now_us)
{
    const uint64_t until_us = request->access.first_us != 0 ? request->access.first_us : now_us;
    return request->target_us != 0 && until_us - request->arrived_us > request->target_us;
}

/* What is unusual about one that got no error. */
static const char *remark_on(const struct request *request, unsigned http_status, char out[REASON_BYTES])
{
    if (http_status == 499) {
        return request->is_full ? "The client stopped reading." : "The client disconnected.";
    }
    if (request->streams_count > 0 && request->streams[0]->money.is_lacking) {
        return "A budget ran out during the response.";
    }
    const char *asked = request->admission.instead_of;
    if (asked[0] == '\0' && request->story.left_fallback[0] != '\0') {
        (void)format_into(out, REASON_BYTES, "It waited in vain for the fallback `%s`.", request->story.left_fallback);
        return out;
    }
    return asked[0] != '\0' && format_into(out, REASON_BYTES, "It fell back from `%s`.", asked) > 0 ? out : NULL;
}

void recent_request(struct router *router, const struct request *request, unsigned http_status,
                    const struct openai_error *error)
{
    struct proto_request_record record = record_of(router, &request->access, http_status);
    const struct openai_usage usage = /* a text thread may be parsing one that has no streams */
        request->streams_count > 0 ? request_usage(request) : (struct openai_usage){0};
    struct story_room room;
    char remark[REASON_BYTES];
    story_tell(request, router->now_us, &room, &record);
    record.model = text_of(request->model);
    record.gate = text_of(request->story.gate);
    record.reason = text_of(error == NULL ? remark_on(request, http_status, remark) : NULL);
    record.ttft_us = request->access.first_us != 0 ? MAX_OF(request->access.first_us - request->arrived_us, 1U) : 0;
    record.total_us = MAX_OF(router->now_us - request->arrived_us, record.ttft_us);
    record.wait_us = waits_so_far_us(router, request);
    record.prompt_tokens = usage.prompt_tokens;
    record.cached_tokens = usage.cached_tokens;
    record.output_tokens = access_new_tokens(request);
    record.cost = request->account.amount;
    record.is_slow = is_slow(request, router->now_us);
    keep(router, record, error);
}

static const struct openai_error *error_of(const struct router *router, uint64_t number)
{
    return router->refused_number == number && router->refusal.http_status != 0 ? &router->refusal : NULL;
}

void recent_call(struct router *router, const struct router_event *event, const struct api_call *call,
                 unsigned http_status)
{
    struct access access = {0};
    struct bytes secret;
    uint8_t room[API_BASIC_BYTES_MAX];
    char reason[REASON_BYTES];
    const bool has_secret =
        api_basic_key(event->http, room, &secret) || api_key(event->http, &secret, &(struct openai_error){0});
    if ((http_status == 404 && !has_secret) ||
        (call->endpoint != NULL && call->endpoint->task == DIALECT_MODEL_READY)) {
        return; /* a browser, or a health check */
    }
    const struct proto_view_key *key =
        call->caller.key == NULL && has_secret ? view_any_key(&router->view, secret) : call->caller.key;
    access_begin(&access, event->http, key);
    struct proto_request_record record = record_of(router, &access, http_status);
    if (call->needs_key && call->caller.key == NULL) {
        record.gate = BYTES_LITERAL("key");
        const struct openai_error *error = error_of(router, event->target);
        if (error != NULL && (http_status == 403 ||
                              bytes_is(text_of(error->code), "invalid_token"))) { /* these quote nothing of the token */
            record.reason = text_of(bytes_to_text(reason, sizeof(reason), bytes_of_text(error->message)));
        } else if (has_secret && http_status == 401) {
            record.reason = text_of(why_invalid(key, event->wall_s, reason));
        }
    }
    keep(router, record, error_of(router, event->target));
}

void recent_late_call(struct router *router, uint64_t number, const struct access *access, unsigned http_status)
{
    keep(router, record_of(router, access, http_status), error_of(router, number));
}

void recent_unread(struct router *router, const struct api_http *http, const struct openai_error *error)
{
    struct access access = {0};
    char reason[REASON_BYTES];
    access_begin(&access, http, NULL);
    struct proto_request_record record = record_of(router, &access, error->http_status);
    record.gate = BYTES_LITERAL("http");
    record.reason = text_of(bytes_to_text(reason, sizeof(reason), bytes_of_text(error->message)));
    keep(router, record, error);
}

static bool allows(struct bytes filter, const char *text)
{
    return filter.length == 0 || bytes_is(filter, text);
}

enum status recent_answer(struct router *router, const struct proto_requests_ask *ask, struct buf *out,
                          struct error *error)
{
    size_t left = ask->only_failed ? 0 : OPEN_RECORDS_MAX + 1; /* one more than fit, so that the answer says so */
    for (const struct list *node = router->requests.prev; node != &router->requests && left > 0; node = node->prev) {
        const struct request *request = LIST_ENTRY(node, struct request, node);
        if (request_has_client(request) && allows(ask->id, request->access.id) &&
            allows(ask->tenant, request->access.tenant) && allows(ask->model, request->model) &&
            (!ask->only_slow || is_slow(request, router->now_us))) {
            recent_request(router, request, 0, NULL);
            left--;
        }
    }
    return history_answer(&router->history, ask, out, error);
}
