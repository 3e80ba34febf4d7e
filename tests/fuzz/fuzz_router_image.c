/* Fuzz target: image files and their base64. What is taken keeps the limits, and any bytes survive the encoding. */
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "proto/image.h"
#include "router/openai/image_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t length);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t length)
{
    const struct bytes input = bytes_of(data, length);
    struct image_file file;
    struct error error = {0};
    struct buf decoded;
    if (image_file_read(input, &file, &error) == STATUS_OK) {
        CHECK(file.width > 0 && file.height > 0 && file.width <= IMAGE_PIXELS_MAX / file.height);
    } else {
        CHECK(error.text[0] != '\0');
    }
    (void)image_file_unbase64(input, &decoded);
    buf_free(&decoded);
    struct buf text;
    buf_init(&text, 2 * length + 4);
    crypto_base64(&text, bytes_of(data, length));
    CHECK(image_file_unbase64(buf_bytes(&text), &decoded) && bytes_equal(buf_bytes(&decoded), input));
    buf_free(&decoded);
    buf_free(&text);
    return 0;
}
