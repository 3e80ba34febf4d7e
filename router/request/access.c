/* router/request/access: see access.h. */
#include "router/request/access.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/input/money.h"
#include "base/log.h"
#include "base/utf8.h"
#include "router/openai/api_http.h"
#include "router/request/request.h"
#include "router/request/stream.h"

static void take_text(char *to, size_t to_size, struct bytes text)
{
    const size_t length = MIN_OF(text.length, to_size - 1);
    if (length > 0) {
        memcpy(to, text.data, length);
    }
    to[length] = '\0';
}

void access_begin(struct access *access, const struct api_http *http, const struct proto_view_key *key)
{
    take_text(access->id, sizeof(access->id), http->request_id);
    access->came_us = http->head_us;
    access->came_wall_us = http->head_wall_us;
    if (key != NULL) {
        take_text(access->tenant, sizeof(access->tenant), key->tenant);
        meter_key_id(key, access->key);
    }
    take_text(access->path, sizeof(access->path), http->target);
    access->path[strcspn(access->path, "?")] = '\0';
    if (http->trace != NULL) {
        access->trace = *http->trace;
    }
}

void access_name_user(struct access *access, const struct json *body)
{
    if (!access->logs_user) {
        return;
    }
    const struct json *const names[] = {json_get(body, "safety_identifier"), json_get(body, "user"),
                                        json_get(json_get(body, "metadata"), "user_id")};
    for (size_t i = 0; i < COUNT_OF(names) && access->user[0] == '\0'; i++) {
        take_text(access->user, sizeof(access->user), json_string(names[i]));
    }
    access->user[utf8_valid_prefix(bytes_of_text(access->user))] = '\0';
}

void access_placed(struct access *access, const char *replica, uint64_t now_us)
{
    (void)format_into(access->replica, sizeof(access->replica), "%s", replica);
    access->placed_us = access->placed_us != 0 ? access->placed_us : now_us;
    access->attempts++;
}

void access_first_token(struct access *access, uint64_t now_us)
{
    access->first_us = access->first_us != 0 ? access->first_us : now_us;
}

/* Since the request came, in ms; "" when it never happened. */
static const char *since(const struct request *request, const char *name, uint64_t at_us, char *out, size_t out_size)
{
    out[0] = '\0';
    if (at_us != 0) {
        (void)format_into(out, out_size, " %s=%" PRIu64, name, (at_us - request->arrived_us) / 1000);
    }
    return out;
}

uint64_t access_new_tokens(const struct request *request)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        if (stream->prompt_tokens > 0) { /* else it did not fit, and all its ids are the prompt */
            sum += stream->finish != NULL ? stream->completion_tokens : stream_new_tokens(stream);
        }
    }
    return sum;
}

void access_tell_request(const struct request *request, unsigned http_status, uint64_t now_us)
{
    const struct access *access = &request->access;
    const struct openai_usage usage = request_usage(request);
    const struct bytes trace = trace_context_id(&access->trace);
    char queue[40], first[40], amount[MONEY_BYTES], cost[MONEY_BYTES + 16] = "";
    if (access->logs_user) { /* the user comes last, where bug reports cut the line */
        (void)format_into(cost, sizeof(cost), " cost=%s user=", money_write(request->account.amount, 2, amount));
    }
    LOG_I("router", "request",
          "req=%s trace=%.*s status=%u tenant=%s path=%s model=%s prompt=%" PRIu64 " cached=%" PRIu64
          " completion=%" PRIu64 "%s%s total_ms=%" PRIu64 " replica=%s attempts=%u%s%s",
          log_quoted(access->id), (int)trace.length, trace.data, http_status, log_quoted(access->tenant),
          log_quoted(access->path), log_quoted(request->model), usage.prompt_tokens, usage.cached_tokens,
          access_new_tokens(request), since(request, "queue_ms", access->placed_us, queue, sizeof(queue)),
          since(request, "first_ms", access->first_us, first, sizeof(first)), (now_us - request->arrived_us) / 1000,
          log_quoted(access->replica), access->attempts, cost, access->logs_user ? log_quoted(access->user) : "");
}

void access_tell_answer(const struct access *access, unsigned http_status)
{
    const bool is_probe = access->tenant[0] == '\0' && http_status == 200;
    const struct bytes trace = trace_context_id(&access->trace);
    log_event(is_probe ? LOG_DEBUG : LOG_INFO, "router", "request", "req=%s trace=%.*s status=%u tenant=%s path=%s",
              log_quoted(access->id), (int)trace.length, trace.data, http_status, log_quoted(access->tenant),
              log_quoted(access->path));
}
