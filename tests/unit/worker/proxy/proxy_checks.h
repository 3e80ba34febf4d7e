/* What the proxy's unit tests share: one lab, and its requests and results as text. main() makes and frees `text`. */
#ifndef SHOAL_TESTS_UNIT_WORKER_PROXY_PROXY_CHECKS_H
#define SHOAL_TESTS_UNIT_WORKER_PROXY_PROXY_CHECKS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/support/proxy_lab.h"

enum { TEXT_MAX = 1 << 16 };

static struct lab lab;
static struct buf text;

static inline void serve(const char *kind)
{
    lab_open(&lab, kind);
    lab_start(&lab, 4);
    assert_int_equal(lab.proxy->phase, PROXY_SERVING);
}

static inline void serve_with(const char *kind, const char *load)
{
    lab_open(&lab, kind);
    lab_start(&lab, 2);
    lab_answer(&lab, load);
    lab_start(&lab, 1);
    assert_int_equal(lab.proxy->phase, PROXY_SERVING);
}

static inline void submit(struct engine_request request)
{
    lab_submit(&lab, request, (struct request_extras){0});
}

/* Takes the results: "5 6[6 -0.50] stop/2", with "cached=N" and "status: reason" where there is one. */
static inline const char *results(void)
{
    static const char *const ends[] = {"stop", "length", "cancelled"};
    buf_clear(&text);
    for (struct proxy_result *result; (result = proxy_result(lab.proxy)) != NULL; proxy_result_free(result)) {
        const struct batch_event *event = &result->event;
        buf_append_text(&text, text.length > 0 ? " " : "");
        if (result->error != NULL) {
            buf_printf(&text, "%s: %s", status_name(result->error->status), result->error->text);
        } else if (event->kind == BATCH_FINISHED) {
            buf_printf(&text, "%s/%u", ends[event->finish], event->completion_tokens);
            buf_printf(&text, event->cached_tokens > 0 ? " cached=%u" : "%.0u", event->cached_tokens);
        } else {
            buf_printf(&text, "%u", event->id);
        }
        for (uint32_t i = 0; i < result->scores.count; i++) {
            buf_printf(&text, "[%u %.2f]", result->scores.ids[i], (double)result->scores.logprobs[i]);
        }
        for (uint32_t i = 0; i < result->vector_length; i++) {
            buf_printf(&text, " %.1f", (double)result->vector[i]);
        }
    }
    return buf_text(&text);
}

/* A field of the newest request, as JSON. */
static inline const char *asked(const char *key)
{
    const struct json *inner = json_get(json_get(lab.body, "sampling_params"), key);
    const struct json *value = inner != NULL ? inner : json_get(lab.body, key);
    buf_clear(&text);
    if (value != NULL) {
        json_write_value(&text, value);
    }
    return buf_text(&text);
}

static inline void assert_has(const char *whole, const char *part)
{
    if (strstr(whole, part) == NULL) {
        fail_msg("no '%s' in '%s'", part, whole);
    }
}

/* One event of either kind for each character; '$' is the end id. */
static inline void say(const char *characters)
{
    const uint64_t call = lab.call;
    for (; *characters != '\0'; characters++) {
        char event[128];
        const int id = *characters == '$' ? LAB_EOS : LAB_ASCII + *characters;
        snprintf(event, sizeof(event), "data: {\"choices\":[{\"token_ids\":[%d]}],\"tokens\":[%d],\"stop\":false}\n\n",
                 id, id);
        lab_send(&lab, call, 200, bytes_of_text(event));
    }
}

#endif
