/* Fuzzes bench/response: any bytes from a server end as one sample, which is the same however they are divided. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "bench/response.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct response read_in_pieces(struct bytes body, unsigned status, size_t piece)
{
    struct response response;
    response_init(&response, &(struct sample){0});
    for (size_t at = 0; at < body.length; at += piece) {
        response_feed(&response, status, bytes_of(body.data + at, MIN_OF(piece, body.length - at)), 1);
    }
    response_end(&response, status, NULL, 1);
    return response;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const unsigned status = size > 0 && data[0] == '{' ? 500 : 200;
    const struct response whole = read_in_pieces(bytes_of(data, size), status, size);
    const struct response divided = read_in_pieces(bytes_of(data, size), status, 1 + size % 7);
    CHECK(whole.sample.end == divided.sample.end && whole.sample.events == divided.sample.events);
    CHECK(whole.sample.answer_tokens == divided.sample.answer_tokens && strcmp(whole.message, divided.message) == 0);
    CHECK(whole.sample.end == SAMPLE_OK ? whole.has_usage : whole.message[0] != '\0');
    return 0;
}
