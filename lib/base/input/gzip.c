/* gzip: see gzip.h. */
#include "base/input/gzip.h"

#define ZLIB_CONST
#include <limits.h>
#include <string.h>
#include <zlib.h>

#include "base/check.h"

enum { STEP_BYTES = 64 << 10, GZIP_WINDOW = 16 + MAX_WBITS, TAR_MAGIC_AT = 257 };

static bool has_magic(struct bytes data, size_t offset, const char *magic)
{
    return data.length >= offset + strlen(magic) && memcmp(data.data + offset, magic, strlen(magic)) == 0;
}

static enum status refuse_others(struct bytes data, struct error *error)
{
    static const struct {
        size_t offset;
        const char *magic, *advice;
    } others[] = {
        {0, "PK\3\4", "a zip archive or a spreadsheet: unzip it, or save the sheet as CSV"},
        {0, "\xd0\xcf\x11\xe0", "a spreadsheet: save the sheet as CSV"},
        {0,
         "\xfd"
         "7zXZ",
         "compressed by xz: unpack it with unxz"},
        {0, "\x28\xb5\x2f\xfd", "compressed by zstd: unpack it with unzstd"},
        {4, "1AY&SY", "compressed by bzip2: unpack it with bunzip2"},
        {0, "PAR1\x15", "a Parquet file: export it as CSV"},
        {TAR_MAGIC_AT, "ustar", "a tar archive: unpack it with tar xf"},
    };
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        const bool is_binary =
            others[i].offset < TAR_MAGIC_AT ||
            (data.length > 0 && memchr(data.data, 0, MIN_OF(data.length, (size_t)TAR_MAGIC_AT)) != NULL);
        if (is_binary && has_magic(data, others[i].offset, others[i].magic)) {
            return error_set(error, STATUS_UNSUPPORTED, "it is %s", others[i].advice);
        }
    }
    return STATUS_OK;
}

static enum status inflate_all(z_stream *stream, struct buf *out, struct error *error)
{
    uint8_t step[STEP_BYTES];
    for (int result = Z_OK; result != Z_STREAM_END || stream->avail_in > 0;) {
        if (result == Z_STREAM_END) {
            (void)inflateReset(stream);
        }
        stream->next_out = step;
        stream->avail_out = sizeof(step);
        result = inflate(stream, Z_NO_FLUSH);
        if (result != Z_OK && result != Z_STREAM_END) {
            return error_set(error, STATUS_INVALID, "its gzip data is %s: fetch it again",
                             result == Z_BUF_ERROR ? "truncated" : "damaged");
        }
        buf_append(out, step, sizeof(step) - stream->avail_out);
        if (out->overflow) {
            return error_set(error, STATUS_LIMIT, "unpacked, it has more than %zu bytes", out->max);
        }
    }
    return STATUS_OK;
}

enum status gzip_unpack(struct buf *data, struct error *error)
{
    if (!has_magic(buf_bytes(data), 0, "\x1f\x8b")) {
        return refuse_others(buf_bytes(data), error);
    }
    z_stream stream = {.next_in = data->data, .avail_in = (uInt)data->length};
    if (data->length > UINT_MAX || inflateInit2(&stream, GZIP_WINDOW) != Z_OK) {
        return error_set(error, STATUS_NO_MEMORY, "there is not enough memory to unpack it");
    }
    struct buf plain;
    buf_init(&plain, data->max);
    const enum status status = inflate_all(&stream, &plain, error);
    (void)inflateEnd(&stream);
    buf_free(data);
    *data = plain;
    return status == STATUS_OK ? refuse_others(buf_bytes(data), error) : status;
}
