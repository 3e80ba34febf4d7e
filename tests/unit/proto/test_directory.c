/* Promises of the directory: the newest word about the coordinators counts, a bad one does not, and a restart has it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/file.h"
#include "proto/directory.h"

static const uint8_t cluster[16] = "this one", other_cluster[16] = "another one";

static bool tell(struct directory *directory, uint64_t incarnation, uint64_t index, uint8_t key)
{
    uint8_t public_key[CURVE_KEY_BYTES] = {key};
    char text[CURVE_TEXT_BYTES];
    crypto_z85_encode(text, public_key);
    struct proto_view_coordinator one = {.name = BYTES_LITERAL("c1"),
                                         .endpoint = BYTES_LITERAL("tcp://h:1"),
                                         .key = bytes_of(text, key != 0 ? CURVE_TEXT_BYTES - 1 : 3),
                                         .raft_id = key};
    const struct proto_directory told = {incarnation, index, &one, 1};
    return directory_take(directory, &told);
}

static void test_the_newest_word_counts(void **state)
{
    (void)state;
    struct directory directory = {0};
    assert_true(tell(&directory, 1, 5, 1));
    assert_false(tell(&directory, 1, 5, 2));
    assert_false(tell(&directory, 1, 4, 2));
    assert_false(tell(&directory, 1, 6, 0)); /* no key */
    assert_false(directory_take(&directory, &(struct proto_directory){.incarnation = 9}));
    assert_int_equal(directory.list[0].raft_id, 1);
    assert_true(tell(&directory, 2, 1, 3)); /* a restored cluster begins again */
    assert_int_equal(directory.list[0].raft_id, 3);
}

static void test_the_file_is_of_one_cluster(void **state)
{
    (void)state;
    char path[] = "/tmp/directory.XXXXXX";
    struct directory directory = {0}, read = {0};
    struct error error;
    const int file = mkstemp(path);
    assert_true(file >= 0);
    close(file);
    unlink(path);
    assert_int_equal(directory_read(&read, path, cluster, &error), STATUS_OK);
    assert_true(tell(&directory, 1, 5, 1));
    assert_int_equal(directory_write(&directory, path, cluster, &error), STATUS_OK);
    assert_int_equal(directory_read(&read, path, other_cluster, &error), STATUS_OK);
    assert_int_equal(read.count, 0);
    assert_int_equal(directory_read(&read, path, cluster, &error), STATUS_OK);
    assert_int_equal(read.count, 1);
    assert_true(directory_same(&read.list[0], &directory.list[0]));
    assert_int_equal(file_write_atomic(path, BYTES_LITERAL("nothing"), 0600, &error), STATUS_OK);
    assert_int_equal(directory_read(&read, path, cluster, &error), STATUS_CORRUPT);
    unlink(path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_newest_word_counts),
        cmocka_unit_test(test_the_file_is_of_one_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
