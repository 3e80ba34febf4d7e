/* image_file: see image_file.h. Each reader starts after the format's signature. */
#include "router/openai/image_file.h"

#include <string.h>

#include "base/check.h"
#include "proto/image.h"

static uint32_t big_endian(struct cursor *in, size_t bytes)
{
    uint32_t value = 0;
    while (bytes-- > 0) {
        value = value << 8 | cursor_u8(in);
    }
    return value;
}

static void read_png(struct cursor *in, struct image_file *out)
{
    cursor_skip(in, 4);
    if (bytes_is(cursor_take(in, 4), "IHDR")) {
        out->width = big_endian(in, 4);
        out->height = big_endian(in, 4);
    }
}

static void read_gif(struct cursor *in, struct image_file *out)
{
    out->width = cursor_u16le(in);
    out->height = cursor_u16le(in);
}

/* Skips whole segments up to the frame's header, since Exif data has a thumbnail with a header of its own. */
static void read_jpeg(struct cursor *in, struct image_file *out)
{
    enum { FRAMES = 0xc0, HUFFMAN = 0xc4, RESERVED = 0xc8, ARITHMETIC = 0xcc, RESTARTS = 0xd0, SCAN = 0xda };
    for (uint8_t last = 0xff, byte; !in->bad; last = byte) {
        byte = cursor_u8(in);
        if (last != 0xff || byte == 0xff || byte < FRAMES || (byte >= RESTARTS && byte < SCAN)) {
            continue; /* padding, or a marker without a segment */
        }
        const uint32_t length = big_endian(in, 2);
        if (byte == SCAN || length < 2) {
            return;
        }
        if (byte < RESTARTS && byte != HUFFMAN && byte != RESERVED && byte != ARITHMETIC) {
            cursor_skip(in, 1);
            out->height = big_endian(in, 2);
            out->width = big_endian(in, 2);
            return;
        }
        cursor_skip(in, length - 2);
    }
}

/* Lossy, lossless, or extended. */
static void read_webp(struct cursor *in, struct image_file *out)
{
    const struct bytes chunk = cursor_take(in, 4);
    cursor_skip(in, 4);
    if (bytes_is(chunk, "VP8 ")) {
        cursor_skip(in, 6);
        out->width = cursor_u16le(in) & 0x3fffU;
        out->height = cursor_u16le(in) & 0x3fffU;
    } else if (bytes_is(chunk, "VP8L")) {
        cursor_skip(in, 1);
        const uint32_t bits = cursor_u32le(in);
        out->width = 1 + (bits & 0x3fff);
        out->height = 1 + (bits >> 14 & 0x3fff);
    } else if (bytes_is(chunk, "VP8X")) {
        cursor_skip(in, 2);
        const uint64_t bits = cursor_u64le(in) >> 16;
        out->width = 1 + (uint32_t)(bits & 0xffffff);
        out->height = 1 + (uint32_t)(bits >> 24);
    }
}

/* '?' stands for any byte. */
static bool take_signature(struct cursor *in, const char *signature)
{
    while (*signature != '\0' && (cursor_u8(in) == (uint8_t)*signature || *signature == '?')) {
        signature++;
    }
    return *signature == '\0';
}

enum status image_file_read(struct bytes file, struct image_file *out, struct error *error)
{
    static const struct {
        const char *type, *signature;
        void (*read)(struct cursor *in, struct image_file *out);
    } formats[] = {{"png", "\x89PNG\r\n\x1a\n", read_png},
                   {"jpeg", "\xff\xd8\xff", read_jpeg},
                   {"webp", "RIFF????WEBP", read_webp},
                   {"gif", "GIF8?a", read_gif}};
    if (file.length > IMAGE_BYTES_MAX) {
        return error_set(error, STATUS_LIMIT,
                         "the image has %zu bytes, but the maximum is %d MiB; scale it down or compress it",
                         file.length, IMAGE_BYTES_MAX >> 20);
    }
    for (size_t i = 0; i < COUNT_OF(formats); i++) {
        struct cursor in = cursor_of(file);
        struct image_file found = {.type = formats[i].type};
        if (!take_signature(&in, formats[i].signature)) {
            continue;
        }
        formats[i].read(&in, &found);
        if (in.bad || found.width == 0 || found.height == 0) {
            return error_set(error, STATUS_INVALID, "the image's %s header is damaged or truncated", found.type);
        }
        if ((uint64_t)found.width * found.height > IMAGE_PIXELS_MAX) {
            return error_set(error, STATUS_LIMIT,
                             "the image has %u x %u pixels, but the maximum is %d megapixels; scale it down",
                             found.width, found.height, IMAGE_PIXELS_MAX / 1000000);
        }
        *out = found;
        return STATUS_OK;
    }
    return error_set(error, STATUS_UNSUPPORTED,
                     "the file is not a PNG, JPEG, WebP or GIF image; convert it to one of these");
}

/* Decodes groups of four digits, which is all that most texts have. Returns how many there were. `values` are plus one. */
static size_t unbase64_groups(struct bytes text, const uint8_t values[256], uint8_t *to)
{
    size_t groups = 0;
    for (const uint8_t *at = text.data; groups < text.length / 4; groups++, at += 4, to += 3) {
        const uint32_t bits =
            (values[at[0]] - 1U) << 18 | (values[at[1]] - 1U) << 12 | (values[at[2]] - 1U) << 6 | (values[at[3]] - 1U);
        if (bits >> 24 != 0) {
            break;
        }
        to[0] = (uint8_t)(bits >> 16);
        to[1] = (uint8_t)(bits >> 8);
        to[2] = (uint8_t)bits;
    }
    return groups;
}

bool image_file_unbase64(struct bytes text, struct buf *out)
{
    static const uint8_t digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    uint8_t values[256] = {['-'] = 63, ['_'] = 64}; /* plus one */
    for (size_t i = 0; i < 64; i++) {
        values[digits[i]] = (uint8_t)(i + 1);
    }
    text = bytes_trim_end(text, "=" BYTES_BLANKS);
    buf_init(out, text.length / 4 * 3 + 3);
    uint8_t *to = buf_reserve(out, out->max);
    const size_t groups = unbase64_groups(text, values, to);
    size_t length = 3 * groups;
    uint32_t bits = 0, count = 0;
    for (size_t i = 4 * groups; i < text.length; i++) {
        const uint32_t value = values[text.data[i]];
        if (value != 0) {
            bits = bits << 6 | (value - 1);
            count += 6;
        } else if (text.data[i] != '\n' && text.data[i] != '\r') {
            return false;
        }
        if (count >= 8) {
            count -= 8;
            to[length++] = (uint8_t)(bits >> count);
        }
    }
    to[length] = 0;
    out->length = length;
    return count != 6;
}
