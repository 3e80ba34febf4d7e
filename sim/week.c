/* week: see week.h. */
#include "sim/week.h"

#include <math.h>

#include "base/check.h"

enum { HOUR_S = 3600, DAY_HOURS = 24, DAYS = 7 };

void week_add(struct week_usage *usage, const struct proto_usage_row *row)
{
    const size_t at = row->hour % WEEK_JUDGED_HOURS;
    usage->computed[at] += (float)(row->input_tokens - MIN_OF(row->cached_tokens, row->input_tokens));
    usage->written[at] += (float)row->output_tokens;
}

/* By the hour from Monday 00:00. Prompts and answers are judged apart, so no price of either is needed. */
static void find_needs(const struct week_usage *usage, struct schedule_range range, uint32_t needs[WEEK_HOURS])
{
    float computed_most = 1;
    float written_most = 1;
    for (size_t at = 0; at < WEEK_JUDGED_HOURS; at++) {
        computed_most = fmaxf(computed_most, usage->computed[at]);
        written_most = fmaxf(written_most, usage->written[at]);
    }
    for (uint64_t at = 0; at < WEEK_JUDGED_HOURS; at++) {
        const float share = fmaxf(usage->computed[at] / computed_most, usage->written[at] / written_most);
        const uint32_t replicas = share > 0 ? (uint32_t)fmaxf(ceilf((float)range.most * sqrtf(share)), 2) : 0;
        uint32_t *need = &needs[schedule_week_s(at * HOUR_S, 0) / HOUR_S];
        *need = MAX_OF(*need, replicas);
    }
}

/* The shortest window from that hour of the day that has all hours which need more than `least`. */
static struct schedule_window cover(const uint32_t needs[WEEK_HOURS], uint32_t least, uint32_t from)
{
    struct schedule_window window = {.from_s = from * HOUR_S};
    for (uint32_t since = 0; since < WEEK_HOURS; since++) {
        if (needs[(from + since) % WEEK_HOURS] > least) {
            window.days |= 1U << since / DAY_HOURS;
            window.length_s = MAX_OF(window.length_s, (since % DAY_HOURS + 1) * HOUR_S);
        }
    }
    return window;
}

struct week_plan week_plan(const struct week_usage *usage, struct schedule_range range)
{
    uint32_t needs[WEEK_HOURS] = {0};
    struct week_plan best = {.saved = 0};
    find_needs(usage, range, needs);
    for (const uint32_t *least = needs; least < needs + WEEK_HOURS; least++) {
        for (uint32_t from = 0; *least < range.least && from < DAY_HOURS; from++) {
            struct schedule_window busy = cover(needs, *least, from);
            const double quiet = 1 - (double)__builtin_popcount(busy.days) * busy.length_s / SCHEDULE_WEEK_S;
            const double saved = quiet * (range.least - *least) / range.least;
            busy.range = range;
            const bool has_form = from == 0 || busy.length_s < DAY_HOURS * HOUR_S; /* 08:00-08:00 is refused */
            best = has_form && saved > best.saved ? (struct week_plan){busy, *least, saved} : best;
        }
    }
    return best;
}

void week_write_window(const struct schedule_window *window, struct buf *out)
{
    const char *separator = "";
    for (unsigned first = 0, last = 0; first < DAYS; first = ++last) {
        if ((window->days >> first & 1U) == 0) {
            continue;
        }
        while ((window->days >> (last + 1) & 1U) != 0) {
            last++;
        }
        buf_printf(out, "%s%s%s%s", separator, schedule_days[first], last > first ? "-" : "",
                   last > first ? schedule_days[last] : "");
        separator = ",";
    }
    const uint32_t until = (window->from_s + window->length_s) / HOUR_S;
    buf_printf(out, " %02u:00-%02u:00", window->from_s / HOUR_S, until > DAY_HOURS ? until - DAY_HOURS : until);
}
