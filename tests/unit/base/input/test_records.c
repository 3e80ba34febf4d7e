/* base/input/records: requests as JSON lines, and in the forms that people give instead. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/check.h"
#include "base/input/records.h"
#include "base/rng.h"

/* "LINE:record|…" of an input that comes in pieces of `piece` bytes, as a pipe may give it. */
static void read_all(struct bytes input, size_t piece, struct buf *out)
{
    struct records records;
    records_init(&records, 1000);
    buf_clear(out);
    for (size_t at = 0;;) {
        struct bytes record;
        enum status status = records_next(&records, &record);
        if (status == STATUS_OK)
            buf_printf(out, "%d:%.*s|", (int)records.line, (int)record.length,
                       record.length > 0 ? (const char *)record.data : "");
        if (status == STATUS_CLOSED)
            break;
        if (status == STATUS_OK)
            continue;
        assert_int_equal(status, STATUS_AGAIN);
        size_t length = MIN_OF(piece, input.length - at);
        uint8_t *room = records_room(&records, piece);
        assert_non_null(room);
        if (length > 0)
            memcpy(room, input.data + at, length);
        at += length;
        assert_int_equal(records_took(&records, length, NULL), STATUS_OK);
    }
    records_free(&records);
}

static void every_form_gives_its_records(void **state)
{
    (void)state;
    static const struct {
        struct bytes input;
        const char *records;
    } cases[] = {
        {BYTES_LITERAL(""), ""},
        {BYTES_LITERAL("\n \r\n"), ""},
        {BYTES_LITERAL("{1}\n{2}\n"), "1:{1}|2:{2}|"},
        {BYTES_LITERAL("\n{1}\n\n{2}"), "2:{1}|4:{2}|"},
        {BYTES_LITERAL("\xef\xbb\xbf{1}\r\n{2}\r\n"), "1:{1}\r|2:{2}\r|"},
        {BYTES_LITERAL("{1}\r\r\n{2}\r\r\n"), "1:{1}\r\r|2:{2}\r\r|"},
        {BYTES_LITERAL("\xff\xfe{\0\x31\0}\0\n\0{\0}\0"), "1:{1}|2:{}|"},
        {BYTES_LITERAL("\0{\0}\0\n"), "1:{}|"},
        /* old Mac line ends */
        {BYTES_LITERAL("{1}\r{2}\r"), "1:{1}|2:{2}|"},
        {BYTES_LITERAL("{1 \r{2}\r{3}"), "1:{1 |2:{2}|3:{3}|"},
        {BYTES_LITERAL("{\"a\":\r{}}\n{2}\n"), "1:{\"a\":\r{}}|2:{2}|"},
        /* an array */
        {BYTES_LITERAL("[{1},{2}]"), "1:{1}|1:{2}|"},
        {BYTES_LITERAL(" [\n  {\n\"]\\\"}\": [1]\n  },\r\n  {2}\n]\n"), "2:{\n\"]\\\"}\": [1]\n  }|5:{2}|"},
        {BYTES_LITERAL("[{1}, 5, {2}"), "1:{1}|1:5|1:{2}|1:|"}, /* the empty one: it is cut short */
        {BYTES_LITERAL("[{1}, {2"), "1:{1}|1:{2|"},
        {BYTES_LITERAL("[{1}, }, {2}]\n{3}\n"), "1:{1}|1:}|1:{2}|2:{3}|"},
        {BYTES_LITERAL("[1, 2]\n{3}\n"), "1:[1, 2]|2:{3}|"},
        {BYTES_LITERAL("[]\n"), "1:[]|"},
        /* values over many lines */
        {BYTES_LITERAL("{\n  1\n}\n{\n  2\n}\n"), "1:{\n  1\n}|4:{\n  2\n}|"},
        {BYTES_LITERAL("{1\n{2}\n"), "1:{1|2:{2}|"},
    };
    struct buf got;
    buf_init(&got, 10000);
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        for (size_t piece = 1; piece < 12; piece++) {
            read_all(cases[i].input, piece, &got);
            if (strcmp(buf_text(&got), cases[i].records) != 0)
                fail_msg("case %zu in pieces of %zu: %s", i, piece, buf_text(&got));
        }
    }
    buf_free(&got);
}

/* Whatever comes, it ends, and the pieces that a pipe makes of it don't matter. */
static void pieces_do_not_matter(void **state)
{
    (void)state;
    static const char characters[] = "{{}}[],,\"\\ \r\n\n1";
    struct rng rng;
    struct buf whole, pieces;
    rng_init(&rng, 5);
    buf_init(&whole, 10000);
    buf_init(&pieces, 10000);
    for (int i = 0; i < 20000; i++) {
        uint8_t input[24];
        size_t length = rng_below(&rng, sizeof(input) + 1);
        for (size_t k = 0; k < length; k++)
            input[k] = (uint8_t)characters[rng_below(&rng, sizeof(characters) - 1)];
        read_all(bytes_of(input, length), sizeof(input), &whole);
        read_all(bytes_of(input, length), 1 + rng_below(&rng, 5), &pieces);
        if (strcmp(buf_text(&whole), buf_text(&pieces)) != 0)
            fail_msg("'%.*s': %s, but in pieces %s", (int)length, (const char *)input, buf_text(&whole),
                     buf_text(&pieces));
    }
    buf_free(&whole);
    buf_free(&pieces);
}

/* A program may write one line and wait for its answer. */
static void a_whole_line_waits_for_nothing(void **state)
{
    (void)state;
    static const struct bytes inputs[] = {BYTES_LITERAL("{}\n"), BYTES_LITERAL("{1}\r\n"), BYTES_LITERAL("x\n")};
    for (size_t i = 0; i < COUNT_OF(inputs); i++) {
        struct records records;
        struct bytes record;
        records_init(&records, 1000);
        memcpy(records_room(&records, inputs[i].length), inputs[i].data, inputs[i].length);
        assert_int_equal(records_took(&records, inputs[i].length, NULL), STATUS_OK);
        assert_int_equal(records_next(&records, &record), STATUS_OK);
        assert_int_equal(records_next(&records, &record), STATUS_AGAIN);
        records_free(&records);
    }
}

static void a_record_has_a_longest_length(void **state)
{
    (void)state;
    struct records records;
    struct bytes record;
    records_init(&records, 100);
    size_t length = 0;
    for (uint8_t *room; (room = records_room(&records, 10)) != NULL; length += 10) {
        memset(room, 'x', 10);
        assert_int_equal(records_took(&records, 10, NULL), STATUS_OK);
        assert_int_equal(records_next(&records, &record), STATUS_AGAIN);
    }
    assert_int_equal(length, 110);
    records_free(&records);
}

static void errors_say_where_in_the_input(void **state)
{
    (void)state;
    static const char *const cases[][2] = {{"no", "line 7: no"},
                                           {"line 1, column 3: no", "line 7: column 3: no"},
                                           {"line 3, column 1: no", "line 9: column 1: no"},
                                           {"line up", "line 7: line up"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct records records = {.line = 7};
        struct error error = {0};
        (void)error_set(&error, STATUS_INVALID, "%s", cases[i][0]);
        records_place(&records, &error);
        assert_string_equal(error.text, cases[i][1]);
        assert_int_equal(error.status, STATUS_INVALID);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_form_gives_its_records),   cmocka_unit_test(pieces_do_not_matter),
        cmocka_unit_test(a_whole_line_waits_for_nothing), cmocka_unit_test(a_record_has_a_longest_length),
        cmocka_unit_test(errors_say_where_in_the_input),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
