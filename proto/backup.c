/* proto/backup.c: see backup.h. */
#include "proto/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"

enum { PIECE_BYTES_MAX = 4 << 20 };

static const char magic[] = "shoal-backup-1\n";

struct backup_file {
    FILE *file;
    char *path, *part; /* part: the name of a new one until it is whole; NULL: it is being read */
    struct crypto_seal seal;
    struct buf sealed;
};

static enum status failed(const struct backup_file *file, const char *what, struct error *error)
{
    return error_set(error, STATUS_IO, "%s can't be %s: %s", file->path, what, strerror(errno));
}

/* So much more, to be filled. */
static uint8_t *extend(struct buf *buf, size_t length)
{
    uint8_t *room = buf_reserve(buf, length);
    CHECK(room != NULL);
    buf->length += length;
    return room;
}

static struct backup_file *new_file(const char *path)
{
    struct backup_file *file = mem_new(struct backup_file);
    file->path = mem_strdup(path);
    buf_init(&file->sealed, PIECE_BYTES_MAX + CRYPTO_SEAL_MORE_BYTES);
    return file;
}

void backup_close(struct backup_file *file)
{
    if (file == NULL) {
        return;
    }
    if (file->file != NULL) {
        (void)fclose(file->file);
    }
    if (file->part != NULL) {
        (void)unlink(file->part);
    }
    mem_free(file->part);
    mem_free(file->path);
    buf_free(&file->sealed);
    crypto_wipe(&file->seal, sizeof(file->seal));
    mem_free(file);
}

enum status backup_create(const char *path, const uint8_t recipient[CURVE_KEY_BYTES], struct backup_file **out,
                          struct error *error)
{
    uint8_t head[CRYPTO_SEAL_HEAD_BYTES];
    struct backup_file *file = new_file(path);
    const size_t size = strlen(path) + sizeof(".part");
    file->part = mem_alloc(size);
    (void)snprintf(file->part, size, "%s.part", path);
    const int descriptor = open(file->part, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    file->file = descriptor >= 0 ? fdopen(descriptor, "wb") : NULL;
    crypto_seal_begin(&file->seal, recipient, head);
    if (file->file == NULL || fwrite(magic, 1, sizeof(magic) - 1, file->file) != sizeof(magic) - 1 ||
        fwrite(head, 1, sizeof(head), file->file) != sizeof(head)) {
        const enum status status = failed(file, "written", error);
        backup_close(file);
        return status;
    }
    *out = file;
    return STATUS_OK;
}

static bool finish(struct backup_file *file)
{
    FILE *whole = file->file;
    const bool is_synced = fflush(whole) == 0 && fsync(fileno(whole)) == 0;
    file->file = NULL;
    if (fclose(whole) != 0 || !is_synced || rename(file->part, file->path) != 0) {
        return false;
    }
    mem_free(file->part);
    file->part = NULL;
    return true;
}

enum status backup_add(struct backup_file *file, struct bytes frame, bool is_last, struct error *error)
{
    uint8_t length[4];
    if (frame.length > PIECE_BYTES_MAX) {
        return error_set(error, STATUS_LIMIT, "a piece of %zu bytes is too long for a backup", frame.length);
    }
    buf_clear(&file->sealed);
    uint8_t *sealed = extend(&file->sealed, frame.length + CRYPTO_SEAL_MORE_BYTES);
    crypto_seal_piece(&file->seal, frame, is_last, sealed);
    store_u32le(length, (uint32_t)file->sealed.length);
    if (fwrite(length, 1, sizeof(length), file->file) != sizeof(length) ||
        fwrite(file->sealed.data, 1, file->sealed.length, file->file) != file->sealed.length ||
        (is_last && !finish(file))) {
        return failed(file, "written", error);
    }
    return STATUS_OK;
}

enum status backup_open(const char *path, const uint8_t public_key[CURVE_KEY_BYTES],
                        const uint8_t secret_key[CURVE_KEY_BYTES], struct backup_file **out, struct error *error)
{
    uint8_t found[sizeof(magic) - 1], head[CRYPTO_SEAL_HEAD_BYTES];
    struct backup_file *file = new_file(path);
    enum status status = STATUS_OK;
    if ((file->file = fopen(path, "rbe")) == NULL) {
        status = failed(file, "read", error);
    } else if (fread(found, 1, sizeof(found), file->file) != sizeof(found) ||
               memcmp(found, magic, sizeof(found)) != 0 || fread(head, 1, sizeof(head), file->file) != sizeof(head)) {
        status = error_set(error, STATUS_CORRUPT, "%s is not a shoal backup", path);
    } else if (crypto_unseal_begin(&file->seal, public_key, secret_key, head) != STATUS_OK) {
        status = error_set(error, STATUS_DENIED, "%s was encrypted for another key", path);
    }
    if (status != STATUS_OK) {
        backup_close(file);
        return status;
    }
    *out = file;
    return STATUS_OK;
}

enum status backup_next(struct backup_file *file, struct buf *frame, bool *is_last, struct error *error)
{
    uint8_t bytes[4];
    const bool has_length = fread(bytes, 1, sizeof(bytes), file->file) == sizeof(bytes);
    const size_t length = has_length ? load_u32le(bytes) : 0;
    if (length < CRYPTO_SEAL_MORE_BYTES || length > PIECE_BYTES_MAX + CRYPTO_SEAL_MORE_BYTES) {
        return error_set(error, STATUS_CORRUPT, "%s is %s", file->path, has_length ? "damaged" : "cut short");
    }
    buf_clear(&file->sealed);
    buf_clear(frame);
    uint8_t *sealed = extend(&file->sealed, length);
    if (fread(sealed, 1, length, file->file) != length) {
        return error_set(error, STATUS_CORRUPT, "%s is cut short", file->path);
    }
    uint8_t *plain = extend(frame, length - CRYPTO_SEAL_MORE_BYTES);
    if (crypto_unseal_piece(&file->seal, buf_bytes(&file->sealed), plain, is_last) != STATUS_OK ||
        (*is_last && fgetc(file->file) != EOF)) {
        return error_set(error, STATUS_CORRUPT, "%s is damaged", file->path);
    }
    return STATUS_OK;
}
