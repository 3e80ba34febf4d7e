/* Where a link in a model's folder may lead. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "model/folder.h"

#define BLOB "blobs/0123456789012345678901234567890123456789"

enum { NAME_BYTES = 256, STRANGER = 4321, TEAM = 4322 };

static char top[] = "/tmp/shoal-folder-XXXXXX";

static void put(const char *path, unsigned folder_mode, unsigned mode, const char *text)
{
    char folder[NAME_BYTES];
    (void)format_into(folder, sizeof(folder), "%.*s", (int)(basename(path) - path), path);
    assert_int_equal(file_make_dirs(folder, folder_mode, NULL), STATUS_OK);
    assert_int_equal(file_write_atomic(path, bytes_of_text(text), mode, NULL), STATUS_OK);
}

static bool opens(const char *folder, const char *name)
{
    struct buf text;
    buf_init(&text, NAME_BYTES);
    const enum status status = model_folder_read(folder, name, NAME_BYTES, &text, NULL);
    assert_true(status == STATUS_OK || (status == STATUS_INVALID && text.length == 0));
    buf_free(&text);
    return status == STATUS_OK;
}

/* Through FOLDER/t.json, a new link of that owner. */
static bool follows(const char *folder, const char *target, uid_t owner)
{
    char link[NAME_BYTES];
    (void)format_into(link, sizeof(link), "%s/t.json", folder);
    assert_int_equal(file_make_dirs(folder, 0755, NULL), STATUS_OK);
    (void)unlink(link);
    assert_int_equal(symlink(target, link), 0);
    assert_int_equal(lchown(link, owner, (gid_t)-1), 0);
    return opens(folder, "t.json");
}

static bool has_other_users(void)
{
    put("./owned", 0755, 0600, "");
    return chown("owned", STRANGER, TEAM) == 0;
}

static void links_reach_only_what_is_harmless(void **state)
{
    (void)state;
    static const struct {
        const char *folder, *file, *text;
        unsigned folder_mode, mode; /* of the file's new folders, and its own */
        bool for_owner, for_stranger;
    } cases[] = {
        {"m", "open/public", "text", 0755, 0644, true, true},
        {"m", "m/..data/inside", "text", 0700, 0600, true, true},
        {"m", "m2/private", "text", 0755, 0600, false, false},
        {"m", "open/t.json", "text", 0755, 0600, false, false},
        {"m", "closed/notes", "text", 0700, 0644, false, false},
        {"m", "closed/t.json", "text", 0700, 0644, true, false},
        {"m", "closed/weights", "GGUF", 0700, 0600, true, false},
        {"m", "closed/" BLOB, "text", 0700, 0600, true, false},
        {"m", "agent/weights", "GGUF", 0755, 0644, false, false},
        {"agent/m", "agent/base/t.json", "text", 0755, 0644, true, true},
        {"closed", "open/t.json", "text", 0755, 0600, true, false},
        {"closed/m", "closed/notes", "text", 0700, 0644, true, true},
        {"hub/models--a--b/snapshots/c", "hub/models--a--b/blobs/e", "text", 0700, 0600, true, true},
        {"hub/models--a--b/snapshots/c/sub", "hub/blobs/00/e", "text", 0700, 0600, true, true},
        {"hub/models--a--b/snapshots/c", "hub/token", "text", 0700, 0600, false, false},
    };
    const bool has_stranger = has_other_users();
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char target[NAME_BYTES];
        (void)format_into(target, sizeof(target), "%s/%s", top, cases[i].file);
        put(target, cases[i].folder_mode, cases[i].mode, cases[i].text);
        if (follows(cases[i].folder, target, geteuid()) != cases[i].for_owner ||
            (has_stranger && follows(cases[i].folder, target, STRANGER) != cases[i].for_stranger)) {
            fail_msg("from %s to %s", cases[i].folder, cases[i].file);
        }
    }
    if (has_stranger) {
        put("team/file", 0755, 0640, "text");
        assert_int_equal(chown("team/file", 0, TEAM), 0);
        assert_false(follows("team/m", "../file", STRANGER));
        assert_int_equal(chown("team", 0, TEAM), 0);
        assert_true(follows("team/m", "../file", STRANGER));
    }
}

static void other_ways_out_are_closed(void **state)
{
    (void)state;
    char target[NAME_BYTES];
    const int memory = memfd_create("pool", MFD_CLOEXEC);
    (void)format_into(target, sizeof(target), "/proc/self/fd/%d", memory);
    assert_false(follows("ways", target, geteuid()));
    close(memory);
    assert_false(follows("ways", "/proc/self/comm", geteuid()));
    put("far/private", 0755, 0600, "text");
    assert_int_equal(symlink("../far", "ways/sub"), 0);
    assert_false(opens("ways", "sub/private"));
    assert_false(follows("ways", "sub/private", geteuid()));
    assert_int_equal(mkfifo("ways/fifo", 0644), 0);
    assert_false(opens("ways", "fifo"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(links_reach_only_what_is_harmless),
                                       cmocka_unit_test(other_ways_out_are_closed)};
    CHECK(mkdtemp(top) != NULL && chdir(top) == 0);
    (void)umask(0);
    model_folder_protect("agent");
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    return file_remove_tree(top, NULL) != STATUS_OK || failed != 0;
}
