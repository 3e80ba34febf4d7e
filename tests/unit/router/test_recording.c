/* Which prompts a router records, and what of them. */
#include <string.h>

#include "base/mem.h"
#include "router/request/recording.h"
#include "tests/unit/router/lab_pair.h"

#define HELLO "\"messages\":[{\"role\":\"user\",\"content\":\"ab\"}]"

/* "t1" is recorded, and "t2" is not. */
static void open_recording(struct pair *pair)
{
    pair_open(pair);
    pair->tenants[0].record_s = 60;
    pair_view(pair);
}

static void only_what_the_model_reads_is_recorded(void **state)
{
    (void)state;
    struct pair pair;
    open_recording(&pair);
    const uint64_t request = lab_request(pair.lab, "POST", "/v1/chat/completions", "sk-1",
                                         "{\"model\":\"m\",\"user\":\"Ada\",\"n\":2,\"max_tokens\":4," HELLO "}");
    assert_int_equal(lab_where(pair.lab, request), 0);
    assert_string_equal(pair.lab->recorded, "t1 \"model\":\"m\"," HELLO);
    (void)lab_request(pair.lab, "POST", "/v1/completions", "sk-1", "{\"model\":\"o\",\"prompt\":[\"a\",\"b\\n\"]}");
    assert_string_equal(pair.lab->recorded, "t1 \"model\":\"o\",\"text\":\"b\\n\"");
    assert_int_equal(pair.lab->records, 3);
    lab_free(pair.lab);
}

static void nothing_else_is_recorded(void **state)
{
    (void)state;
    static const char *const requests[][3] = {
        {"sk-2", "/v1/chat/completions", "{\"model\":\"m\"," HELLO "}"},
        {"sk-1", "/v1/chat/completions", "{\"model\":\"unknown\"," HELLO "}"},
        {"sk-1", "/v1/chat/completions",
         "{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"a\"},{\"role\":\"assistant\",\"content\":"
         "\"b\"}]}"},
        {"sk-1", "/v1/completions", "{\"model\":\"m\",\"prompt\":[1,2]}"},
        {"sk-1", "/tokenize", "{\"model\":\"m\"," HELLO "}"},
    };
    struct pair pair;
    open_recording(&pair);
    for (size_t i = 0; i < COUNT_OF(requests); i++) {
        (void)lab_request(pair.lab, "POST", requests[i][1], requests[i][0], requests[i][2]);
    }
    char *long_body = mem_alloc(RECORDING_BODY_BYTES_MAX + 64);
    (void)snprintf(long_body, RECORDING_BODY_BYTES_MAX + 64, "{\"model\":\"m\",\"prompt\":\"a\"%*s}",
                   RECORDING_BODY_BYTES_MAX, "");
    (void)lab_request(pair.lab, "POST", "/v1/completions", "sk-1", long_body);
    pair.lab->cache_control = "no-store";
    (void)lab_request(pair.lab, "POST", "/v1/chat/completions", "sk-1", "{\"model\":\"m\"," HELLO "}");
    assert_int_equal(pair.lab->records, 0);
    mem_free(long_body);
    lab_free(pair.lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_what_the_model_reads_is_recorded),
        cmocka_unit_test(nothing_else_is_recorded),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
