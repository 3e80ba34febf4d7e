/* anthropic_models: see anthropic_models.h. */
#include "router/anthropic/anthropic_models.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/json.h"

enum { DAY_S = 86400 };

static uint64_t days_of_year(uint64_t year)
{
    return year % 4 == 0 && (year % 100 != 0 || year % 400 == 0) ? 366 : 365;
}

/* In UTC, as RFC 3339 has it. */
static void write_time(struct buf *out, uint64_t time_s)
{
    static const uint64_t month_days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    const uint64_t known_s = MIN_OF(time_s, (uint64_t)253402300799); /* the year 9999 ends */
    uint64_t days = known_s / DAY_S, year = 1970, month = 0;
    for (; days >= days_of_year(year); year++) {
        days -= days_of_year(year);
    }
    for (uint64_t length; days >= (length = month_days[month] + (month == 1 && days_of_year(year) == 366)); month++) {
        days -= length;
    }
    const uint64_t second = known_s % DAY_S;
    buf_printf(out, "\"%04" PRIu64 "-%02" PRIu64 "-%02" PRIu64 "T%02" PRIu64 ":%02" PRIu64 ":%02" PRIu64 "Z\"", year,
               month + 1, days + 1, second / 3600, second / 60 % 60, second % 60);
}

void anthropic_write_model(struct buf *out, struct bytes name, uint64_t created_s, uint64_t context)
{
    buf_append_text(out, "{\"type\":\"model\",\"id\":");
    json_write_string(out, name);
    buf_append_text(out, ",\"display_name\":");
    json_write_string(out, name);
    buf_append_text(out, ",\"created_at\":");
    write_time(out, created_s);
    buf_append_text(out, ",\"lifecycle\":\"active\"");
    if (context > 0) {
        buf_printf(out, ",\"max_input_tokens\":%" PRIu64 ",\"max_tokens\":%" PRIu64, context, context);
    }
    buf_append_u8(out, '}');
}
