/* Fuzzes golden sets. The input is a set, then optionally a zero byte and a response. A set that is refused says why; one
 * that is taken gives requests that are JSON, and a verdict with a valid reason on any response. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/utf8.h"
#include "eval/golden.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_case(const struct golden_case *item, const struct json *response)
{
    struct buf text;
    struct json *request = NULL;
    char why[GOLDEN_WHY_BYTES];
    buf_init(&text, JSON_LENGTH_MAX);
    (void)golden_request(item, "model", item->line % 2 == 0, &text);
    CHECK(json_parse(buf_bytes(&text), &request, NULL) == STATUS_OK || json_depth(item->root) > JSON_DEPTH_MAX);
    CHECK(golden_judge(item, response, why) == (why[0] == '\0') && utf8_valid(bytes_of_text(why)));
    golden_question(item, &text);
    golden_answer(response, &text);
    json_free(request);
    buf_free(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *zero = size > 0 ? memchr(data, 0, size) : NULL;
    const size_t length = zero != NULL ? (size_t)(zero - data) : size;
    struct json *response = NULL;
    struct golden_set set = {0};
    struct error error = {0};
    if (zero != NULL && json_parse(bytes_of(zero + 1, size - length - 1), &response, NULL) != STATUS_OK) {
        return 0;
    }
    CHECK(golden_read(bytes_of(data, length), &set, &error) == STATUS_OK ? set.count > 0 : error.text[0] != '\0');
    for (size_t i = 0; i < set.count; i++) {
        check_case(&set.cases[i], response);
    }
    golden_free(&set);
    json_free(response);
    return 0;
}
