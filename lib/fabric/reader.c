/* reader: see reader.h. A read is cut into slots of the landing file. A slot stays taken until the process has answered,
 * even if its read has ended; each new process gets a new file. */
#include "fabric/reader.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/module.h"
#include "fabric/reader_wire.h"

enum { PATIENCE_US = 30000000, PAUSE_US = 1000000, PAUSE_SHIFT_MAX = 8, STEADY_US = 60000000 };
enum { PIN_BYTES_PER_US = 200 }; /* at least: a new pool's pages are made as they are pinned */

/* When something that failed is tried again. */
struct pause {
    unsigned failures; /* in a row: with less than STEADY_US between them */
    uint64_t until_us;
};

enum peer_state { PEER_IDLE, PEER_CONNECTING, PEER_READY };

struct reader_peer {
    struct list node;
    struct reader *reader;
    enum peer_state state;
    uint64_t number; /* of this connection */
    uint64_t deadline_us;
    struct buf card;
    struct pause pause;
    struct fabric_path path;
    bool has_news; /* of its path */
    void *context;
};

struct reader_read {
    struct list node;         /* in reader->reads, or reader->ended */
    struct reader_peer *peer; /* NULL: it has ended */
    struct reader_request request;
    uint64_t asked, arrived;
    enum status status;
};

struct slot {
    uint64_t asked_us;        /* 0: it is free */
    struct reader_read *read; /* NULL: that has ended */
    uint64_t at, length;      /* in the read */
};

struct reader {
    struct reader_config config;
    int poll_fd, socket; /* the socket is -1 while DOWN */
    pid_t pid;           /* until it is reaped */
    uint8_t *landing;
    struct buf card; /* empty unless READY */
    char why[FABRIC_WHY_BYTES];
    struct pause pause;
    uint64_t ping_us;   /* when the next ping is sent */
    uint64_t answer_us; /* by when it has to answer; 0: it has */
    uint64_t numbers;
    struct list peers, reads, ended;
    struct slot slots[READER_SLOTS];
    bool has_news; /* of the card */
    bool is_due;
};

static void begin_pause(struct pause *pause)
{
    const uint64_t now_us = clock_mono_us();
    pause->failures = now_us > pause->until_us + STEADY_US ? 0 : MIN_OF(pause->failures + 1, (unsigned)PAUSE_SHIFT_MAX);
    pause->until_us = now_us + ((uint64_t)PAUSE_US << pause->failures);
}

/* ---- ends -------------------------------------------------------------------------------------------------------- */

static void end_read(struct reader_read *read, enum status status)
{
    struct reader *reader = read->peer->reader;
    for (size_t i = 0; i < READER_SLOTS; i++) {
        if (reader->slots[i].read == read)
            reader->slots[i].read = NULL;
    }
    read->peer = NULL;
    read->status = status;
    list_remove(&read->node);
    list_push_back(&reader->ended, &read->node);
    reader->is_due = true;
}

/* A process that does not take what we say has hung: tend_process ends it. */
static void say(struct reader *reader, const struct reader_head *head, struct bytes data)
{
    if (reader->socket >= 0 && !reader_wire_send(reader->socket, head, data, MSG_DONTWAIT)) {
        reader->answer_us = 1;
        reader->is_due = true;
    }
}

static void drop_peer(struct reader_peer *peer, const char *why)
{
    struct reader *reader = peer->reader;
    if (peer->state != PEER_IDLE)
        say(reader, &(struct reader_head){.kind = READER_DISCONNECT, .peer = peer->number}, (struct bytes){0});
    for (struct list *node = reader->reads.next, *next; node != &reader->reads; node = next) {
        next = node->next;
        if (LIST_ENTRY(node, struct reader_read, node)->peer == peer)
            end_read(LIST_ENTRY(node, struct reader_read, node), STATUS_CLOSED);
    }
    peer->state = PEER_IDLE;
    peer->has_news = peer->has_news || peer->path.transport[0] != '\0' || strcmp(peer->path.why, why) != 0;
    fabric_path_fall_back(&peer->path, "%s", why);
    reader->is_due = true;
}

static void close_process(struct reader *reader)
{
    if (reader->pid > 0)
        (void)kill(reader->pid, SIGKILL);
    if (reader->socket >= 0) {
        (void)epoll_ctl(reader->poll_fd, EPOLL_CTL_DEL, reader->socket, NULL);
        close(reader->socket);
    }
    if (reader->landing != NULL)
        munmap(reader->landing, READER_FILE_BYTES);
    reader->socket = -1;
    reader->landing = NULL;
    memset(reader->slots, 0, sizeof(reader->slots));
    buf_clear(&reader->card);
}

static void go_down(struct reader *reader, const char *why)
{
    if (strncmp(reader->why, why, sizeof(reader->why) - 1) != 0)
        LOG_W("fabric", "down", "detail=%s", log_quoted(why));
    (void)snprintf(reader->why, sizeof(reader->why), "%s", why);
    close_process(reader);
    begin_pause(&reader->pause);
    reader->has_news = true;
    LIST_FOR_EACH (node, &reader->peers)
        drop_peer(LIST_ENTRY(node, struct reader_peer, node), reader->why);
}

/* ---- the process ------------------------------------------------------------------------------------------------- */

static enum status spawn(struct reader *reader, int socket, int landing, struct error *error)
{
    const struct reader_config *config = &reader->config;
    const uint64_t numbers[] = {(uint64_t)socket, (uint64_t)landing, (uint64_t)config->pool_file, config->pool_offset,
                                config->pool_bytes};
    char program[PATH_MAX], words[COUNT_OF(numbers)][24];
    char *argv[] = {program, (char *)config->devices, words[0], words[1], words[2], words[3], words[4], NULL};
    if (!module_beside("shoal-fabric", program, sizeof(program)))
        return error_set(error, STATUS_NOT_FOUND, "install the package shoal-ucx (shoal-fabric is missing)");
    for (size_t i = 0; i < COUNT_OF(numbers); i++)
        (void)snprintf(words[i], sizeof(words[i]), "%" PRIu64, numbers[i]);
    posix_spawn_file_actions_t actions;
    CHECK(posix_spawn_file_actions_init(&actions) == 0);
    for (size_t i = 0; i < 3; i++) /* onto itself: it stays open */
        CHECK(posix_spawn_file_actions_adddup2(&actions, (int)numbers[i], (int)numbers[i]) == 0);
    const int failure = posix_spawn(&reader->pid, program, &actions, NULL, argv, environ);
    posix_spawn_file_actions_destroy(&actions);
    reader->pid = failure == 0 ? reader->pid : 0;
    return failure == 0 ? STATUS_OK : error_set_errno(error, STATUS_IO, failure, "shoal-fabric can't be started");
}

static enum status start(struct reader *reader, struct error *error)
{
    if (reader->config.pool_file <= 0)
        return error_set(error, STATUS_UNSUPPORTED, "the engine's KV pool is not in a memory file");
    int pair[2] = {-1, -1};
    struct epoll_event event = {.events = EPOLLIN};
    const int landing = memfd_create("shoal-landing", MFD_CLOEXEC);
    void *memory = landing >= 0 && ftruncate(landing, READER_FILE_BYTES) == 0
                       ? mmap(NULL, READER_FILE_BYTES, PROT_READ, MAP_SHARED, landing, 0)
                       : MAP_FAILED;
    const bool is_open = memory != MAP_FAILED && socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair) == 0 &&
                         epoll_ctl(reader->poll_fd, EPOLL_CTL_ADD, pair[0], &event) == 0;
    const enum status status = is_open ? spawn(reader, pair[1], landing, error)
                                       : error_set_errno(error, STATUS_IO, errno, "shoal-fabric can't be started");
    reader->landing = memory != MAP_FAILED ? memory : NULL;
    reader->socket = pair[0];
    reader->answer_us = clock_mono_us() + reader->config.patience_us + reader->config.pool_bytes / PIN_BYTES_PER_US;
    if (pair[1] >= 0)
        close(pair[1]);
    if (landing >= 0)
        close(landing);
    return status;
}

static bool holds_a_slot_since(const struct reader *reader, uint64_t now_us)
{
    for (size_t i = 0; i < READER_SLOTS; i++) {
        if (reader->slots[i].asked_us != 0 && now_us >= reader->slots[i].asked_us + reader->config.patience_us)
            return true;
    }
    return false;
}

static void tend_process(struct reader *reader, uint64_t now_us)
{
    struct error error;
    if (reader->socket < 0) {
        if (reader->pid > 0 && waitpid(reader->pid, NULL, WNOHANG) != 0)
            reader->pid = 0;
        if (reader->pid == 0 && now_us >= reader->pause.until_us && start(reader, &error) != STATUS_OK)
            go_down(reader, error.text);
    } else if ((reader->answer_us != 0 && now_us >= reader->answer_us) || holds_a_slot_since(reader, now_us)) {
        go_down(reader, "shoal-fabric stopped answering");
    } else if (reader->answer_us == 0 && now_us >= reader->ping_us) {
        reader->answer_us = now_us + reader->config.patience_us;
        reader->ping_us = now_us + reader->config.patience_us / 4;
        say(reader, &(struct reader_head){.kind = READER_PING}, (struct bytes){0});
    }
}

/* ---- what it says ------------------------------------------------------------------------------------------------ */

static void hear_of_slot(struct reader *reader, const struct reader_head *head)
{
    const struct slot slot = reader->slots[head->slot];
    struct reader_read *read = slot.read;
    reader->slots[head->slot] = (struct slot){0};
    if (read == NULL)
        return;
    if (head->length != slot.length) {
        reader_peer_fail(read->peer, "a read failed");
        return;
    }
    read->request.take(read->request.context, slot.at,
                       bytes_of(reader->landing + (size_t)head->slot * READER_SLOT_BYTES, slot.length));
    read->arrived += slot.length;
    if (read->arrived == read->request.length)
        end_read(read, STATUS_OK);
}

static void hear_of_peer(struct reader *reader, const struct reader_head *head, const char *text)
{
    LIST_FOR_EACH (node, &reader->peers) {
        struct reader_peer *peer = LIST_ENTRY(node, struct reader_peer, node);
        if (peer->state == PEER_IDLE || peer->number != head->peer)
            continue;
        if (head->kind == READER_FAILED) {
            reader_peer_fail(peer, text);
            return;
        }
        peer->state = PEER_READY;
        peer->path = (struct fabric_path){0};
        (void)snprintf(peer->path.transport, sizeof(peer->path.transport), "%.63s", text);
        peer->has_news = true;
    }
}

static void hear(struct reader *reader, const struct reader_head *head, struct bytes data)
{
    char text[FABRIC_WHY_BYTES];
    (void)snprintf(text, sizeof(text), "%.*s", (int)data.length, (const char *)data.data);
    switch (head->kind) {
    case READER_READY:
        buf_append(&reader->card, data.data, data.length);
        reader->why[0] = '\0';
        reader->has_news = true;
        reader->answer_us = 0;
        LOG_I("fabric", "ready", "pid=%d devices=%s", (int)reader->pid, log_quoted(reader->config.devices));
        break;
    case READER_PING:
        reader->answer_us = 0;
        break;
    case READER_READ_ENDED:
        hear_of_slot(reader, head);
        break;
    case READER_CONNECTED:
    case READER_FAILED:
        hear_of_peer(reader, head, text);
        break;
    default:
        go_down(reader, text);
    }
}

static void hear_all(struct reader *reader)
{
    struct reader_packet packet;
    struct bytes data;
    for (enum status status = STATUS_OK; status == STATUS_OK && reader->socket >= 0;) {
        status = reader_wire_receive(reader->socket, &packet, &data);
        if (status == STATUS_OK)
            hear(reader, &packet.head, data);
        else if (status == STATUS_CLOSED)
            go_down(reader, "shoal-fabric ended");
    }
}

/* ---- progress ---------------------------------------------------------------------------------------------------- */

static void tend_peer(struct reader_peer *peer, uint64_t now_us)
{
    struct reader *reader = peer->reader;
    if (peer->state == PEER_CONNECTING && now_us >= peer->deadline_us)
        reader_peer_fail(peer, "no answer over the fabric: check its cables, GIDs and MTU");
    if (peer->state != PEER_IDLE || peer->card.length == 0 || reader->card.length == 0 || now_us < peer->pause.until_us)
        return;
    peer->state = PEER_CONNECTING;
    peer->number = ++reader->numbers;
    peer->deadline_us = now_us + reader->config.patience_us;
    say(reader, &(struct reader_head){.kind = READER_CONNECT, .peer = peer->number}, buf_bytes(&peer->card));
}

/* The oldest read first. */
static void fill_slots(struct reader *reader, uint64_t now_us)
{
    uint32_t next = 0;
    LIST_FOR_EACH (node, &reader->reads) {
        struct reader_read *read = LIST_ENTRY(node, struct reader_read, node);
        for (; next < READER_SLOTS && read->asked < read->request.length; next++) {
            if (reader->slots[next].asked_us != 0)
                continue;
            const uint64_t length = MIN_OF(read->request.length - read->asked, (uint64_t)READER_SLOT_BYTES);
            reader->slots[next] = (struct slot){.asked_us = now_us, .read = read, .at = read->asked, .length = length};
            say(reader,
                &(struct reader_head){READER_READ, next, read->peer->number, read->request.at + read->asked, length},
                (struct bytes){0});
            read->asked += length;
        }
    }
}

static unsigned tell_news(struct reader *reader)
{
    const struct reader_config *config = &reader->config;
    unsigned calls = reader->has_news;
    if (reader->has_news)
        config->card_changed(config->context);
    reader->has_news = false;
    LIST_FOR_EACH (node, &reader->peers) {
        struct reader_peer *peer = LIST_ENTRY(node, struct reader_peer, node);
        calls += peer->has_news;
        if (peer->has_news)
            config->path_changed(config->context, peer->context);
        peer->has_news = false;
    }
    for (struct list *node; (node = list_first(&reader->ended)) != NULL; calls++) {
        struct reader_read *read = LIST_ENTRY(node, struct reader_read, node);
        list_remove(node);
        read->request.done(read->request.context, read->status);
        mem_free(read);
    }
    return calls;
}

unsigned reader_progress(struct reader *reader)
{
    reader->is_due = false;
    hear_all(reader);
    const uint64_t now_us = clock_mono_us();
    tend_process(reader, now_us);
    LIST_FOR_EACH (node, &reader->peers)
        tend_peer(LIST_ENTRY(node, struct reader_peer, node), now_us);
    const unsigned calls = tell_news(reader);
    fill_slots(reader, now_us);
    return calls;
}

/* ---- the interface ----------------------------------------------------------------------------------------------- */

struct reader *reader_new(const struct reader_config *config)
{
    struct reader *reader = mem_new(struct reader);
    *reader = (struct reader){
        .config = *config, .poll_fd = epoll_create1(EPOLL_CLOEXEC), .socket = -1, .why = "starting", .is_due = true};
    reader->config.patience_us = config->patience_us != 0 ? config->patience_us : PATIENCE_US;
    buf_init(&reader->card, READER_CARD_MAX);
    list_init(&reader->peers);
    list_init(&reader->reads);
    list_init(&reader->ended);
    return reader;
}

void reader_free(struct reader *reader)
{
    if (reader == NULL)
        return;
    CHECK(list_empty(&reader->peers));
    for (struct list *node; (node = list_first(&reader->ended)) != NULL;) {
        list_remove(node);
        mem_free(LIST_ENTRY(node, struct reader_read, node));
    }
    close_process(reader);
    if (reader->pid > 0)
        (void)waitpid(reader->pid, NULL, 0);
    if (reader->poll_fd >= 0)
        close(reader->poll_fd);
    buf_free(&reader->card);
    mem_free(reader);
}

struct bytes reader_card(const struct reader *reader, const char **why)
{
    *why = reader->why;
    return buf_bytes(&reader->card);
}

int reader_descriptor(const struct reader *reader)
{
    return reader->poll_fd;
}

bool reader_is_due(const struct reader *reader)
{
    return reader->is_due;
}

struct reader_peer *reader_peer_new(struct reader *reader, void *context)
{
    struct reader_peer *peer = mem_new(struct reader_peer);
    *peer = (struct reader_peer){.reader = reader, .context = context};
    buf_init(&peer->card, READER_CARD_MAX);
    list_push_back(&reader->peers, &peer->node);
    reader_peer_tell(peer, (struct bytes){0}, "not connected");
    return peer;
}

void reader_peer_free(struct reader_peer *peer)
{
    if (peer == NULL)
        return;
    drop_peer(peer, "");
    list_remove(&peer->node);
    buf_free(&peer->card);
    mem_free(peer);
}

/* Our own trouble is named before the peer's. */
void reader_peer_tell(struct reader_peer *peer, struct bytes card, const char *why)
{
    const struct reader *reader = peer->reader;
    buf_clear(&peer->card);
    buf_append(&peer->card, card.data, card.length);
    peer->pause = (struct pause){0};
    drop_peer(peer, reader->card.length == 0 ? reader->why : card.length == 0 ? why : "connecting");
}

void reader_peer_fail(struct reader_peer *peer, const char *why)
{
    if (peer->state == PEER_IDLE)
        return;
    begin_pause(&peer->pause);
    drop_peer(peer, why);
}

const struct fabric_path *reader_peer_path(const struct reader_peer *peer)
{
    return &peer->path;
}

struct reader_read *reader_read(struct reader_peer *peer, const struct reader_request *request)
{
    CHECK(request->length > 0);
    if (peer->state != PEER_READY)
        return NULL;
    struct reader_read *read = mem_new(struct reader_read);
    *read = (struct reader_read){.peer = peer, .request = *request};
    list_push_back(&peer->reader->reads, &read->node);
    peer->reader->is_due = true;
    return read;
}

void reader_cancel(struct reader_read *read)
{
    if (read->peer != NULL)
        end_read(read, STATUS_CANCELLED);
}
