/* provider: in place of worker/proxy/shell/foreign_remote.c. Every attached server is one hosted provider with OpenAI's chats.
 *
 * It charges for a call as soon as it accepts it, and tells its count only at the end. It refuses some calls with 429. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "tests/cluster/machine/server.h"
#include "worker/proxy/shell/foreign_remote.h"

enum { HOP_US = 30000, EVENT_US = 40000, EVENT_TOKENS = 4, BYTES_PER_TOKEN = 3, EVENT_BYTES_MAX = 512 };
enum { REFUSED_CALLS = 20 /* one in so many */, RETRY_MS = 100 };

static ARRAY(struct http1_pooled *) calls; /* of all processes, by number less one; NULL: ended or closed */

static void end(struct http1_pooled *call, unsigned status, const struct error *broken)
{
    calls.items[call->number - 1] = NULL;
    call->config.ended(call->config.context, status, broken);
}

/* The proxy may close the call as soon as it has heard these bytes. */
static bool send_bytes(uint64_t number, unsigned status, const char *text)
{
    const struct http1_pooled *call = calls.items[number - 1];
    call->config.received(call->config.context, status, bytes_of_text(text));
    return calls.items[number - 1] != NULL;
}

static void send_last(uint64_t number, unsigned status, const char *text)
{
    if (send_bytes(number, status, text)) {
        end(calls.items[number - 1], status, NULL);
    }
}

static void write_on(void *subject, uint64_t number)
{
    struct http1_pooled *call = calls.items[number - 1];
    if (call == NULL) {
        return;
    }
    struct buf event;
    buf_init(&event, EVENT_BYTES_MAX);
    buf_append_text(&event, "data: {\"choices\":[{\"index\":0,\"delta\":{\"content\":\"");
    for (unsigned i = 0; i < EVENT_TOKENS && call->tokens < call->max_tokens; i++) {
        buf_append_u8(&event, (uint8_t)('a' + call->tokens++ % SIMSERVER_LETTERS));
    }
    if (call->tokens < call->max_tokens) {
        buf_append_text(&event, "\"}}]}\n\n");
        os_after(os.current, EVENT_US, write_on, NULL, number);
        (void)send_bytes(number, 200, buf_text(&event));
    } else {
        buf_printf(&event,
                   "\"},\"finish_reason\":\"length\"}]}\n\ndata: {\"choices\":[],\"usage\":{\"prompt_tokens\":%" PRIu32
                   ",\"completion_tokens\":%" PRIu32 "}}\n\ndata: [DONE]\n\n",
                   call->prompt_tokens, call->tokens);
        send_last(number, 200, buf_text(&event));
    }
    buf_free(&event);
}

static void list_models(void *subject, uint64_t number)
{
    if (calls.items[number - 1] != NULL) {
        send_last(number, 200, "{\"data\":[{\"id\":\"theirs\"}]}");
    }
}

static void refuse(void *subject, uint64_t number)
{
    if (calls.items[number - 1] != NULL) {
        *calls.items[number - 1]->config.retry_ms = RETRY_MS;
        send_last(number, 429, "{\"error\":{\"message\":\"Slow down.\"}}");
    }
}

static void take_chat(struct http1_pooled *call, struct bytes body)
{
    struct json *value = NULL;
    CHECK(json_parse(body, &value, NULL) == STATUS_OK);
    const char *text = call->text = machine_text_of_body(body);
    if (os_below(REFUSED_CALLS) == 0) {
        simulated_provider_hears(text, 0, 0);
        os_after(os.current, HOP_US, refuse, NULL, call->number);
    } else {
        call->prompt_tokens = (uint32_t)(body.length / BYTES_PER_TOKEN);
        call->max_tokens = (uint32_t)json_integer(json_get(value, "max_tokens"), 1 << 20);
        simulated_provider_hears(text, call->prompt_tokens, call->max_tokens);
        (void)machine_begin_stream((struct simulated_stream){.text = text, .prompt_tokens = call->prompt_tokens}, true);
        os_after(os.current, HOP_US + EVENT_US, write_on, NULL, call->number);
    }
    json_free(value);
}

struct http1_pooled *foreign_remote_call(const struct foreign_remote *remote, struct http1_pool *pool,
                                         const struct http1_call_config *config)
{
    struct http1_pooled *call = *ARRAY_PUSH(&calls) = mem_new(struct http1_pooled);
    *call = (struct http1_pooled){.config = *config, .number = calls.count, .process = os.current};
    if (config->body.length > 0) {
        take_chat(call, config->body);
    } else {
        os_after(os.current, HOP_US, list_models, NULL, call->number);
    }
    return call;
}

void provider_close(struct http1_pooled *call)
{
    calls.items[call->number - 1] = NULL;
    mem_free(call->text);
    mem_free(call);
}

static void cut(void *subject, uint64_t number)
{
    if (calls.items[number - 1] != NULL) {
        end(calls.items[number - 1], 0, &(struct error){.status = STATUS_CLOSED, .text = "no connection"});
    }
}

void provider_disconnect(struct os_process *process)
{
    for (size_t i = 0; i < calls.count; i++) {
        if (calls.items[i] != NULL && calls.items[i]->process == process && calls.items[i]->text != NULL) {
            os_after(process, os_below(HOP_US), cut, NULL, i + 1);
        }
    }
}

/* clang-format off */
enum status foreign_remote_open(struct foreign_remote *remote, const char *url, const char *key_file, const char *key_headers, struct error *error) { return STATUS_OK; }
void foreign_remote_close(struct foreign_remote *remote) {}
enum status foreign_remote_check_key(const struct foreign_remote *remote, unsigned status, struct error *error) { return STATUS_OK; }
/* clang-format on */
