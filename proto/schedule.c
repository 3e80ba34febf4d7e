/* schedule: see schedule.h. */
#include "proto/schedule.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/input/value.h"

enum { DAY_S = 86400, DAYS = 7, WORD_BYTES = 32, REPLICAS_MAX = 4096 };
enum { LEAD_LEAST_S = 60, LEAD_UNKNOWN_S = 600, LEAD_MOST_S = 7200 };

const char *const schedule_days[DAYS] = {"mon", "tue", "wed", "thu", "fri", "sat", "sun"};

/* ---- reading */

/* Takes what stands before the first of the marks, and that mark. */
static struct bytes take_until(struct bytes *text, const char *marks)
{
    size_t length = 0;
    *text = bytes_trim(*text, BYTES_BLANKS);
    while (length < text->length && strchr(marks, text->data[length]) == NULL) {
        length++;
    }
    const struct bytes word = bytes_of(text->data, length);
    *text = length < text->length ? bytes_of(text->data + length + 1, text->length - length - 1) : BYTES_LITERAL("");
    return word;
}

/* DAYS: it is none. */
static unsigned day_of(struct bytes word)
{
    unsigned day = 0;
    while (day < DAYS && (word.length != 3 || strncasecmp((const char *)word.data, schedule_days[day], 3) != 0)) {
        day++;
    }
    return day;
}

/* 0: they can't be read. */
static unsigned read_days(struct bytes text)
{
    unsigned days = 0;
    if (text.length == 5 && strncasecmp((const char *)text.data, "daily", 5) == 0) {
        return (1U << DAYS) - 1;
    }
    while (text.length > 0) {
        struct bytes span = bytes_trim(take_until(&text, ","), BYTES_BLANKS);
        const bool is_span = span.length > 3;
        const unsigned first = day_of(bytes_trim(take_until(&span, "-"), BYTES_BLANKS));
        const unsigned last = is_span ? day_of(bytes_trim(span, BYTES_BLANKS)) : first;
        if (first == DAYS || last == DAYS) {
            return 0;
        }
        for (unsigned day = first; day != last; day = (day + 1) % DAYS) {
            days |= 1U << day;
        }
        days |= 1U << last;
    }
    return days;
}

static bool read_digits(struct bytes text, size_t least, uint32_t *out)
{
    *out = 0;
    if (text.length < least || text.length > 2 || bytes_trim(text, "0123456789").length > 0) {
        return false;
    }
    for (size_t i = 0; i < text.length; i++) {
        *out = *out * 10 + (uint32_t)(text.data[i] - '0');
    }
    return true;
}

static bool read_clock(struct bytes text, uint32_t *seconds)
{
    uint32_t hours = 0;
    uint32_t minutes = 0;
    const bool is_read = read_digits(take_until(&text, ":"), 1, &hours) && read_digits(text, 2, &minutes);
    *seconds = 3600 * hours + 60 * minutes;
    return is_read && minutes < 60 && *seconds <= DAY_S;
}

static bool read_range(struct bytes text, struct schedule_range *out)
{
    char word[WORD_BYTES];
    uint64_t least = 0;
    uint64_t most = 0;
    if (strlen(bytes_to_text(word, sizeof(word), text)) != text.length) {
        return false;
    }
    if (!value_range(word, &least, &most) && value_count(word, &most)) {
        least = most;
    }
    *out = (struct schedule_range){(uint32_t)least, (uint32_t)most};
    return most >= 1 && most <= REPLICAS_MAX && least <= most;
}

static const char *read_window(struct bytes text, struct schedule_window *out)
{
    uint32_t until_s = 0;
    size_t days_length = 0; /* the days may have blanks between them, and end where the hours begin */
    while (days_length < text.length && !isdigit(text.data[days_length])) {
        days_length++;
    }
    out->days = read_days(bytes_trim(bytes_of(text.data, days_length), BYTES_BLANKS));
    text = bytes_of(text.data + days_length, text.length - days_length);
    if (out->days == 0) {
        return "must begin each window with its days, such as mon-fri, sat,sun or daily";
    }
    struct bytes hours = take_until(&text, BYTES_BLANKS);
    if (!read_clock(take_until(&hours, "-"), &out->from_s) || !read_clock(hours, &until_s) || out->from_s == DAY_S ||
        out->from_s == until_s) {
        return "must have each window's hours after its days, such as 08:00-18:00 or 00:00-24:00";
    }
    out->length_s = until_s + (until_s < out->from_s ? DAY_S : 0) - out->from_s;
    text = bytes_trim(text, BYTES_BLANKS);
    if (bytes_is(text, "0") || bytes_is(text, "0..0")) {
        return "must allow 1 replica or more in each window; with 0..1, the model scales to zero after --idle";
    }
    if (!read_range(text, &out->range)) {
        return "must end each window with a range of replicas, such as 4..8 or 0..1, and have a ; before the next";
    }
    return NULL;
}

const char *schedule_read(struct bytes text, struct schedule *out)
{
    const struct bytes zone = take_until(&text, BYTES_BLANKS);
    *out = (struct schedule){.count = 0};
    if (strlen(bytes_to_text(out->zone, sizeof(out->zone), zone)) != zone.length || read_days(zone) != 0 ||
        text.length == 0) {
        return "must be a time zone and windows, as in 'Europe/Berlin mon-fri 08:00-18:00 4..8'";
    }
    while (text.length > 0) {
        if (out->count == SCHEDULE_WINDOWS_MAX) {
            return "has more than 16 windows";
        }
        const char *fault = read_window(take_until(&text, ";"), &out->windows[out->count++]);
        if (fault != NULL) {
            return fault;
        }
    }
    return NULL;
}

bool schedule_read_time(struct bytes text, uint32_t *week_s)
{
    const unsigned day = day_of(take_until(&text, BYTES_BLANKS));
    const bool is_read = day < DAYS && read_clock(text, week_s);
    *week_s = is_read ? (*week_s + day * DAY_S) % SCHEDULE_WEEK_S : 0;
    return is_read;
}

/* ---- the range at a time */

uint32_t schedule_week_s(uint64_t time_s, int32_t offset_s)
{
    const int64_t thursday_s = (int64_t)3 * DAY_S; /* on which 1970 began */
    return (uint32_t)(((int64_t)(time_s % SCHEDULE_WEEK_S) + offset_s + thursday_s) % SCHEDULE_WEEK_S);
}

struct schedule_range schedule_hull(const struct schedule *schedule)
{
    struct schedule_range all = {UINT32_MAX, 0};
    for (size_t i = 0; i < schedule->count; i++) {
        all.least = MIN_OF(all.least, schedule->windows[i].range.least);
        all.most = MAX_OF(all.most, schedule->windows[i].range.most);
    }
    return all;
}

/* The position of the first window that has that time; the count if none has. */
static size_t window_at(const struct schedule *schedule, uint32_t week_s)
{
    for (size_t i = 0; i < schedule->count; i++) {
        const struct schedule_window *it = &schedule->windows[i];
        const uint32_t since_s = (week_s + SCHEDULE_WEEK_S - it->from_s) % SCHEDULE_WEEK_S; /* it began on Monday */
        if ((it->days >> (since_s / DAY_S) & 1U) != 0 && since_s % DAY_S < it->length_s) {
            return i;
        }
    }
    return schedule->count;
}

static struct schedule_range range_at(const struct schedule *schedule, struct schedule_range usual, uint32_t week_s)
{
    const size_t at = window_at(schedule, week_s);
    if (at == schedule->count) {
        return usual;
    }
    const struct schedule_range range = schedule->windows[at].range;
    const uint32_t most = MIN_OF(MAX_OF(range.most, usual.least), usual.most);
    return (struct schedule_range){MIN_OF(MAX_OF(range.least, usual.least), most), most};
}

uint32_t schedule_next_edge_s(const struct schedule *schedule, uint32_t week_s)
{
    uint32_t next_s = DAY_S;
    for (const struct schedule_window *it = schedule->windows; it < schedule->windows + schedule->count; it++) {
        next_s = MIN_OF(next_s, DAY_S - (week_s + DAY_S - it->from_s) % DAY_S);
        next_s = MIN_OF(next_s, DAY_S - (week_s + 2 * DAY_S - it->from_s - it->length_s) % DAY_S);
    }
    return next_s;
}

uint32_t schedule_next_range(const struct schedule *schedule, struct schedule_range usual, uint32_t week_s,
                             struct schedule_range *next)
{
    const struct schedule_range now = range_at(schedule, usual, week_s);
    for (uint32_t ahead_s = 0; ahead_s < SCHEDULE_WEEK_S;) {
        ahead_s += schedule_next_edge_s(schedule, week_s + ahead_s);
        *next = range_at(schedule, usual, week_s + ahead_s);
        if (next->least != now.least || next->most != now.most) {
            return ahead_s;
        }
    }
    return 0;
}

size_t schedule_find_hidden(const struct schedule *schedule, size_t *behind)
{
    bool decides[SCHEDULE_WINDOWS_MAX + 1] = {false};
    for (uint32_t week_s = 0; week_s < SCHEDULE_WEEK_S; week_s += schedule_next_edge_s(schedule, week_s)) {
        decides[window_at(schedule, week_s)] = true;
    }
    for (size_t i = 0; i < schedule->count; i++) {
        const struct schedule_window *it = &schedule->windows[i];
        if (!decides[i]) {
            *behind = window_at(schedule, (uint32_t)__builtin_ctz(it->days) * DAY_S + it->from_s);
            return i;
        }
    }
    return schedule->count;
}

struct schedule_range schedule_range(const struct schedule *schedule, struct schedule_range usual, uint32_t week_s,
                                     uint64_t start_ms)
{
    const uint64_t lead_s =
        start_ms == 0 ? LEAD_UNKNOWN_S : MIN_OF(LEAD_LEAST_S + start_ms / 500, (uint64_t)LEAD_MOST_S);
    struct schedule_range range = range_at(schedule, usual, week_s);
    for (uint32_t ahead_s = 60 - week_s % 60; ahead_s <= lead_s; ahead_s += 60) { /* windows begin at whole minutes */
        range.least = MAX_OF(range.least, range_at(schedule, usual, week_s + ahead_s).least);
    }
    range.most = MAX_OF(range.most, range.least);
    return range;
}
