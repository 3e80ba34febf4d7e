/* Fuzzes bench/compare: a saved result is refused or can be compared and reported, and is never worse than itself. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "bench/report.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct compare_side sides[2];
    static struct comparison comparison;
    static const struct report report = {
        .command = "", .workload = "", .comparison = &comparison, .sides = sides, .names = {"a", "b"}};
    struct json *root = NULL;
    struct error error;
    if (json_parse(bytes_of(data, size), &root, &error) == STATUS_OK &&
        compare_read(root, &sides[0], &error) == STATUS_OK) {
        struct buf out;
        sides[1] = sides[0];
        compare_sides(&sides[0], &sides[1], false, 0.1, &comparison);
        CHECK(comparison.verdicts[COMPARE_WORSE] == 0);
        buf_init(&out, 1 << 24);
        report_write_json(&report, &out);
        report_write_html(&report, &out);
        buf_free(&out);
    }
    json_free(root);
    return 0;
}
