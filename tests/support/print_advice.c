/* print_advice MODEL ENGINE [ARGUMENT…]: prints, as `shoal advise -o json` does, every command that it can recommend for such a model.
 * No traffic would draw all of them. tests/e2e/test_advice.py runs them. */
#include <stdio.h>

#include "base/check.h"
#include "cli/capacity/advise_view.h"
#include "proto/settings.h"

enum { OUTPUT_BYTES_MAX = 1 << 20 };

int main(int argc, char **argv)
{
    static const uint64_t values[ADVICE_LEVERS] = {
        [ADVICE_CACHE] = 65536, [ADVICE_SLOTS] = 64, [ADVICE_STEP] = 4096, [ADVICE_REPLICAS] = 2};
    struct proto_argument arguments[SETTING_ARGUMENTS_MAX];
    CHECK(argc >= 3 && argc - 3 <= SETTING_ARGUMENTS_MAX);
    for (int i = 3; i < argc; i++) {
        arguments[i - 3] = (struct proto_argument){.name = bytes_of_text(argv[i])};
    }
    struct proto_view_model model = {.name = bytes_of_text(argv[1]),
                                     .engine = bytes_of_text(argv[2]),
                                     .replicas = 1,
                                     .engine_args = arguments,
                                     .engine_args_count = (size_t)argc - 3};
    struct advised advised = {.model = &model,
                              .fleet = {.replicas = 1, .pool_tokens = 4096},
                              .missing = "",
                              .period_s = 60,
                              .time.held_s = 60,
                              .wastes = {PART_IDLE, PART_ANSWERED},
                              .wastes_count = 2};
    for (int lever = 0; lever < ADVICE_LEVERS; lever++) {
        advised.advice.changes[advised.advice.changes_count++] =
            (struct advice_change){.lever = lever, .value = values[lever], .replicas = 1, .mean_s = 1};
    }
    struct buf out;
    buf_init(&out, OUTPUT_BYTES_MAX);
    struct json_writer json = json_writer_of(&out, JSON_COMPACT);
    json_begin_array(&json, NULL);
    for (int limit = LIMIT_CACHE; limit <= LIMIT_WAKES; limit++) {
        advised.advice.limit = limit;
        advised.token_bytes = limit == LIMIT_CACHE ? 0 : 1024; /* without it, the size is `auto` */
        advise_write(&advised, &json);
    }
    json_end(&json);
    puts(buf_text(&out));
    buf_free(&out);
    return 0;
}
