/* ledger: see ledger.h. */
#include "router/shell/ledger.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/blocking.h"
#include "router/accounting/wallet.h"
#include "router/shell/ledger_writer.h"

enum {
    TELL_US = 1000000,
    LOOK_US = 30000000,
    WRITTEN_US = 60000000, /* by default, Linux writes a changed page within 35 s */
    LEDGERS_MAX = 16
};
static const char older_prefix[] = "ledger-";
static const size_t USAGE_BYTES = offsetof(struct book, purses); /* all that an older ledger needs */
static const size_t MAPPED_BYTES = offsetof(struct book, purses) + WALLET_PAGE_BYTES_MAX; /* the file grows into it */

/* A batch that the log lacks, and since when. */
struct undelivered {
    uint64_t number, since_us;
};

struct ledger {
    char *folder;
    struct book *book, *mapped;
    struct ledger_writer *writer; /* from the one to the other */
    struct blocking
        *disk; /* for all else in the folder. While busy, it owns the sizes, `number` and the older ledger */
    size_t page_bytes, page_bytes_wanted; /* of the file, for purses */
    bool takes_place;
    int file;      /* -1: the book is only in memory */
    size_t number; /* of its file, from 1 */
    /* An older ledger that is being told; one after the other. */
    struct book *older;
    char *older_path;
    bool has_older; /* there may be one in the folder */
    uint64_t due_us, looked_us;
    struct undelivered undelivered[2]; /* of the book, and of the older one */
    uint64_t grow_us;                  /* the file could not grow: not again before */
    uint64_t open, open_us;            /* the open batch, and since when this process has seen it */
};

/* ---- whose file it is */

static void read_line(const char *path, char *out, size_t out_size)
{
    struct buf text;
    struct error error;
    buf_init(&text, 4096);
    out[0] = 0;
    if (file_read(path, 4096, &text, &error) == STATUS_OK) {
        (void)snprintf(out, out_size, "%.*s", (int)strcspn(buf_text(&text), "\n"), buf_text(&text));
    }
    buf_free(&text);
}

/* Services don't see this part of /proc; systemd tells them. It leaves the dashes out. */
static void read_boot_id(char *out, size_t out_size)
{
    char line[64];
    const char *told = getenv("SHOAL_BOOT_ID");
    if (told == NULL) {
        read_line("/proc/sys/kernel/random/boot_id", line, sizeof(line));
        told = line;
    }
    size_t length = 0;
    for (const char *at = told; *at != 0 && length + 1 < out_size; at++) {
        if (*at != '-') {
            out[length++] = *at;
        }
    }
    out[length] = 0;
}

/* Where a file is, and since when the machine has run. Without a boot id no two are the same. */
static bool locate(int file, struct book_head *out)
{
    struct statx info;
    *out = (struct book_head){0};
    if (statx(file, "", AT_EMPTY_PATH, STATX_INO | STATX_BTIME, &info) != 0) {
        return false;
    }
    out->device = (uint64_t)info.stx_dev_major << 32 | info.stx_dev_minor;
    out->inode = info.stx_ino;
    out->born_ns = (uint64_t)info.stx_btime.tv_sec * 1000000000 + info.stx_btime.tv_nsec;
    read_line("/etc/machine-id", out->machine, sizeof(out->machine));
    read_boot_id(out->boot, sizeof(out->boot));
    return out->boot[0] != 0;
}

static bool is_same_file(const struct book_head *head, const struct book_head *place)
{
    return memcmp(head->machine, place->machine, sizeof(head->machine)) == 0 && head->inode == place->inode &&
           head->born_ns == place->born_ns;
}

static bool is_same_place(const struct book_head *head, const struct book_head *place)
{
    return is_same_file(head, place) && memcmp(head->boot, place->boot, sizeof(head->boot)) == 0 &&
           head->device == place->device;
}

/* ---- the present one */

static void begin(struct book *book, const struct book_head *place)
{
    uint8_t id[BOOK_ID_BYTES];
    crypto_random(id, sizeof(id));
    book_begin(book, id);
    CHECK(wallet_adopt(book->purses, book->former_purses));
    memcpy(book->head.machine, place->machine, sizeof(place->machine));
    memcpy(book->head.boot, place->boot, sizeof(place->boot));
    book->head.device = place->device;
    book->head.inode = place->inode;
    book->head.born_ns = place->born_ns;
}

static char *path_of_older(const struct ledger *ledger, const struct book *book)
{
    char hex[2 * BOOK_ID_BYTES + 1], name[sizeof(older_prefix) + sizeof(hex)];
    crypto_hex(hex, book->head.id, BOOK_ID_BYTES);
    (void)snprintf(name, sizeof(name), "%s%s", older_prefix, hex);
    return file_join(ledger->folder, name);
}

/* The book was counted in under other circumstances: what it still has to tell moves to a file of its own. */
static bool set_aside(const struct ledger *ledger, struct book *book)
{
    if (!book_is_sound(book)) {
        LOG_E("router", "ledger_damaged", "folder=%s", log_quoted(ledger->folder));
        return false;
    }
    if (book_next(book) == 0) {
        return true;
    }
    char *path = path_of_older(ledger, book);
    struct error error;
    const enum status status = file_write_atomic(path, bytes_of(book, USAGE_BYTES), 0600, &error);
    if (status != STATUS_OK) {
        LOG_E("router", "ledger_not_set_aside", "error=%s", log_quoted(error.text));
    }
    mem_free(path);
    return status == STATUS_OK;
}

/* Allocated in full before it is mapped: where the disk is full, a write to memory would end the process. */
static enum status map_book(int file, const char *path, struct book **out, bool *is_new, struct error *error)
{
    struct stat info;
    if (fstat(file, &info) != 0) {
        return error_set(error, STATUS_IO, "can't stat %s: %s", path, strerror(errno));
    }
    *is_new = info.st_size == 0;
    const int failed = posix_fallocate(file, 0, sizeof(struct book));
    if (failed != 0) {
        return error_set(error, STATUS_IO, "can't allocate %s: %s", path, strerror(failed));
    }
    void *mapped = mmap(NULL, MAPPED_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        return error_set(error, STATUS_IO, "can't map %s: %s", path, strerror(errno));
    }
    *out = mapped;
    struct book_head place;
    const bool is_whole = (size_t)info.st_size >= USAGE_BYTES + wallet_page_bytes((*out)->purses);
    ledger_writer_recover(*out, is_whole && locate(file, &place) && is_same_place(&(*out)->head, &place));
    return STATUS_OK;
}

static char *path_of(const struct ledger *ledger, size_t number)
{
    char name[16];
    (void)snprintf(name, sizeof(name), number > 1 ? "ledger.%zu" : "ledger", number);
    return file_join(ledger->folder, name);
}

/* A file that was cut short must not be read to the end of its page. */
static bool has_sound_purses(int file, struct book *book)
{
    struct stat info;
    return wallet_adopt(book->purses, book->former_purses) && fstat(file, &info) == 0 &&
           (size_t)info.st_size >= USAGE_BYTES + wallet_page_bytes(book->purses) && wallet_is_sound(book->purses);
}

static enum status open_file(struct ledger *ledger, struct error *error)
{
    char *path = NULL;
    int file = -1;
    struct book *book = NULL;
    bool is_new = false;
    enum status status = STATUS_BUSY;
    while (status == STATUS_BUSY && ledger->number < LEDGERS_MAX) {
        mem_free(path);
        path = path_of(ledger, ++ledger->number);
        status = file_lock(path, &file, error);
    }
    if (status == STATUS_OK && (status = map_book(file, path, &book, &is_new, error)) != STATUS_OK) {
        if (is_new) { /* half of it would only fill the disk */
            (void)unlink(path);
        }
        close(file);
    }
    mem_free(path);
    if (status != STATUS_OK) {
        return status;
    }
    CHECK(book != NULL);
    struct book_head place;
    const bool located = locate(file, &place);
    if (is_new) {
        begin(book, &place);
    } else if (!located || !is_same_place(&book->head, &place) || !book_is_sound(book) ||
               !has_sound_purses(file, book)) {
        if (located && is_same_file(&book->head, &place) && book_is_sound(book)) {
            book_seal_written(book);
        }
        (void)set_aside(ledger, book);
        begin(book, &place);
    }
    ledger->mapped = book;
    ledger->writer = ledger_writer_open(book, ledger->book, MAPPED_BYTES);
    ledger->file = file;
    return STATUS_OK;
}

struct ledger *ledger_open(const char *folder)
{
    struct ledger *ledger = mem_new(struct ledger);
    struct error error;
    *ledger = (struct ledger){.folder = mem_strdup(folder), .file = -1, .has_older = true, .disk = blocking_open()};
    ledger->book = (void *)mem_new_array(uint8_t, MAPPED_BYTES);
    if (open_file(ledger, &error) != STATUS_OK) {
        LOG_W("router", "usage_in_memory", "error=%s", log_quoted(error.text));
        const struct book_head nowhere = {0};
        begin(ledger->book, &nowhere);
    }
    ledger->page_bytes = wallet_page_bytes(ledger->book->purses);
    return ledger;
}

static void grow_file(void *context)
{
    struct ledger *ledger = context;
    const size_t had = USAGE_BYTES + ledger->page_bytes, wanted = USAGE_BYTES + ledger->page_bytes_wanted;
    const int failed = posix_fallocate(ledger->file, 0, (off_t)wanted);
    if (failed != 0) {
        LOG_W("router", "ledger_not_grown", "bytes=%zu error=%s", wanted, log_quoted(strerror(failed)));
        return;
    }
    memset((uint8_t *)ledger->mapped + had, 0, wanted - had); /* an earlier ledger may have been here */
    ledger->page_bytes = ledger->page_bytes_wanted;
}

static void grow(struct ledger *ledger, uint64_t now_us)
{
    uint8_t *page = ledger->book->purses;
    const size_t wanted = ledger->page_bytes_wanted = wallet_page_bytes_wanted(page);
    if (ledger->file >= 0 && wanted > ledger->page_bytes && now_us >= ledger->grow_us) {
        ledger->grow_us = now_us + LOOK_US;
        if (!blocking_call(ledger->disk, grow_file, ledger)) {
            return;
        }
    }
    if (wanted > wallet_page_bytes(page) && (ledger->file < 0 || wanted <= ledger->page_bytes)) {
        wallet_page_grow(page);
        ledger->grow_us = 0;
    }
}

static void follow_delivery(struct undelivered *batch, const struct book *book, uint64_t now_us)
{
    const uint64_t number = book != NULL && book->head.taken + 1 < book->head.open ? book->head.taken + 1 : 0;
    if (number != batch->number) {
        *batch = (struct undelivered){.number = number, .since_us = now_us};
    }
}

uint64_t ledger_undelivered_s(const struct ledger *ledger, uint64_t now_us)
{
    uint64_t since_us = now_us;
    for (size_t i = 0; i < COUNT_OF(ledger->undelivered); i++) {
        since_us = ledger->undelivered[i].number != 0 ? MIN_OF(since_us, ledger->undelivered[i].since_us) : since_us;
    }
    return (now_us - since_us) / 1000000;
}

void ledger_tick(struct ledger *ledger, uint64_t now_us)
{
    struct book_head *head = &ledger->book->head;
    if (ledger->open != head->open) {
        ledger->open = head->open;
        ledger->open_us = now_us;
    } else if (now_us - ledger->open_us >= WRITTEN_US && head->written != head->open) {
        head->written = head->open;
    }
    follow_delivery(&ledger->undelivered[0], ledger->book, now_us);
    if (blocking_is_busy(ledger->disk)) {
        return;
    }
    follow_delivery(&ledger->undelivered[1], ledger->older, now_us);
    if (ledger->takes_place) {
        ledger_take_place(ledger);
    } else {
        grow(ledger, now_us);
    }
}

static void exchange_names(void *context)
{
    struct ledger *ledger = context;
    if (ledger->file < 0 || ledger->number == 1) {
        return;
    }
    char *own = path_of(ledger, ledger->number), *first = path_of(ledger, 1);
    if (renameat2(AT_FDCWD, own, AT_FDCWD, first, RENAME_EXCHANGE) == 0) {
        ledger->number = 1;
    } else {
        LOG_W("router", "ledger_not_renamed", "file=%s error=%s", log_quoted(own), log_quoted(strerror(errno)));
    }
    mem_free(own);
    mem_free(first);
}

void ledger_take_place(struct ledger *ledger)
{
    ledger->takes_place = !blocking_call(ledger->disk, exchange_names, ledger);
}

static void close_older(struct ledger *ledger)
{
    mem_free(ledger->older);
    mem_free(ledger->older_path);
    ledger->older = NULL;
    ledger->older_path = NULL;
}

void ledger_close(struct ledger *ledger)
{
    if (ledger == NULL) {
        return;
    }
    blocking_close(ledger->disk);
    if (ledger->file >= 0) {
        (void)book_seal(ledger->book); /* the machine may restart before the next process does */
        ledger_writer_close(ledger->writer);
        (void)munmap(ledger->mapped, MAPPED_BYTES);
        close(ledger->file);
    }
    mem_free(ledger->book);
    close_older(ledger);
    mem_free(ledger->folder);
    mem_free(ledger);
}

struct book *ledger_book(struct ledger *ledger)
{
    return ledger->book;
}

void ledger_note(struct ledger *ledger, const void *purse)
{
    if (ledger->writer != NULL) {
        ledger_writer_note(ledger->writer, purse);
    }
}

bool ledger_commit(struct ledger *ledger, bool all_purses)
{
    return ledger->writer == NULL || ledger_writer_commit(ledger->writer, all_purses);
}

bool ledger_is_kept(const struct ledger *ledger)
{
    return ledger->file >= 0;
}

/* ---- older ones */

static struct book *read_older(const char *path)
{
    struct buf content;
    struct error error;
    struct book *book = NULL;
    buf_init(&content, sizeof(struct book) + 1);
    if (file_read(path, sizeof(struct book), &content, &error) != STATUS_OK) {
        LOG_E("router", "older_ledger_unread", "error=%s", log_quoted(error.text));
    } else if (content.length == USAGE_BYTES) {
        book = mem_new(struct book);
        memcpy(book, content.data, USAGE_BYTES);
    }
    buf_free(&content);
    if (book != NULL && (!book_is_sound(book) || book_next(book) == 0)) {
        mem_free(book);
        book = NULL;
    }
    return book;
}

/* What a process that was killed beside this one had not told. The file stays for the next process that starts beside
 * another: with it go the purses. */
static void set_aside_left(struct ledger *ledger, size_t number)
{
    char *path = path_of(ledger, number);
    struct book_head place;
    struct book *book = NULL;
    struct error error;
    int file = -1;
    bool is_new = true;
    if (file_exists(path) && file_lock(path, &file, &error) == STATUS_OK) {
        if (map_book(file, path, &book, &is_new, &error) == STATUS_OK) {
            CHECK(book != NULL);
            const bool is_sound = !is_new && book_is_sound(book);
            if (is_sound && locate(file, &place) && is_same_place(&book->head, &place)) {
                (void)book_seal(book);
            }
            if (is_sound && book_next(book) != 0 && set_aside(ledger, book)) {
                (void)book_taken(book, book->head.open - 1);
            }
            (void)munmap(book, MAPPED_BYTES);
        }
        close(file);
    }
    mem_free(path);
}

/* The next one of the folder. One that has nothing to tell is removed. */
static void open_older(void *context)
{
    struct ledger *ledger = context;
    for (size_t number = 2; number <= LEDGERS_MAX; number++) {
        set_aside_left(ledger, number);
    }
    struct file_names names = file_list(ledger->folder);
    ledger->has_older = false;
    for (size_t i = 0; i < names.count && ledger->older == NULL; i++) {
        if (strncmp(names.items[i], older_prefix, sizeof(older_prefix) - 1) != 0 ||
            strlen(names.items[i]) != sizeof(older_prefix) - 1 + (size_t)2 * BOOK_ID_BYTES) {
            continue;
        }
        ledger->older_path = file_join(ledger->folder, names.items[i]);
        ledger->older = read_older(ledger->older_path);
        if (ledger->older == NULL) {
            (void)unlink(ledger->older_path);
            close_older(ledger);
        }
    }
    file_names_free(&names);
}

void ledger_tell_older(struct ledger *ledger, const char *router, uint64_t now_us, struct buf *out)
{
    struct error error;
    if (now_us < ledger->due_us || blocking_is_busy(ledger->disk)) {
        return;
    }
    ledger->due_us = now_us + TELL_US;
    if (ledger->older == NULL && (ledger->has_older || now_us - ledger->looked_us >= LOOK_US)) {
        ledger->looked_us = now_us;
        if (!blocking_call(ledger->disk, open_older, ledger)) {
            return;
        }
    }
    if (ledger->older != NULL &&
        book_report(ledger->older, book_next(ledger->older), router, out, &error) != STATUS_OK) {
        LOG_E("router", "older_ledger_untold", "error=%s", log_quoted(error.text));
        buf_clear(out);
    }
}

static void remove_older(void *context)
{
    struct ledger *ledger = context;
    (void)unlink(ledger->older_path);
    close_older(ledger);
    ledger->has_older = true; /* there may be another one */
}

void ledger_older_taken(struct ledger *ledger, const struct proto_usage_taken *taken)
{
    struct book *older = blocking_is_busy(ledger->disk) ? NULL : ledger->older; /* it is told again */
    if (older == NULL || !bytes_equal(taken->ledger, bytes_of(older->head.id, BOOK_ID_BYTES))) {
        return;
    }
    (void)book_taken(older, taken->number);
    if (book_next(older) == 0) {
        LOG_I("router", "older_ledger_told", "batches=%llu", (unsigned long long)taken->number);
        (void)blocking_call(ledger->disk, remove_older, ledger);
    }
    ledger->due_us = 0;
}
