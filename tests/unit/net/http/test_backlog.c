/* A large response leaves in order, at a cost that is linear in its length. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "net/http/backlog.h"

static void no_more_bytes_move_than_are_sent(void **state)
{
    (void)state;
    const size_t count = 10000, piece = sizeof(uint32_t);
    struct backlog backlog;
    size_t moved = 0;
    backlog_init(&backlog);
    for (uint32_t i = 0; i < count; i++) {
        buf_append_u32le(&backlog.buffer, i);
    }
    for (uint32_t i = 0; i < count; i++) {
        const uintptr_t next = (uintptr_t)backlog_bytes(&backlog).data + piece;
        assert_int_equal(load_u32le(backlog_bytes(&backlog).data), i);
        backlog_take(&backlog, piece);
        const struct bytes rest = backlog_bytes(&backlog);
        moved += (uintptr_t)rest.data != next ? rest.length : 0;
    }
    assert_in_range(moved, 0, count * piece);
    assert_int_equal(backlog.buffer.capacity, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_more_bytes_move_than_are_sent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
