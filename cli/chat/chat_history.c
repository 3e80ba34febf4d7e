/* chat_history: see chat_history.h. */
#include "cli/chat/chat_history.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"

enum {
    FILE_BYTES_MAX = 64 << 20,
    KEPT_BYTES = 512 << 10, /* a file of twice as much is cut to so much */
    TEXT_BYTES_MAX = 64 << 10,
};

static void cut(const char *path, struct bytes text)
{
    struct error ignored;
    const size_t before = text.length - KEPT_BYTES;
    const uint8_t *end = memchr(text.data + before, '\n', KEPT_BYTES);
    const size_t begin = end != NULL ? (size_t)(end + 1 - text.data) : text.length;
    (void)!file_write_atomic(path, bytes_of(text.data + begin, text.length - begin), 0600, &ignored);
}

void chat_history_load(const char *path, void (*take)(void *owner, const char *text), void *owner)
{
    struct buf file;
    struct error ignored;
    buf_init(&file, FILE_BYTES_MAX);
    const enum status status = file_exists(path) ? file_read(path, FILE_BYTES_MAX, &file, &ignored) : STATUS_NOT_FOUND;
    for (size_t at = 0; status == STATUS_OK && at < file.length;) {
        struct json *text = NULL;
        const uint8_t *end = memchr(file.data + at, '\n', file.length - at);
        const size_t length = end != NULL ? (size_t)(end - file.data) - at : file.length - at;
        if (json_parse(bytes_of(file.data + at, length), &text, &ignored) == STATUS_OK && json_text(text) != NULL)
            take(owner, json_text(text));
        json_free(text);
        at += length + 1;
    }
    if (status == STATUS_OK && file.length > 2 * KEPT_BYTES)
        cut(path, buf_bytes(&file));
    buf_free(&file);
}

static void make_folder_of(const char *path)
{
    struct error ignored;
    char *folder = mem_strndup(path, (size_t)(strrchr(path, '/') - path));
    (void)!file_make_dirs(folder, 0700, &ignored);
    mem_free(folder);
}

void chat_history_add(const char *path, struct bytes text)
{
    struct buf line;
    if (text.length == 0 || text.length > TEXT_BYTES_MAX)
        return;
    make_folder_of(path);
    const int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0)
        return;
    buf_init(&line, 8 * TEXT_BYTES_MAX);
    json_write_string(&line, text);
    buf_append_u8(&line, '\n');
    (void)!write(fd, line.data, line.length);
    buf_free(&line);
    close(fd);
}
