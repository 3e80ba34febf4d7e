/* Fuzzes the readers of traces, routers' logs, ServeGen's files, calibrations and lengths, and plays what they take. Requests come in
 * the order of their times, and their parts add up to their prompts. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "sim/calibration.h"
#include "sim/servegen.h"
#include "sim/workload.h"
#include "tests/unit/sim/traces.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void play(struct workload_config config)
{
    struct workload *workload = workload_new(&config);
    struct workload_request request;
    workload_start(workload, &(struct workload_play){.requests = 20, .growth = 1.5});
    double before_s = 0;
    while (workload_next(workload, &request)) {
        uint64_t tokens = 0;
        for (size_t i = 0; i < request.parts_count; i++)
            tokens += request.parts[i].tokens;
        CHECK(tokens == request.prompt_tokens && request.new_tokens > 0 && request.at_s >= before_s - 1e-3);
        before_s = request.at_s;
    }
    workload_free(workload);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes text = bytes_of(data, size);
    struct error error;
    struct trace trace;
    const struct trace_options options = {.is_lengths = size % 5 == 0, .block_tokens = size % 7 == 0 ? 16 : 0};
    if (traces_read(&trace, text, options, &error) == STATUS_OK) {
        play((struct workload_config){.trace = &trace, .resamples = size % 2 == 0});
        trace_free(&trace);
    }
    const uint8_t *brace = size > 0 ? memchr(data, '{', size) : NULL; /* a client's rates, then its lengths */
    const size_t split = brace != NULL ? (size_t)(brace - data) : size;
    struct servegen clients = {0};
    if (servegen_add(&clients, bytes_of(data, split), "csv", &error) == STATUS_OK && brace != NULL &&
        servegen_add_lengths(&clients, bytes_of(brace, size - split), "json", &error) == STATUS_OK)
        play((struct workload_config){.clients = &clients});
    servegen_free(&clients);
    struct calibration replica;
    CHECK(calibration_read(text, &replica, &error) != STATUS_OK || calibration_decode_s(&replica, 1, 1) > 0);
    char *word = mem_strndup(size > 0 ? (const char *)data : "", size);
    struct draw_length length;
    double seconds;
    if (draw_length_parse(word, &length, &error) == STATUS_OK)
        play((struct workload_config){.rate = 1, .prompt = length, .answer = length, .turns = 2});
    CHECK(!value_seconds(word, &seconds) || seconds >= 0);
    uint64_t whole;
    CHECK(!value_duration(word, VALUE_SECOND_US, &whole) || whole == (uint64_t)(seconds + 0.5));
    CHECK(!value_bytes(word, &whole) || whole > 0);
    mem_free(word);
    return 0;
}
