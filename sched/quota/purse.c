/* purse: see purse.h. */
#include "sched/quota/purse.h"

enum { HOUR_S = 3600, DAY_H = 24, YEAR_FIRST = 1970, YEAR_MONTHS = 12, NEARLY_ALL = 95 };

const char *purse_kind_name(enum purse_kind kind)
{
    static const char *const names[PURSE_KINDS] = {"day",        "month",        "total",
                                                   "tokens-day", "tokens-month", "tokens-total"};
    CHECK(kind < PURSE_KINDS);
    return names[kind];
}

bool purse_is_of_tokens(enum purse_kind kind)
{
    return kind >= PURSE_DAY_TOKENS;
}

static bool is_leap(uint64_t year)
{
    return (year % 4 == 0 && year % 100 != 0) || year % 400 == 0;
}

static uint64_t days_of(uint64_t month)
{
    static const uint8_t days[YEAR_MONTHS] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    return days[month % YEAR_MONTHS] + (month % YEAR_MONTHS == 1 && is_leap(YEAR_FIRST + month / YEAR_MONTHS));
}

/* Days from 1970 to the start of a later year. */
static uint64_t days_before(uint64_t years)
{
    const uint64_t last = YEAR_FIRST + years - 1;
    return 365 * years + (last / 4 - last / 100 + last / 400) - (1969 / 4 - 1969 / 100 + 1969 / 400);
}

uint64_t purse_window(enum purse_kind kind, uint64_t hour)
{
    const uint64_t day = hour / DAY_H;
    if (kind == PURSE_TOTAL || kind == PURSE_TOTAL_TOKENS)
        return 0;
    if (kind == PURSE_DAY || kind == PURSE_DAY_TOKENS)
        return day;
    uint64_t years = day / 366; /* or one more, or a few: */
    while (days_before(years + 1) <= day)
        years++;
    uint64_t month = YEAR_MONTHS * years;
    for (uint64_t left = day - days_before(years); left >= days_of(month); month++)
        left -= days_of(month);
    return month;
}

uint64_t purse_window_end_s(enum purse_kind kind, uint64_t window)
{
    if (kind == PURSE_TOTAL || kind == PURSE_TOTAL_TOKENS)
        return UINT64_MAX;
    uint64_t days = window + 1;
    if (kind == PURSE_MONTH || kind == PURSE_MONTH_TOKENS) {
        days = days_before(window / YEAR_MONTHS);
        for (uint64_t month = window / YEAR_MONTHS * YEAR_MONTHS; month <= window; month++)
            days += days_of(month);
    }
    return days * DAY_H * HOUR_S;
}

unsigned purse_mark_percent(unsigned mark)
{
    static const uint8_t percents[PURSE_MARKS] = {50, 80, 100};
    CHECK(mark < PURSE_MARKS);
    return percents[mark];
}

/* Rounded up; without an overflow for any limit. */
static uint64_t part_of(uint64_t limit, unsigned percent)
{
    return limit / 100 * percent + (limit % 100 * percent + 99) / 100;
}

unsigned purse_marks(uint64_t spent, uint64_t limit, bool is_used_up)
{
    unsigned marks = 0;
    for (unsigned mark = 0; mark < PURSE_MARKS; mark++) {
        marks |= (unsigned)(spent >= part_of(limit, purse_mark_percent(mark))) << mark;
    }
    return is_used_up && spent >= part_of(limit, NEARLY_ALL) ? (unsigned)PURSE_MARKS_ALL : marks;
}

bool purse_version_is_newer(struct purse_version version, struct purse_version than)
{
    return version.incarnation != than.incarnation ? version.incarnation > than.incarnation
                                                   : version.index > than.index;
}

struct purse purse_first(const struct purse_row *row, uint64_t incarnation)
{
    const struct purse_version said = row->said.version;
    return (struct purse){
        .version = {.incarnation = incarnation, .index = said.incarnation == incarnation ? said.index : 0},
        .spent = row->said.spent,
        .ceiling = MAX_OF(row->said.ceiling, row->said.spent)};
}

static bool is_stated_anew(const struct purse *purse, struct purse_version said, struct purse_version now)
{
    return purse->version.incarnation != now.incarnation && said.incarnation == now.incarnation && said.index == 0;
}

bool purse_apply(struct purse *purse, const struct purse_row *row, struct purse_version now, uint64_t limit,
                 uint64_t *held)
{
    const struct purse before = *purse;
    const bool is_anew = is_stated_anew(purse, row->said.version, now);
    bool raised = false;
    purse->spent = MAX_OF(purse->spent, row->said.spent);
    if (is_anew) {
        purse->ceiling = row->said.ceiling;
    } else if (!purse_version_is_newer(row->said.version, purse->version) &&
               !purse_version_is_newer(purse->version, row->said.version)) {
        purse->ceiling = MIN_OF(purse->ceiling, row->said.ceiling);
        const uint64_t others = *held - before.ceiling;
        raised = row->raise_to > purse->ceiling && others <= limit && row->raise_to <= limit - others;
        purse->ceiling = raised ? row->raise_to : purse->ceiling;
    }
    purse->ceiling = MAX_OF(purse->ceiling, purse->spent); /* overspending raises the ceiling */
    *held += purse->ceiling - before.ceiling;
    /* A ceiling that was lowered and raised back needs a new version, too: the router has the lower one. */
    const bool changed = is_anew || raised || purse->ceiling != before.ceiling;
    if (changed)
        purse->version = now;
    return changed || purse->spent != before.spent;
}
