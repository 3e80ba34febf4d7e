/* Schedules: their text, and the range at a time of the week. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/check.h"
#include "base/os/zone.h"
#include "proto/schedule.h"

static const char week[] = "Europe/Berlin mon-fri 08:00-18:00 4..8; sat,sun 10:00-14:00 2; fri-sun 22:00-06:00 0..1";

static struct schedule_range range_at(const char *time, uint64_t start_ms)
{
    struct schedule schedule;
    uint32_t week_s = 0;
    assert_null(schedule_read(bytes_of_text(week), &schedule));
    assert_true(schedule_read_time(bytes_of_text(time), &week_s));
    return schedule_range(&schedule, (struct schedule_range){0, 10}, week_s, start_ms);
}

static void each_window_has_its_range(void **state)
{
    (void)state;
    static const struct {
        const char *time;
        uint32_t least, most;
    } cases[] = {{"mon 08:00", 4, 8}, {"fri 17:59", 4, 8},  {"fri 18:00", 0, 10},
                 {"sat 11:00", 2, 2}, {"sat 08:30", 0, 10}, {"sat 05:59", 0, 1},
                 {"mon 05:59", 0, 1}, {"tue 05:59", 0, 10}, {"thu 23:00", 0, 10}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct schedule_range range = range_at(cases[i].time, 1000);
        if (range.least != cases[i].least || range.most != cases[i].most) {
            fail_msg("%s: %u..%u", cases[i].time, range.least, range.most);
        }
    }
}

static void replicas_start_early_enough_to_be_ready(void **state)
{
    (void)state;
    assert_int_equal(range_at("mon 07:48", 300000).least, 0);
    assert_int_equal(range_at("mon 07:49", 300000).least, 4);
    assert_int_equal(range_at("mon 07:49", 0).least, 0);
    assert_int_equal(range_at("mon 07:50", 0).least, 4);
}

static void a_fault_names_the_part_that_is_wrong(void **state)
{
    (void)state;
    static const char *const cases[][2] = {{"mon-fri 08:00-18:00 4..8", "time zone"},
                                           {"UTC", "time zone"},
                                           {"UTC monday 08:00-18:00 4", "days"},
                                           {"UTC mon- 08:00-18:00 4", "days"},
                                           {"UTC mon 8-18 4", "hours"},
                                           {"UTC mon 08:00-08:00 4", "hours"},
                                           {"UTC mon 08:00-24:01 4", "hours"},
                                           {"UTC mon 08:00-18:00", "range"},
                                           {"UTC mon 08:00-18:00 8..4", "range"},
                                           {"UTC daily 22:00-06:00 0", "0..1, the model scales to zero"},
                                           {"UTC daily 22:00-06:00 0..0", "0..1, the model scales to zero"},
                                           {"UTC mon 08:00-18:00 4 tue 08:00-18:00 2", "a ;"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct schedule schedule;
        const char *fault = schedule_read(bytes_of_text(cases[i][0]), &schedule);
        if (fault == NULL || strstr(fault, cases[i][1]) == NULL) {
            fail_msg("%s: %s", cases[i][0], fault != NULL ? fault : "it was read");
        }
    }
}

static void days_may_have_blanks_and_capitals(void **state)
{
    (void)state;
    struct schedule schedule;
    assert_null(schedule_read(BYTES_LITERAL("UTC sat, Sun 08:00-18:00 4..8; Daily 1:00-2:00 1; mon - tue 3:00-4:00 1"),
                              &schedule));
    assert_int_equal(schedule.windows[0].days, 0x60);
    assert_int_equal(schedule.windows[1].days, 0x7f);
    assert_int_equal(schedule.windows[2].days, 0x03);
}

static void the_next_change_and_hidden_windows_are_found(void **state)
{
    (void)state;
    struct schedule schedule;
    struct schedule_range next;
    uint32_t week_s = 0;
    size_t behind = 0;
    assert_null(schedule_read(bytes_of_text(week), &schedule));
    assert_true(schedule_read_time(BYTES_LITERAL("thu 18:00"), &week_s));
    assert_int_equal(schedule_next_range(&schedule, (struct schedule_range){0, 10}, week_s, &next), 14 * 3600);
    assert_int_equal(next.least, 4);
    assert_int_equal(schedule_find_hidden(&schedule, &behind), schedule.count);
    assert_null(schedule_read(BYTES_LITERAL("UTC sun 1:00-2:00 1; mon 22:00-06:00 2; tue 5:00-6:00 3"), &schedule));
    assert_int_equal(schedule_find_hidden(&schedule, &behind), 2);
    assert_int_equal(behind, 1);
}

static void a_zone_has_its_summer_time(void **state)
{
    (void)state;
    const uint64_t mondays_s[] = {1799046000, 1814767200}; /* 2027-01-04 07:00 and 2027-07-05 06:00 UTC */
    int32_t offset_s = 0;
    for (size_t i = 0; i < COUNT_OF(mondays_s); i++) {
        assert_true(zone_offset("Europe/Berlin", mondays_s[i], &offset_s));
        assert_int_equal(schedule_week_s(mondays_s[i], offset_s), 8 * 3600);
    }
    assert_false(zone_offset("Europe/Berlim", 0, &offset_s));
    assert_false(zone_offset("Europe", 0, &offset_s));
    assert_false(zone_offset("../zoneinfo/Europe/Berlin", 0, &offset_s));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(days_may_have_blanks_and_capitals),
        cmocka_unit_test(the_next_change_and_hidden_windows_are_found),
        cmocka_unit_test(each_window_has_its_range),
        cmocka_unit_test(replicas_start_early_enough_to_be_ready),
        cmocka_unit_test(a_fault_names_the_part_that_is_wrong),
        cmocka_unit_test(a_zone_has_its_summer_time),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
