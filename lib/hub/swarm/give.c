/* give: see give.h. One thread listens, and each connection has a thread of its own that reads and encrypts. They book the time
 * of each part with one pacer, and so take turns. */
#include "hub/swarm/give.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"

enum { NICE = 10, WAIT_US = 100000, PART_US = 60000000 };
enum { CONNECTIONS_MAX = 48 };   /* two takers with 16 lanes each, and guests */
enum { CREDIT_US = 10000 };      /* waits are whole milliseconds, and what they overshoot is made up for */
enum { GUEST_BYTES = 64 << 20 }; /* enough for a tokenizer */
#define TOKEN_US UINT64_C(3600000000)

/* One connection of a downloader. */
struct taker {
    struct swarm_giver *giver; /* NULL: the entry is unused, and has no thread to join */
    pthread_t thread;
    atomic_bool is_over;
    /* Its thread writes these under the giver's lock: */
    uint64_t slot; /* equal for the connections of one downloader; 0: it has none */
    bool is_guest; /* it came when all slots were taken */
    /* Its thread's own: */
    int socket;
    struct link *link;
    struct link_peer *peer;
    struct ask {
        uint64_t at, length;
    } asks[SWARM_ASKS_MAX];
    unsigned asks_count;
    uint64_t due_us;              /* of the first; 0: it is not booked yet */
    uint8_t list[SWARM_ID_BYTES]; /* of the file that is open */
    char name[HUB_PATH_MAX];      /* "": none is */
    int fd;
    uint64_t bytes, given;
};

struct swarm_giver {
    struct swarm_giver_config config;
    char host[64];
    struct link *link; /* it only listens */
    pthread_t thread;
    atomic_bool closing;
    pthread_mutex_t lock; /* of the rest */
    struct swarm_giver_told told;
    struct taker takers[CONNECTIONS_MAX];
    unsigned slots;    /* that are taken, also by guests */
    uint64_t next_us;  /* earliest time for the next send */
    uint64_t token_us; /* when the token is due to change */
};

/* ---- a connection's thread --------------------------------------------------------------------------------------- */

static const struct taker *holder_of(const struct swarm_giver *giver, uint64_t slot)
{
    for (size_t i = 0; i < CONNECTIONS_MAX; i++) {
        if (giver->takers[i].slot == slot)
            return &giver->takers[i];
    }
    return NULL;
}

static void answer(struct link_peer *peer, uint16_t kind)
{
    const struct link_send send = {.kind = kind, .copy = true};
    if (link_send(peer, &send) != STATUS_OK)
        link_disconnect(peer);
}

static void joined(void *context, struct link_peer *peer)
{
    struct taker *taker = context;
    struct swarm_giver *giver = taker->giver;
    const uint32_t member = link_peer_member(peer);
    const uint64_t slot = member != 0 ? member : UINT64_MAX - (uint64_t)(taker - giver->takers);
    taker->peer = peer;
    pthread_mutex_lock(&giver->lock);
    const struct taker *sibling = holder_of(giver, slot);
    if (sibling != NULL || giver->slots < 2 * SWARM_TAKERS_MAX) {
        taker->slot = slot;
        taker->is_guest = sibling != NULL ? sibling->is_guest : giver->slots >= SWARM_TAKERS_MAX;
        giver->slots += sibling == NULL;
    }
    pthread_mutex_unlock(&giver->lock);
    if (taker->slot == 0)
        answer(peer, SWARM_FULL); /* the downloader then disconnects */
}

static void close_file(struct taker *taker)
{
    if (taker->fd >= 0)
        close(taker->fd);
    taker->fd = -1;
    taker->name[0] = '\0';
}

static void lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct taker *taker = context;
    struct swarm_giver *giver = taker->giver;
    const uint64_t slot = taker->slot;
    (void)peer;
    (void)status;
    (void)reason; /* takers go when they have what they want */
    if (slot == 0)
        return;
    LOG_I("swarm", "gave", "bytes=%llu", (unsigned long long)taker->given);
    close_file(taker);
    taker->asks_count = 0;
    pthread_mutex_lock(&giver->lock);
    taker->slot = 0;
    giver->slots -= holder_of(giver, slot) == NULL;
    pthread_mutex_unlock(&giver->lock);
}

static bool is_open(const struct taker *taker, struct bytes data)
{
    const size_t length = data.length - SWARM_ID_BYTES;
    return taker->fd >= 0 && memcmp(taker->list, data.data, SWARM_ID_BYTES) == 0 && strlen(taker->name) == length &&
           memcmp(taker->name, data.data + SWARM_ID_BYTES, length) == 0;
}

static void open_file(const struct swarm_giver *giver, struct taker *taker, struct bytes data)
{
    close_file(taker);
    memcpy(taker->list, data.data, SWARM_ID_BYTES);
    memset(taker->name, 0, sizeof taker->name);
    memcpy(taker->name, data.data + SWARM_ID_BYTES, data.length - SWARM_ID_BYTES);
    taker->fd = giver->config.open(giver->config.context, taker->list, taker->name, &taker->bytes);
}

/* One file at a time: what is under way is of the one that is open. */
static bool is_sound(const struct taker *taker, const struct link_message *message)
{
    const size_t length = message->data.length;
    return message->kind == SWARM_ASK && length > SWARM_ID_BYTES && length < SWARM_ASK_DATA_BYTES && message->tag > 0 &&
           message->tag <= SWARM_PART_BYTES && taker->asks_count < SWARM_ASKS_MAX &&
           (taker->asks_count == 0 || is_open(taker, message->data));
}

static void message(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct taker *taker = context;
    if (message->kind == LINK_BEAT || taker->slot == 0)
        return;
    if (!is_sound(taker, message)) {
        GARBAGE_DROP(GARBAGE_MESSAGE, "swarm", "taker_refused", "kind=%u length=%zu", message->kind,
                     message->data.length);
        link_disconnect(peer);
        return;
    }
    if (taker->is_guest && taker->given >= GUEST_BYTES) {
        answer(peer, SWARM_FULL);
        return;
    }
    if (!is_open(taker, message->data))
        open_file(taker->giver, taker, message->data);
    if (taker->fd < 0 || message->at >= taker->bytes) {
        answer(peer, SWARM_ABSENT);
        return;
    }
    taker->asks[taker->asks_count++] = (struct ask){message->at, MIN_OF(message->tag, taker->bytes - message->at)};
}

static void sent(void *context, enum status status)
{
    (void)status;
    mem_free(context);
}

/* A file that became shorter, or can't be read any more, is no longer what the list has. */
static void give_part(struct taker *taker)
{
    struct link_peer *peer = taker->peer;
    const struct ask *ask = &taker->asks[0];
    uint8_t *data = mem_alloc(ask->length);
    const ssize_t got = pread(taker->fd, data, ask->length, (off_t)ask->at);
    const struct link_send send = {.kind = SWARM_PART,
                                   .at = ask->at,
                                   .data = bytes_of(data, ask->length),
                                   .deadline_us = clock_mono_us() + PART_US,
                                   .done = sent,
                                   .context = data};
    if (got != (ssize_t)ask->length)
        answer(peer, SWARM_ABSENT);
    if (got != (ssize_t)ask->length || link_send(peer, &send) != STATUS_OK)
        mem_free(data);
    else
        taker->given += ask->length;
    taker->asks_count--;
    memmove(taker->asks, taker->asks + 1, taker->asks_count * sizeof(*ask));
    taker->due_us = 0;
}

/* How long the first part has to wait. */
static uint64_t pace(struct taker *taker)
{
    struct swarm_giver *giver = taker->giver;
    const uint64_t now_us = clock_mono_us();
    if (taker->due_us == 0) {
        pthread_mutex_lock(&giver->lock);
        taker->due_us = MAX_OF(giver->next_us, now_us - CREDIT_US);
        giver->next_us = taker->due_us + taker->asks[0].length * 1000000 / giver->config.bytes_per_s;
        pthread_mutex_unlock(&giver->lock);
    }
    return taker->due_us - MIN_OF(taker->due_us, now_us);
}

static void *serve(void *context)
{
    struct taker *taker = context;
    link_adopt(taker->link, taker->socket); /* the time for its handshake begins only now */
    while (!atomic_load(&taker->giver->closing) && link_has_peers(taker->link)) {
        const uint64_t wait_us = taker->asks_count > 0 ? pace(taker) : WAIT_US;
        if (wait_us == 0)
            give_part(taker);
        (void)link_wait(taker->link, MIN_OF(wait_us, (uint64_t)WAIT_US), 0);
    }
    link_close(taker->link);
    atomic_store(&taker->is_over, true);
    return NULL;
}

/* ---- the thread that listens ------------------------------------------------------------------------------------- */

/* Joins the threads that have ended, or all of them. Returns an unused entry, or NULL. */
static struct taker *reap(struct swarm_giver *giver, bool all)
{
    struct taker *unused = NULL;
    for (struct taker *taker = giver->takers; taker < giver->takers + CONNECTIONS_MAX; taker++) {
        if (taker->giver != NULL && (all || atomic_load(&taker->is_over))) {
            CHECK(pthread_join(taker->thread, NULL) == 0);
            taker->giver = NULL;
        }
        unused = taker->giver == NULL ? taker : unused;
    }
    return unused;
}

static bool accepted(void *context, int fd)
{
    struct swarm_giver *giver = context;
    struct taker *taker = reap(giver, false);
    struct link *link;
    struct link_config config = {.epoch = SWARM_EPOCH,
                                 .member = 1,
                                 .message_max = SWARM_PART_BYTES,
                                 .beat_us = SWARM_BEAT_US,
                                 .silence_us = SWARM_SILENCE_US,
                                 .plain = giver->config.plain,
                                 .calls = {.context = taker, .joined = joined, .message = message, .lost = lost}};
    memcpy(config.token, giver->told.token, sizeof config.token);
    crypto_random(&config.incarnation, sizeof config.incarnation);
    if (taker == NULL || link_open(&config, &link, NULL) != STATUS_OK)
        return false;
    pthread_mutex_lock(&giver->lock);
    *taker = (struct taker){.giver = giver, .socket = fd, .link = link, .fd = -1};
    pthread_mutex_unlock(&giver->lock);
    if (pthread_create(&taker->thread, NULL, serve, taker) != 0) {
        link_close(link);
        taker->giver = NULL;
    }
    return taker->giver != NULL;
}

/* Replaces the token, which removed members still know. Waits while a download is running. */
static void renew_token(struct swarm_giver *giver)
{
    pthread_mutex_lock(&giver->lock);
    if (giver->slots == 0 && clock_mono_us() >= giver->token_us) {
        crypto_random(giver->told.token, sizeof giver->told.token);
        giver->token_us = clock_mono_us() + TOKEN_US;
    }
    pthread_mutex_unlock(&giver->lock);
}

static void *run(void *context)
{
    struct swarm_giver *giver = context;
    errno = 0;
    if (nice(NICE) == -1 && errno != 0)
        LOG_D("swarm", "not_nice", "errno=%m"); /* of this thread, and of those that it starts */
    while (!atomic_load(&giver->closing)) {
        (void)link_wait(giver->link, SWARM_BEAT_US, 0);
        (void)reap(giver, false);
        renew_token(giver);
    }
    (void)reap(giver, true);
    return NULL;
}

enum status swarm_giver_open(const struct swarm_giver_config *config, struct swarm_giver **out, struct error *error)
{
    CHECK(config->bytes_per_s > 0 && strlen(config->host) < sizeof((*out)->host));
    struct swarm_giver *giver = mem_new(struct swarm_giver);
    giver->config = *config;
    memcpy(giver->host, config->host, strlen(config->host));
    const struct link_config link = {
        .listen_host = giver->host, .listen_port = config->port, .calls = {.context = giver, .accepted = accepted}};
    CHECK(pthread_mutex_init(&giver->lock, NULL) == 0);
    const enum status status = link_open(&link, &giver->link, error);
    if (status != STATUS_OK) {
        pthread_mutex_destroy(&giver->lock);
        mem_free(giver);
        return status;
    }
    giver->told.port = link_port(giver->link);
    renew_token(giver);
    CHECK(pthread_create(&giver->thread, NULL, run, giver) == 0);
    *out = giver;
    return STATUS_OK;
}

void swarm_giver_tell(struct swarm_giver *giver, struct swarm_giver_told *out)
{
    pthread_mutex_lock(&giver->lock);
    *out = giver->told;
    out->places = SWARM_TAKERS_MAX - MIN_OF(giver->slots, (unsigned)SWARM_TAKERS_MAX);
    pthread_mutex_unlock(&giver->lock);
}

void swarm_giver_close(struct swarm_giver *giver)
{
    if (giver == NULL)
        return;
    atomic_store(&giver->closing, true);
    link_wake(giver->link);
    CHECK(pthread_join(giver->thread, NULL) == 0);
    link_close(giver->link);
    pthread_mutex_destroy(&giver->lock);
    mem_free(giver);
}
