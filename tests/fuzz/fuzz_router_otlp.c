/* Fuzzes what reads a collector's response, and the conversion of JSON to protobuf. */
#include "router/otlp/otlp.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf out;
    buf_init(&out, size + 1);
    (void)otlp_rejected(bytes_of(data, size));
    (void)otlp_encode(bytes_of(data, size), &out);
    buf_free(&out);
    return 0;
}
