/* lab_said: what clients got to hear, and what the router wanted kept; see lab.h. */
#include <string.h>

#include "tests/unit/router/lab.h"

void lab_text(const struct lab_client *client, char *out, size_t out_size)
{
    size_t length = 0;
    const char *at = buf_text(&client->text);
    while ((at = strstr(at, "data: {")) != NULL) {
        const char *end = strstr(at, "\n\n");
        struct json *event;
        struct error why;
        assert_int_equal(json_parse(bytes_of(at + 6, (size_t)(end - at - 6)), &event, &why), STATUS_OK);
        const struct json *choice = json_at(json_get(event, "choices"), 0);
        const struct json *delta = json_get(choice, "delta");
        struct bytes text = json_string(delta != NULL ? json_get(delta, "content") : json_get(choice, "text"));
        assert_true(length + text.length < out_size);
        memcpy(out + length, text.length > 0 ? text.data : (const uint8_t *)"", text.length);
        length += text.length;
        json_free(event);
        at = end;
    }
    out[length] = 0;
}

double lab_metric(struct lab *lab, const char *name)
{
    return metric_value(metrics_counter(lab->metrics, name, "", NULL, NULL));
}

void assert_over(struct lab *lab, uint64_t request, unsigned status)
{
    const struct lab_client *client = lab_of(lab, request);
    assert_true(client->over);
    if (client->status != status) {
        fail_msg("status %u: %s", client->status, buf_text(&client->text));
    }
    assert_int_equal(router_open_requests(lab->router), 0);
}

void assert_text(struct lab *lab, uint64_t request, const char *expected)
{
    char text[4096];
    lab_text(lab_of(lab, request), text, sizeof(text));
    assert_string_equal(text, expected);
}

bool said(struct lab *lab, uint64_t request, const char *part)
{
    return strstr(buf_text(&lab_of(lab, request)->text), part) != NULL;
}

void lab_keep(struct lab *lab, const struct router_action *action, struct bytes payload)
{
    if (action->kind == ROUTER_PARSE) {
        lab->held_parse = *action;
        if (payload.length > 0) { /* a request of the router's own */
            buf_clear(&lab->body);
            buf_append_bytes(&lab->body, payload);
        }
        return;
    }
    if (action->kind == ROUTER_DROP) {
        lab->dropped++;
        router_remains_free(action->remains);
        return;
    }
    if (action->kind == ROUTER_STORE) {
        assert_true(lab->jobs_count < COUNT_OF(lab->jobs));
        lab->jobs[lab->jobs_count++] = action->job;
        return;
    }
    if (action->kind == ROUTER_SPANS) {
        buf_clear(&lab->spans);
        buf_append_bytes(&lab->spans, payload);
        lab->spans_count = action->spans;
    } else if (action->kind == ROUTER_RECORD) {
        const char *tenant = (const char *)payload.data;
        (void)snprintf(lab->recorded, sizeof(lab->recorded), "%s %.*s", tenant,
                       (int)(payload.length - strlen(tenant) - 1), tenant + strlen(tenant) + 1);
        lab->records++;
    } else {
        lab->views_saved++;
    }
}
