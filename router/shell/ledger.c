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
#include "router/shell/archive.h"
#include "router/shell/ledger_writer.h"

enum {
    TELL_US = 1000000,
    LOOK_US = 30000000,
    WRITTEN_US = 60000000, /* by default, Linux writes a changed page within 35 s */
    LEDGERS_MAX = 16
};
static const char older_prefix[] = "ledger-";                    /* of the books that 0.8.0 has set aside */
static const size_t USAGE_BYTES = offsetof(struct book, purses); /* all that an older ledger needs */
static const size_t MAPPED_BYTES = offsetof(struct book, purses) + WALLET_PAGE_BYTES_MAX; /* the file grows into it */

/* A batch that the log lacks, and since when. */
struct undelivered {
    uint64_t number, since_us;
};

/* What a call on the disk's thread takes and gives. */
struct errand {
    struct archive archive;
    struct archive_part part;
    bool has_archived; /* that part, and the book does not know yet */
    struct archive_answer answer;
    const char *router;
    struct buf report;
    struct book *mapped; /* a file that was opened, and is not in use yet */
    int file;
    struct error fault; /* otherwise */
};

struct ledger {
    char *folder;
    struct book *book, *mapped;
    struct ledger_writer *writer; /* from the one to the other */
    struct blocking *disk; /* for all else in the folder. While busy, it owns the sizes, `number` and the errand */
    struct errand errand;
    size_t page_bytes, page_bytes_wanted; /* of the file, for purses */
    bool takes_place;
    int file;           /* -1: the book is only in memory, */
    struct error fault; /* for this reason */
    size_t number;      /* of its file, from 1 */
    uint64_t retry_us;  /* the disk has refused something: not again before */
    uint64_t looked_us; /* for what other processes have left; 0: not yet */
    /* The archive's pass, as the loop knows it: */
    uint64_t view_incarnation, log_incarnation;
    bool wants_pass, owes;
    uint8_t awaited[BOOK_ID_BYTES];
    struct archive_answer answer; /* the last one about that journal */
    uint64_t due_us;
    uint64_t lacked,
        sought; /* the batch that the log wants next and the book has no more, and the last such that a pass began for */
    struct undelivered undelivered[2]; /* of the book, and of the archive */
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

static void put_place(struct book_head *head, const struct book_head *place)
{
    memcpy(head->machine, place->machine, sizeof(place->machine));
    memcpy(head->boot, place->boot, sizeof(place->boot));
    head->device = place->device;
    head->inode = place->inode;
    head->born_ns = place->born_ns;
}

static void begin(struct book *book, const struct book_head *place)
{
    uint8_t id[BOOK_ID_BYTES];
    crypto_random(id, sizeof(id));
    book_begin(book, id);
    CHECK(wallet_adopt(book->purses, book->former_purses));
    put_place(&book->head, place);
}

/* Of a book that nobody counts in. False: the archive could not take batches that the log lacks. */
static bool archive_sealed(struct archive *archive, struct book *book)
{
    struct archive_part part = {0};
    archive_encode(&part, book, book->head.open - 1);
    const bool is_written = archive_write(archive, &part);
    buf_free(&part.records);
    if (is_written) {
        book->head.archived = part.last;
    }
    return is_written || !part.is_owed;
}

/* Moves the usage of a book that does not go on to the archive. That comes first, since sealing may need the room. */
static bool set_aside(struct archive *archive, int file, struct book *book)
{
    struct book_head place;
    if (!archive_sealed(archive, book)) {
        return false;
    }
    const bool is_located = locate(file, &place);
    if (is_located && is_same_place(&book->head, &place)) {
        (void)book_seal(book);
    } else if (is_located && is_same_file(&book->head, &place)) {
        book_seal_written(book);
    }
    return archive_sealed(archive, book);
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
    if ((*out)->head.archived >= (*out)->head.open) { /* 0.8.0 has begun another book here */
        (*out)->head.archived = 0;
    }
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

/* Makes the file's book one to count in. `may_go_on`: this process has none of its own yet. */
static enum status prepare(struct ledger *ledger, int file, struct book *book, bool is_new, bool may_go_on)
{
    struct book_head place;
    const bool is_here = locate(file, &place) && is_same_place(&book->head, &place);
    const bool is_sound = !is_new && book_is_sound(book);
    if (may_go_on && is_sound && is_here && has_sound_purses(file, book)) {
        return STATUS_OK;
    }
    if (is_sound && !set_aside(&ledger->errand.archive, file, book)) {
        return error_set(&ledger->errand.fault, STATUS_IO, "can't move its earlier usage to %s",
                         ledger->errand.archive.folder);
    }
    if (!is_sound && !is_new) {
        LOG_E("router", "ledger_damaged", "folder=%s", log_quoted(ledger->folder));
    }
    begin(book, &place);
    return STATUS_OK;
}

static void open_file(struct ledger *ledger, bool may_go_on)
{
    struct errand *errand = &ledger->errand;
    char *path = NULL;
    struct book *book = NULL;
    bool is_new = false;
    enum status status = STATUS_BUSY;
    for (ledger->number = 0; status == STATUS_BUSY && ledger->number < LEDGERS_MAX;) {
        mem_free(path);
        path = path_of(ledger, ++ledger->number);
        status = file_lock(path, &errand->file, &errand->fault);
    }
    if (status == STATUS_OK) {
        if (map_book(errand->file, path, &book, &is_new, &errand->fault) != STATUS_OK || book == NULL) {
            if (is_new) { /* half of it would only fill the disk */
                (void)unlink(path);
            }
            close(errand->file);
        } else if (prepare(ledger, errand->file, book, is_new, may_go_on) != STATUS_OK) {
            (void)munmap(book, MAPPED_BYTES);
            close(errand->file);
        } else {
            errand->mapped = book;
        }
    }
    mem_free(path);
}

static void open_file_again(void *ledger)
{
    open_file(ledger, false);
}

static void use_file(struct ledger *ledger)
{
    ledger->mapped = ledger->errand.mapped;
    ledger->file = ledger->errand.file;
    ledger->errand.mapped = NULL;
    put_place(&ledger->book->head, &ledger->mapped->head);
    ledger->book->head.is_in_memory = false;
    ledger->writer = ledger_writer_open(ledger->mapped, ledger->book, MAPPED_BYTES);
}

struct ledger *ledger_open(const char *folder, uint64_t archive_bytes_max)
{
    struct ledger *ledger = mem_new(struct ledger);
    *ledger = (struct ledger){.folder = mem_strdup(folder), .file = -1, .disk = blocking_open(), .wants_pass = true};
    ledger->book = (void *)mem_new_array(uint8_t, MAPPED_BYTES);
    archive_open(&ledger->errand.archive, folder, archive_bytes_max);
    buf_init(&ledger->errand.report, PROTO_FRAME_BYTES_MAX);
    open_file(ledger, true);
    if (ledger->errand.mapped != NULL) {
        use_file(ledger);
    } else {
        ledger->fault = ledger->errand.fault;
        LOG_W("router", "usage_in_memory", "error=%s", log_quoted(ledger->fault.text));
        begin(ledger->book, &(struct book_head){0});
        ledger->book->head.is_in_memory = true;
    }
    ledger->page_bytes = wallet_page_bytes(ledger->book->purses);
    return ledger;
}

static void retry_file(struct ledger *ledger, uint64_t now_us)
{
    if (ledger->errand.mapped == NULL && now_us >= ledger->retry_us) {
        ledger->retry_us = now_us + TELL_US;
        if (!blocking_call(ledger->disk, open_file_again, ledger)) {
            return;
        }
    }
    ledger->fault = ledger->errand.fault;
    if (ledger->errand.mapped != NULL) {
        use_file(ledger);
        (void)ledger_commit(ledger, true);
        LOG_I("router", "journal_opened", "folder=%s", log_quoted(ledger->folder));
    }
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
    if (wanted > ledger->page_bytes && now_us >= ledger->grow_us) {
        ledger->grow_us = now_us + LOOK_US;
        if (!blocking_call(ledger->disk, grow_file, ledger)) {
            return;
        }
    }
    if (wanted > wallet_page_bytes(page) && wanted <= ledger->page_bytes) {
        wallet_page_grow(page);
        ledger->grow_us = 0;
    }
}

static void write_part(void *context)
{
    struct errand *errand = context;
    errand->has_archived = archive_write(&errand->archive, &errand->part);
}

/* A batch must be in the journal's file first, or a process after a kill would give its number to another one. */
static void archive_batches(struct ledger *ledger, uint64_t now_us)
{
    struct errand *errand = &ledger->errand;
    struct book_head *head = &ledger->book->head;
    const bool is_filling = head->open - MAX_OF(head->taken, head->archived) > BOOK_BATCHES / 2;
    const uint64_t last = is_filling ? head->open - 1 : head->taken;
    if (!errand->has_archived && last > head->archived && now_us >= ledger->retry_us && ledger_commit(ledger, false)) {
        archive_encode(&errand->part, ledger->book, last);
        const bool has_returned = blocking_call(ledger->disk, write_part, errand);
        if (!has_returned || !errand->has_archived) {
            ledger->retry_us = now_us + TELL_US;
            return;
        }
    }
    if (errand->has_archived) {
        head->archived = errand->part.last;
        errand->has_archived = false;
    }
}

/* `number`: of the batch that the log lacks; 0: none. */
static void follow_delivery(struct undelivered *batch, uint64_t number, uint64_t now_us)
{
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
    follow_delivery(&ledger->undelivered[0], head->taken + 1 < head->open ? head->taken + 1 : 0, now_us);
    follow_delivery(&ledger->undelivered[1], ledger->owes ? ledger->answer.number + 1 : 0, now_us);
    if (blocking_is_busy(ledger->disk)) {
        return;
    }
    if (ledger->file < 0) {
        retry_file(ledger, now_us);
    } else if (ledger->takes_place) {
        ledger_take_place(ledger);
    } else {
        grow(ledger, now_us);
    }
    if (ledger->file >= 0 && !blocking_is_busy(ledger->disk)) {
        archive_batches(ledger, now_us);
    }
}

static void exchange_names(void *context)
{
    struct ledger *ledger = context;
    if (ledger->number == 1) {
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
    ledger->takes_place = ledger->file < 0 || !blocking_call(ledger->disk, exchange_names, ledger);
}

void ledger_close(struct ledger *ledger)
{
    if (ledger == NULL) {
        return;
    }
    blocking_finish(ledger->disk);
    if (ledger->file < 0 && ledger->errand.mapped == NULL) {
        open_file(ledger, false);
    }
    if (ledger->errand.mapped != NULL) {
        use_file(ledger);
    }
    blocking_close(ledger->disk);
    if (ledger->file >= 0) {
        (void)book_seal(ledger->book); /* the machine may restart before the next process does */
        ledger_writer_close(ledger->writer);
        (void)munmap(ledger->mapped, MAPPED_BYTES);
        close(ledger->file);
    } else { /* a few batches need far less room than a journal */
        (void)book_seal(ledger->book);
        (void)archive_sealed(&ledger->errand.archive, ledger->book);
    }
    mem_free(ledger->book);
    archive_close(&ledger->errand.archive);
    buf_free(&ledger->errand.part.records);
    buf_free(&ledger->errand.report);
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

const char *ledger_fault(const struct ledger *ledger)
{
    return ledger->file < 0 ? ledger->fault.text : NULL;
}

bool ledger_is_delivered(const struct ledger *ledger)
{
    const struct book_head *head = &ledger->book->head;
    return head->taken + 1 == head->open && book_open_batch(ledger->book)->rows_count == 0 && !ledger->owes;
}

/* ---- what other processes have left */

static void take_over_older(struct archive *archive, const char *path)
{
    struct buf content;
    struct error error;
    buf_init(&content, sizeof(struct book) + 1);
    if (file_read(path, sizeof(struct book), &content, &error) != STATUS_OK) {
        LOG_E("router", "older_ledger_unread", "error=%s", log_quoted(error.text));
    } else {
        struct book *book = mem_new(struct book);
        if (content.length == USAGE_BYTES) {
            memcpy(book, content.data, USAGE_BYTES);
            book->head.archived = 0;
        }
        if (!book_is_sound(book) || archive_sealed(archive, book)) {
            (void)unlink(path);
        }
        mem_free(book);
    }
    buf_free(&content);
}

/* Of a process that ended beside this one. The file stays for the next process that starts beside another: with it go the purses. */
static void set_aside_left(struct ledger *ledger, size_t number)
{
    char *path = path_of(ledger, number);
    struct book *book = NULL;
    struct error error;
    int file = -1;
    bool is_new = true;
    if (file_exists(path) && file_lock(path, &file, &error) == STATUS_OK) {
        if (map_book(file, path, &book, &is_new, &error) == STATUS_OK) {
            CHECK(book != NULL);
            if (!is_new && book_is_sound(book) && set_aside(&ledger->errand.archive, file, book)) {
                (void)book_taken(book, book->head.open - 1);
            }
            (void)munmap(book, MAPPED_BYTES);
        }
        close(file);
    }
    mem_free(path);
}

static void look_for_left(void *context)
{
    struct ledger *ledger = context;
    for (size_t number = 2; number <= LEDGERS_MAX; number++) {
        set_aside_left(ledger, number);
    }
    struct file_names names = file_list(ledger->folder);
    for (size_t i = 0; i < names.count; i++) {
        if (strncmp(names.items[i], older_prefix, sizeof(older_prefix) - 1) == 0 &&
            strlen(names.items[i]) == sizeof(older_prefix) - 1 + (size_t)2 * BOOK_ID_BYTES) {
            char *path = file_join(ledger->folder, names.items[i]);
            take_over_older(&ledger->errand.archive, path);
            mem_free(path);
        }
    }
    file_names_free(&names);
}

/* ---- sending from the archive */

static void step_pass(void *context)
{
    struct errand *errand = context;
    buf_clear(&errand->report);
    archive_step(&errand->archive, &errand->answer, errand->router, &errand->report);
}

/* A pass has not found the batch that the log wants next, so the book goes on without it. */
static void tell_gap(struct ledger *ledger, const char *router, struct buf *out)
{
    struct error error;
    if (ledger_commit(ledger, false) && book_report_after_gap(ledger->book, router, out, &error) == STATUS_OK) {
        LOG_W("router", "usage_lost", "first_batch=%llu next_batch=%llu", (unsigned long long)ledger->lacked,
              (unsigned long long)book_oldest(ledger->book));
    }
    ledger->lacked = 0;
}

void ledger_tell(struct ledger *ledger, const char *router, uint64_t incarnation, uint64_t now_us, struct buf *out)
{
    struct errand *errand = &ledger->errand;
    if (now_us < ledger->due_us || blocking_is_busy(ledger->disk)) {
        return;
    }
    ledger->due_us = now_us + TELL_US;
    if (ledger->looked_us == 0 || now_us - ledger->looked_us >= LOOK_US) {
        ledger->looked_us = now_us;
        if (!blocking_call(ledger->disk, look_for_left, ledger)) {
            return;
        }
    }
    const bool is_idle = !archive_is_passing(&errand->archive);
    const bool seeks = is_idle && ledger->lacked != 0 && ledger->lacked != ledger->sought;
    if (ledger->wants_pass || incarnation != ledger->view_incarnation || seeks) {
        errand->archive.is_due = true;
        ledger->answer = (struct archive_answer){0};
        ledger->view_incarnation = incarnation;
        ledger->sought = ledger->lacked;
        ledger->wants_pass = false;
    } else if (is_idle) {
        ledger->owes = false;
        if (ledger->lacked != 0) {
            tell_gap(ledger, router, out);
        }
        return;
    }
    errand->answer = ledger->answer;
    errand->router = router;
    if (blocking_call(ledger->disk, step_pass, errand)) {
        ledger->owes = errand->archive.owes;
        if (!archive_awaits(&errand->archive, ledger->awaited)) {
            memset(ledger->awaited, 0, sizeof(ledger->awaited));
        }
        buf_append_bytes(out, buf_bytes(&errand->report));
    }
}

/* Only news hurries the pass: a batch that the log refuses is sent once a second. */
static void note_answer(struct ledger *ledger, const struct proto_usage_taken *taken)
{
    struct archive_answer *answer = &ledger->answer;
    if (memcmp(answer->ledger, ledger->awaited, BOOK_ID_BYTES) != 0 || taken->number > answer->number) {
        *answer = (struct archive_answer){.number = taken->number, .is_exact = taken->is_exact};
        memcpy(answer->ledger, ledger->awaited, BOOK_ID_BYTES);
        ledger->due_us = 0;
    }
}

bool ledger_taken(struct ledger *ledger, const struct proto_usage_taken *taken)
{
    if (ledger->log_incarnation != taken->incarnation) {
        ledger->wants_pass |= ledger->log_incarnation != 0;
        ledger->log_incarnation = taken->incarnation;
    }
    if (bytes_equal(taken->ledger, bytes_of(ledger->awaited, BOOK_ID_BYTES))) {
        note_answer(ledger, taken);
    }
    if (!bytes_equal(taken->ledger, bytes_of(ledger->book->head.id, BOOK_ID_BYTES))) {
        return false;
    }
    const bool is_in_book = taken->number + 1 >= ledger->book->head.open || book_has(ledger->book, taken->number + 1);
    ledger->lacked = is_in_book ? 0 : taken->number + 1;
    return is_in_book;
}
