/* Fuzzes router/batches/upload and its multipart parser with a piece length and a body: pieces must make no difference. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "router/batches/upload.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool take(struct bytes body, size_t piece, struct buf *file)
{
    struct upload upload;
    struct openai_error error;
    uint64_t keep_s = UPLOAD_KEEP_S_MAX;
    buf_init(file, body.length);
    bool is_fine = upload_begin(&upload, BYTES_LITERAL("multipart/form-data; boundary=b"), 0, 1 << 20, &error);
    for (size_t at = 0; is_fine && at < body.length; at += piece) {
        is_fine = upload_take(&upload, bytes_of(body.data + at, MIN_OF(piece, body.length - at)), file, &error);
    }
    is_fine = is_fine && upload_end(&upload, &keep_s, &error);
    upload_free(&upload);
    CHECK(!file->overflow);
    return is_fine;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf whole, pieces;
    struct multipart form;
    if (size == 0) {
        return 0;
    }
    const struct bytes body = bytes_of(data + 1, size - 1);
    const bool is_fine = take(body, size, &whole);
    CHECK(take(body, 1 + data[0] % 16, &pieces) == is_fine);
    CHECK(!is_fine || bytes_equal(buf_bytes(&whole), buf_bytes(&pieces)));
    buf_free(&whole);
    buf_free(&pieces);
    (void)multipart_init(&form, body); /* as a Content-Type */
    multipart_free(&form);
    return 0;
}
