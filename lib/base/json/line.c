/* line: see line.h. */
#include "base/json/line.h"

#include "base/utf8.h"

void json_line_append(struct buf *out, struct bytes json)
{
    size_t copied = 0;
    for (size_t at = 0; at < json.length; at++) {
        uint32_t code = 0;
        const int length = json.data[at] >= 0xc2 ? utf8_decode(bytes_of(json.data + at, json.length - at), &code) : 0;
        if (length > 0 && (code == 0x85 || code == 0x2028 || code == 0x2029)) {
            buf_append(out, json.data + copied, at - copied);
            buf_printf(out, "\\u%04x", (unsigned)code);
            copied = at + (size_t)length;
        }
    }
    if (copied < json.length) {
        buf_append(out, json.data + copied, json.length - copied);
    }
}
