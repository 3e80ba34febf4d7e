/* Fuzzes base/metrics/relabel: whatever the page, the result is UTF-8 within its size, and reading it again keeps every sample. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/metrics/relabel.h"
#include "base/utf8.h"

enum { BYTES_MAX = 2048 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns the number of samples. */
static size_t pass(struct bytes page, size_t bytes_max, struct buf *out)
{
    struct relabel *relabel = relabel_new(bytes_max);
    size_t samples = 0;
    buf_init(out, bytes_max);
    const bool fits = relabel_add(relabel, page, &(struct metrics_label){"model_name", "m"}, 1);
    relabel_print(relabel, out);
    relabel_free(relabel);
    CHECK(!out->overflow && utf8_valid(buf_bytes(out)) && (fits || out->length == 0));
    for (size_t i = 0; i < out->length; i++) {
        samples += (i == 0 || out->data[i - 1] == '\n') && out->data[i] != '#';
    }
    return samples;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf once, twice;
    const size_t samples = pass(bytes_of(data, size), BYTES_MAX, &once);
    CHECK(pass(buf_bytes(&once), (size_t)2 * BYTES_MAX, &twice) == samples);
    buf_free(&once);
    buf_free(&twice);
    return 0;
}
