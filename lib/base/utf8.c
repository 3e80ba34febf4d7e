/* utf8: decoding, validation and replacement all go through utf8_measure, so they cannot disagree. */
#include "base/utf8.h"

#include <string.h>

#include "base/check.h"

static const uint8_t REPLACEMENT[3] = {0xef, 0xbf, 0xbd};

int utf8_decode(struct bytes text, uint32_t *code_point)
{
    const int length = utf8_measure(text);
    if (length <= 0)
        return length;
    uint32_t value = length == 1 ? text.data[0] : text.data[0] & (0x7fU >> length);
    for (int i = 1; i < length; i++)
        value = value << 6 | (text.data[i] & 0x3fU);
    *code_point = value;
    return length;
}

/* Eight ASCII bytes at a time. */
size_t utf8_valid_prefix(struct bytes text)
{
    size_t at = 0;
    while (at < text.length) {
        uint64_t eight;
        if (text.length - at >= sizeof eight) {
            memcpy(&eight, text.data + at, sizeof eight);
            if ((eight & 0x8080808080808080U) == 0) {
                at += sizeof eight;
                continue;
            }
        }
        int length = utf8_measure(bytes_of(text.data + at, text.length - at));
        if (length <= 0)
            break;
        at += (size_t)length;
    }
    return at;
}

bool utf8_valid(struct bytes text)
{
    return utf8_valid_prefix(text) == text.length;
}

size_t utf8_encode(uint32_t code_point, uint8_t out[4])
{
    CHECK(code_point <= 0x10ffff && (code_point < 0xd800 || code_point > 0xdfff));
    if (code_point < 0x80) {
        out[0] = (uint8_t)code_point;
        return 1;
    }
    size_t length = code_point < 0x800 ? 2 : code_point < 0x10000 ? 3 : 4;
    for (size_t i = length - 1; i > 0; i--) {
        out[i] = (uint8_t)(0x80 | (code_point & 0x3f));
        code_point >>= 6;
    }
    out[0] = (uint8_t)((0xf00 >> length & 0xff) | code_point);
    return length;
}

void utf8_replace(struct bytes text, struct buf *out)
{
    while (text.length > 0) {
        size_t good = utf8_valid_prefix(text);
        buf_append(out, text.data, good);
        text = bytes_of(text.data + good, text.length - good);
        if (text.length == 0)
            return;
        int bad = utf8_measure(text);
        CHECK(bad <= 0);
        size_t skip = bad == 0 ? text.length : (size_t)-bad; /* a cut-off sequence at the end is one U+FFFD */
        buf_append(out, REPLACEMENT, sizeof REPLACEMENT);
        text = bytes_of(text.data + skip, text.length - skip);
    }
}
