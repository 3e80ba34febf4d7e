/* value: switches, whole numbers, sizes and times as people and their tools write them.
 *
 * Flags, configuration files, the fleet file and tables all read their values here, so a spelling means the same in each.
 * What could mean two things is refused: "1.000", "20,000", "01/02/2027". Each function takes the whole text, and writes
 * its result only on success. Pure. */
#ifndef SHOAL_BASE_INPUT_VALUE_H
#define SHOAL_BASE_INPUT_VALUE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

#define VALUE_COUNT_MAX UINT64_C(1000000000000000)
#define VALUE_SECOND_US UINT64_C(1000000)

/* true, yes, on or 1, and false, no, off or 0, in any case. */
bool value_switch(const char *text, bool *out);
/* The position of a word in "a|b|c"; -1: it is not there. Every spelling of a switch stands for the words on and off. */
int value_choice(const char *words, const char *text);
/* Whether the text ends with one of "a|b|c". */
bool value_ends_with_any(struct bytes text, const char *choices);

/* A whole number up to VALUE_COUNT_MAX: 5000, 5_000, 5000.0, 5e3, 5k, 1.5M or 2B. */
bool value_count(const char *text, uint64_t *out);
/* A size above 0: "98MB", "4.5 GiB", "100M" or a whole number of bytes, in any case. */
bool value_bytes(const char *text, uint64_t *out);
/* The unit that a setting's name states: "tier-mib"; "drain-s" or "ttft_ms". 0: it is not a duration. */
bool value_is_in_mib(const char *name);
uint64_t value_unit_us(const char *name);
/* A context or a KV pool, where 32K is 32,768. */
bool value_takes_binary_k(const char *name);
/* value_count for the setting `name`, a duration that comes to a whole number of its unit, or a size, rounded up: 5m, 4GB. One
 * that is counted in MiB takes no bare letter: 512M would be a million times too much. */
bool value_count_of(const char *name, const char *text, uint64_t *out);
/* Two of value_count with ".." between them, the first not above the second: 0..8. */
bool value_range(const char *text, uint64_t *least, uint64_t *most);
/* value_count, which "/min" may follow. */
bool value_per_minute(const char *text, uint64_t *out);
/* A length of time up to a hundred years: numbers, each with us, ms, s, m, h or d after it: "50ms", "1.5s", "1h30m"; or "0". */
bool value_seconds(const char *text, double *out);
/* value_seconds as a whole number of units: 1.5h is 5400 of VALUE_SECOND_US, and 1.5s is refused. */
bool value_duration(const char *text, uint64_t unit_us, uint64_t *out);

struct value_time {
    int64_t seconds; /* since 1970; in UTC where the text has no zone */
    double fraction; /* of a second */
    bool has_clock, has_zone;
};
/* A date (2027-03-01, 2027/03/01 or 01.03.2027); then perhaps, after a T or a space, 09:30, 09:30:00 or 09:30:00.25; then
 * perhaps Z, UTC, +02, +0200 or +02:00. */
bool value_time(const char *text, struct value_time *out);
/* Seconds since 1970 of "2026-12-01", where the day begins in UTC, or of such a date with a time and its zone. */
bool value_instant(const char *text, uint64_t *seconds);

#endif
