/* value: see value.h. */
#include "base/input/value.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "base/check.h"

bool value_switch(const char *text, bool *out)
{
    static const char *const words[] = {"false", "true", "no", "yes", "off", "on", "0", "1"};
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        if (strcasecmp(text, words[i]) == 0) {
            *out = i % 2 == 1;
            return true;
        }
    }
    return false;
}

static int position_of(const char *words, const char *word)
{
    const size_t length = strlen(word);
    for (int position = 0;; position++) {
        const char *end = strchrnul(words, '|');
        if ((size_t)(end - words) == length && memcmp(words, word, length) == 0) {
            return position;
        }
        if (*end == '\0') {
            return -1;
        }
        words = end + 1;
    }
}

int value_choice(const char *words, const char *text)
{
    const int position = position_of(words, text);
    bool is_on;
    return position < 0 && value_switch(text, &is_on) ? position_of(words, is_on ? "on" : "off") : position;
}

/* ---- numbers ----------------------------------------------------------------------------------------------------- */

/* Passes `word` if the text goes on with it. */
static bool take(const char **at, const char *word)
{
    const size_t length = strlen(word);
    const bool is_there = strncmp(*at, word, length) == 0;
    *at += is_there ? length : 0;
    return is_there;
}

/* Passes `least` to `most` digits; -1: there are fewer. */
static int take_digits(const char **at, int least, int most)
{
    int number = 0, count = 0;
    for (; count < most && isdigit((unsigned char)**at); count++) {
        number = number * 10 + (*(*at)++ - '0');
    }
    return count >= least ? number : -1;
}

/* The power of ten that follows a number's digits; -1: a broken one. */
static int take_exponent(const char **at)
{
    if (take(at, "e") || take(at, "E")) {
        (void)take(at, "+");
        return take_digits(at, 1, 2);
    }
    return take(at, "k") ? 3 : take(at, "M") ? 6 : take(at, "B") ? 9 : 0;
}

/* Appends a digit. A number above the maximum stays above it. */
static uint64_t with_digit(uint64_t number, int digit)
{
    return number > VALUE_COUNT_MAX ? number : number * 10 + (uint64_t)digit;
}

static bool take_count(const char **at, uint64_t *out)
{
    uint64_t number = 0;
    (void)take(at, "+");
    do {
        if (!isdigit((unsigned char)**at)) {
            return false;
        }
        number = with_digit(number, *(*at)++ - '0');
    } while (take(at, "_") || isdigit((unsigned char)**at));
    const bool has_point = take(at, ".");
    const char *fraction = *at;
    const size_t decimals = strspn(fraction, "0123456789");
    *at += decimals;
    const int exponent = take_exponent(at);
    if (exponent < 0 || (has_point && decimals == 0) ||
        (exponent == 0 && decimals == 3)) { /* 1.000 may be a thousand */
        return false;
    }
    const size_t shifted = (size_t)exponent;
    for (size_t i = 0; i < shifted; i++) {
        number = with_digit(number, i < decimals ? fraction[i] - '0' : 0);
    }
    *out = number;
    return number <= VALUE_COUNT_MAX && (decimals <= shifted || strspn(fraction + shifted, "0") == decimals - shifted);
}

static bool read_count(const char *text, const char *unit, uint64_t *out)
{
    uint64_t number;
    if (!take_count(&text, &number) || (*text != '\0' && strcmp(text, unit) != 0)) {
        return false;
    }
    *out = number;
    return true;
}

bool value_count(const char *text, uint64_t *out)
{
    return read_count(text, "", out);
}

bool value_bytes(const char *text, uint64_t *out)
{
    static const char prefixes[] = "kmgt";
    char *end;
    double value = strtod(text, &end);
    if (end != text + strspn(text, "0123456789.eE"))
        return false;
    end += *end == ' ';
    const char *prefix = *end != '\0' ? strchr(prefixes, tolower((unsigned char)*end)) : NULL;
    if (prefix != NULL) {
        const bool is_binary = *++end == 'i' || *end == 'I';
        value = round(value * pow(is_binary ? 1024 : 1000, (double)(prefix - prefixes + 1)));
        end += is_binary;
    }
    if ((*end != '\0' && strcasecmp(end, "b") != 0) || value < 1 || value > 1e18 || value != floor(value))
        return false;
    *out = (uint64_t)value;
    return true;
}

bool value_is_in_mib(const char *name)
{
    return strstr(name, "mib") != NULL;
}

bool value_takes_binary_k(const char *name)
{
    return strstr(name, "context") != NULL || strstr(name, "pool") != NULL;
}

uint64_t value_unit_us(const char *name)
{
    const char *last = strrchr(name, strchr(name, '_') != NULL ? '_' : '-');
    static const uint64_t units_us[] = {0, 1, 1000, VALUE_SECOND_US};
    const size_t at = last != NULL ? (size_t)position_of("us|ms|s", last + 1) + 1 : 0;
    return at < COUNT_OF(units_us) ? units_us[at] : 0;
}

bool value_count_of(const char *name, const char *text, uint64_t *out)
{
    const uint64_t unit_us = value_unit_us(name), mib = 1 << 20;
    uint64_t bytes;
    const char *at = text;
    const int count = take_digits(&at, 1, 9);
    if (value_takes_binary_k(name) && count >= 0 && strcmp(at, "K") == 0) {
        *out = (uint64_t)count * 1024;
        return true;
    }
    if (!value_is_in_mib(name)) {
        return value_count(text, out) || (unit_us != 0 && value_duration(text, unit_us, out));
    }
    if (strpbrk(text, "iIbB") != NULL && value_bytes(text, &bytes) && bytes >= 1000000) {
        *out = (bytes + mib - 1) / mib;
        return true;
    }
    return strpbrk(text, "kMB") == NULL && value_count(text, out);
}

bool value_range(const char *text, uint64_t *least, uint64_t *most)
{
    char first[32] = "";
    uint64_t from, to;
    const char *dots = strstr(text, "..");
    if (dots == NULL || (size_t)(dots - text) >= sizeof(first) || dots[2] == '.') {
        return false;
    }
    memcpy(first, text, (size_t)(dots - text));
    if (!value_count(first, &from) || !value_count(dots + 2, &to) || from > to) {
        return false;
    }
    *least = from;
    *most = to;
    return true;
}

bool value_per_minute(const char *text, uint64_t *out)
{
    return read_count(text, "/min", out);
}

/* ---- times ------------------------------------------------------------------------------------------------------- */

/* The start of the day, in seconds since 1970. */
static bool take_date(const char **at, int64_t *seconds)
{
    const char separator[] = {(*at)[strspn(*at, "0123456789")], '\0'};
    const bool is_day_first = separator[0] == '.';
    if (!is_day_first && separator[0] != '-' && separator[0] != '/') {
        return false;
    }
    const int first = is_day_first ? take_digits(at, 1, 2) : take_digits(at, 4, 4);
    const int month = take(at, separator) ? take_digits(at, 1, 2) : -1;
    const int last = !take(at, separator) ? -1 : is_day_first ? take_digits(at, 4, 4) : take_digits(at, 1, 2);
    const int year = is_day_first ? last : first, day = is_day_first ? first : last;
    struct tm parts = {.tm_year = year - 1900, .tm_mon = month - 1, .tm_mday = day};
    *seconds = timegm(&parts); /* turns February 30 into a day of March */
    return year >= 0 && parts.tm_mon == month - 1 && parts.tm_mday == day;
}

static bool take_clock(const char **at, struct value_time *time)
{
    const int hour = take_digits(at, 1, 2), minute = take(at, ":") ? take_digits(at, 1, 2) : -1;
    const bool has_second = take(at, ":");
    const int second = has_second ? take_digits(at, 1, 2) : 0;
    if (has_second && (take(at, ".") || take(at, ","))) {
        for (double unit = 0.1; isdigit((unsigned char)**at); (*at)++) {
            time->fraction += unit * (**at - '0');
            unit /= 10;
        }
    }
    time->seconds += (hour * 60 + minute) * 60 + second;
    return hour >= 0 && hour < 24 && minute >= 0 && minute < 60 && second >= 0 && second <= 60;
}

static bool take_zone(const char **at, struct value_time *time)
{
    (void)take(at, " ");
    if (take(at, "Z") || take(at, "z") || take(at, "UTC")) {
        return true;
    }
    const int sign = take(at, "+") ? 1 : take(at, "-") ? -1 : 0;
    const int hours = take_digits(at, 2, 2), minutes = take(at, ":") || **at != '\0' ? take_digits(at, 2, 2) : 0;
    time->seconds -= (int64_t)sign * (hours * 60 + minutes) * 60;
    return sign != 0 && hours >= 0 && hours < 24 && minutes >= 0 && minutes < 60;
}

bool value_time(const char *text, struct value_time *out)
{
    struct value_time time = {0};
    if (!take_date(&text, &time.seconds)) {
        return false;
    }
    time.has_clock = take(&text, "T") || take(&text, "t") || take(&text, " ");
    if (time.has_clock && !take_clock(&text, &time)) {
        return false;
    }
    time.has_zone = time.has_clock && *text != '\0';
    if ((time.has_zone && !take_zone(&text, &time)) || *text != '\0') {
        return false;
    }
    *out = time;
    return true;
}

bool value_instant(const char *text, uint64_t *seconds)
{
    struct value_time time;
    const bool is_iso = strspn(text, "0123456789-") == strlen("2026-12-01");
    if (!is_iso || !value_time(text, &time) || time.has_clock != time.has_zone || time.seconds < 0) {
        return false;
    }
    *seconds = (uint64_t)time.seconds;
    return true;
}

bool value_seconds(const char *text, double *out)
{
    static const struct {
        const char *name;
        double seconds;
    } units[] = {{"us", 1e-6}, {"ms", 1e-3}, {"s", 1}, {"m", 60}, {"h", 3600}, {"d", 86400}};
    double sum = 0;
    for (const char *at = strcmp(text, "0") == 0 ? "" : text; *at != '\0';) {
        char *end;
        const double number = strtod(at, &end);
        size_t unit = 0;
        while (unit < COUNT_OF(units) && strncmp(end, units[unit].name, strlen(units[unit].name)) != 0)
            unit++;
        if (end == at || end != at + strspn(at, "0123456789.") || unit == COUNT_OF(units))
            return false;
        sum += number * units[unit].seconds;
        at = end + strlen(units[unit].name);
    }
    if (text[0] == '\0' || sum > 100.0 * 365 * 86400)
        return false;
    *out = sum;
    return true;
}

bool value_duration(const char *text, uint64_t unit_us, uint64_t *out)
{
    const double unit_s = (double)unit_us / 1e6;
    double seconds;
    /* To the microsecond, since 1.1h is not exactly 3960 in binary. */
    if (!value_seconds(text, &seconds) || fabs(remainder(seconds, unit_s)) > 0.5e-6) {
        return false;
    }
    *out = (uint64_t)round(seconds / unit_s);
    return true;
}

bool value_ends_with_any(struct bytes text, const char *choices)
{
    for (size_t length; *choices != '\0'; choices += length + (choices[length] == '|')) {
        length = strcspn(choices, "|");
        if (bytes_ends_with(text, bytes_of(choices, length))) {
            return true;
        }
    }
    return false;
}
