/* cli/common/json_member.c: see json_member.h. */
#include "cli/common/json_member.h"

#include "base/json/json.h"
#include "cli/common/times.h"

void json_member_text(struct buf *out, const char *key, struct bytes text)
{
    buf_printf(out, "\"%s\": ", key);
    if (text.length > 0) {
        json_write_string(out, text);
    } else {
        buf_append_text(out, "null");
    }
}

void json_member_time(struct buf *out, const char *key, uint64_t seconds)
{
    char text[TIMES_BYTES];
    json_member_text(out, key, seconds != 0 ? bytes_of_text(times_write(seconds, text)) : (struct bytes){0});
}
