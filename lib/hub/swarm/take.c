/* take: see take.h. */
#include "hub/swarm/take.h"

#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/list.h"
#include "base/log.h"
#include "base/mem.h"
#include "hub/swarm/relay.h"
#include "hub/swarm/wire.h"
#include "net/address.h"

enum { NODE_BYTES = 65, AVOIDS_MAX = 16, STEP_US = 100000, DIAL_US = 5000000 };
enum { ASK_EVERY_US = 500000, SILENCE_US = 15000000 /* of all coordinators */ };
enum { AWAIT_US = 10000000, AWAIT_STEP_US = 50000 }; /* for a file that the seeder is still fetching */
enum { SAMPLE_BYTES = 16 << 20, LANE_BYTES_PER_S = 256 << 20 };

struct names {
    char list[AVOIDS_MAX][NODE_BYTES];
    size_t count;
};

struct swarm {
    pthread_mutex_t lock;
    pthread_cond_t told;
    struct list takes;
    bool plain;
};

struct swarm_take {
    struct list node; /* in swarm->takes */
    struct swarm_take_config config;
    struct hub_stream stream;
    uint8_t files[SWARM_ID_BYTES];
    /* Under the swarm's lock: */
    bool wants;      /* a giver */
    uint64_t due_us; /* the next question */
    bool is_told;
    bool has_source, has_turn, waits; /* as in giver_ask and giver */
    struct names avoids;
    uint64_t nodes, needs_files, shards;
    bool is_partial;
    char giver[NODE_BYTES], address[129];
    uint8_t token[LINK_TOKEN_BYTES];
    bool is_passed_on; /* it is an operator's machine */
    struct relay relay;
    bool relays; /* the relay is in use */
    /* The thread's own: */
    uint64_t begun_us;
    bool has_waited;
    uint32_t member;
    bool is_lane;                  /* it knows one seeder, and never asks the leader */
    bool returns;                  /* to a seeder that the leader named earlier, whose token may have changed */
    uint64_t read_us;              /* when the last read ended */
    uint64_t sample_at, sample_us; /* where the present measurement of the rate began */
    struct link *link;
    struct link_peer *peer; /* NULL: none */
    bool joined, gave;      /* it has let us in; it has given something */
    struct names gavers;    /* the seeders that supplied parts of the file */
    char name[HUB_PATH_MAX];
    uint64_t asked, at, until; /* of the file */
    struct hub_taker taker;
    bool is_offered;              /* the seeder is known to have the file */
    uint64_t absent_us, again_us; /* since when it lacks the file, and when to ask again; 0: it has not said so */
    bool ended;                   /* the taker has enough */
};

static const struct hub_stream *new_lane(const struct swarm_take *first);

static void add_name(struct names *names, const char *name)
{
    for (size_t i = 0; i < names->count; i++) {
        if (strcmp(names->list[i], name) == 0)
            return;
    }
    if (names->count == AVOIDS_MAX) { /* the first is forgotten */
        names->count--;
        memmove(names->list[0], names->list[1], names->count * sizeof names->list[0]);
    }
    snprintf(names->list[names->count++], NODE_BYTES, "%s", name);
}

/* ---- the loop's thread ------------------------------------------------------------------------------------------- */

struct swarm *swarm_new(bool plain)
{
    struct swarm *swarm = mem_new(struct swarm);
    swarm->plain = plain;
    pthread_condattr_t clock;
    list_init(&swarm->takes);
    CHECK(pthread_condattr_init(&clock) == 0 && pthread_condattr_setclock(&clock, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_mutex_init(&swarm->lock, NULL) == 0 && pthread_cond_init(&swarm->told, &clock) == 0);
    pthread_condattr_destroy(&clock);
    return swarm;
}

void swarm_free(struct swarm *swarm)
{
    CHECK(list_empty(&swarm->takes));
    pthread_cond_destroy(&swarm->told);
    pthread_mutex_destroy(&swarm->lock);
    mem_free(swarm);
}

static bool write_ask(const struct swarm_take *take, struct buf *frame)
{
    struct proto_name avoids[AVOIDS_MAX];
    struct error error;
    const struct proto_giver_ask ask = {.files = bytes_of(take->files, sizeof take->files),
                                        .avoids = avoids,
                                        .avoids_count = take->avoids.count,
                                        .has_source = take->has_source,
                                        .needs_files = take->needs_files,
                                        .shards = take->shards,
                                        .takes_turns = take->config.takes_turns,
                                        .keeps_turn = !take->wants};
    for (size_t i = 0; i < take->avoids.count; i++)
        avoids[i].name = bytes_of_text(take->avoids.list[i]);
    buf_clear(frame);
    return proto_encode(frame, PROTO_GIVER_ASK, &ask, &error) == STATUS_OK;
}

static bool write_file_ask(struct swarm_take *take, uint64_t now_us, struct buf *frame)
{
    struct proto_file_ask ask;
    struct error error;
    if (!take->relays || !relay_ask(&take->relay, now_us, &ask))
        return false;
    ask.files = bytes_of(take->files, sizeof take->files);
    buf_clear(frame);
    return proto_encode(frame, PROTO_FILE_ASK, &ask, &error) == STATUS_OK;
}

bool swarm_ask(struct swarm *swarm, uint64_t now_us, struct buf *frame)
{
    bool asks = false;
    pthread_mutex_lock(&swarm->lock);
    LIST_FOR_EACH (node, &swarm->takes) {
        struct swarm_take *take = LIST_ENTRY(node, struct swarm_take, node);
        if (!asks && (take->wants || take->has_turn) && now_us >= take->due_us) {
            take->due_us = now_us + ASK_EVERY_US;
            asks = write_ask(take, frame);
        }
        asks = asks || write_file_ask(take, now_us, frame);
    }
    pthread_mutex_unlock(&swarm->lock);
    return asks;
}

/* A free slot goes to one downloader; the others ask again. */
void swarm_told(struct swarm *swarm, const struct proto_giver *giver)
{
    pthread_mutex_lock(&swarm->lock);
    LIST_FOR_EACH (node, &swarm->takes) {
        struct swarm_take *take = LIST_ENTRY(node, struct swarm_take, node);
        if (!take->wants || take->is_told || !bytes_equal(giver->files, bytes_of(take->files, sizeof take->files)))
            continue;
        take->is_told = true;
        take->nodes = giver->nodes;
        take->is_partial = giver->is_partial;
        take->waits = giver->waits;
        take->has_turn = take->has_turn || giver->has_turn;
        take->is_passed_on = giver->passed_on;
        snprintf(take->giver, sizeof take->giver, "%.*s", (int)giver->node.length, (const char *)giver->node.data);
        snprintf(take->address, sizeof take->address, "%.*s", (int)giver->link.length, (const char *)giver->link.data);
        memset(take->token, 0, sizeof take->token);
        if (giver->token.length == sizeof take->token)
            memcpy(take->token, giver->token.data, sizeof take->token);
        break;
    }
    pthread_cond_broadcast(&swarm->told);
    pthread_mutex_unlock(&swarm->lock);
}

void swarm_part(struct swarm *swarm, const struct proto_file_part *part, uint64_t now_us)
{
    pthread_mutex_lock(&swarm->lock);
    LIST_FOR_EACH (node, &swarm->takes) {
        struct swarm_take *take = LIST_ENTRY(node, struct swarm_take, node);
        if (take->relays && bytes_equal(part->files, bytes_of(take->files, sizeof take->files)) &&
            relay_hear(&take->relay, part, now_us))
            break;
    }
    pthread_cond_broadcast(&swarm->told);
    pthread_mutex_unlock(&swarm->lock);
}

/* ---- the thread that lacks files: a giver ------------------------------------------------------------------------ */

static bool is_cancelled(const struct swarm_take *take)
{
    return take->config.cancelled != NULL && take->config.cancelled(take->config.context);
}

/* Waits for what the leader says; its answer is in `take` then. */
static enum status ask_leader(struct swarm_take *take, struct error *error)
{
    struct swarm *swarm = take->config.swarm;
    const uint64_t begin_us = clock_mono_us();
    enum status status = STATUS_OK;
    pthread_mutex_lock(&swarm->lock);
    take->is_told = false;
    take->wants = true;
    take->due_us = take->address[0] != '\0' ? 0 : take->due_us; /* where all were busy, they still are */
    while (!take->is_told && status == STATUS_OK) {
        const uint64_t now_us = clock_mono_us(), wake_us = now_us + STEP_US;
        const struct timespec wake = {.tv_sec = (time_t)(wake_us / 1000000),
                                      .tv_nsec = (long)(wake_us % 1000000 * 1000)};
        (void)pthread_cond_timedwait(&swarm->told, &swarm->lock, &wake);
        if (is_cancelled(take))
            status = error_set(error, STATUS_CANCELLED, "interrupted");
        else if (!take->is_told && now_us - begin_us > SILENCE_US)
            status = error_set(error, STATUS_UNREACHABLE, "no coordinator reports which node has the model's files");
    }
    take->wants = false;
    pthread_mutex_unlock(&swarm->lock);
    return status;
}

static void avoid(struct swarm_take *take, const char *node)
{
    pthread_mutex_lock(&take->config.swarm->lock);
    add_name(&take->avoids, node);
    pthread_mutex_unlock(&take->config.swarm->lock);
}

static void begin_relay(struct swarm_take *take)
{
    pthread_mutex_lock(&take->config.swarm->lock);
    take->relays = true;
    relay_begin(&take->relay, take->name, take->at, take->until, clock_mono_us());
    pthread_mutex_unlock(&take->config.swarm->lock);
}

static enum status dial(struct swarm_take *take, struct error *error)
{
    struct address address;
    const enum status status = address_read("link", take->address, &address, error);
    if (status != STATUS_OK)
        return status;
    const struct link_host host = {
        .address = address.host, .port = address.port, .token = take->token, .epoch = SWARM_EPOCH};
    take->joined = take->gave = false;
    take->asked = take->at;
    return link_visit(take->link, &host, clock_mono_us() + DIAL_US, &take->peer, error);
}

/* Connects to the seeder that the leader named. If all are busy, or this one is gone, the caller asks again. */
static enum status find_giver(struct swarm_take *take, struct error *error)
{
    struct error why;
    enum status status = ask_leader(take, error);
    if (status != STATUS_OK)
        return status;
    if (take->waits) {
        if (!take->has_waited && take->config.from != NULL)
            take->config.from(take->config.context, take->giver);
        take->has_waited = true;
        return STATUS_OK;
    }
    if (take->is_passed_on && take->has_source)
        return error_set(error, STATUS_NOT_FOUND, "no other node has the model's files");
    if (take->nodes == 0 && clock_mono_us() - take->begun_us >= take->config.patience_us)
        return error_set(error, STATUS_NOT_FOUND, "no other node has the model's files");
    if (take->is_passed_on) {
        begin_relay(take);
        take->gave = false;
        if (take->config.from != NULL)
            take->config.from(take->config.context, take->giver);
    }
    if (take->address[0] == '\0')
        return STATUS_OK;
    if (dial(take, &why) != STATUS_OK) {
        LOG_W("swarm", "giver_unreachable", "node=%s detail=%s", take->giver, log_quoted(why.text));
        avoid(take, take->giver);
    }
    take->returns = false;
    take->is_offered = true; /* by the leader's word */
    return STATUS_OK;
}

/* ---- the transfer: inside link_wait ------------------------------------------------------------------------------ */

static void joined(void *context, struct link_peer *peer)
{
    struct swarm_take *take = context;
    (void)peer;
    take->joined = true;
    if (take->config.from != NULL && !take->returns)
        take->config.from(take->config.context, take->giver);
}

static void lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct swarm_take *take = context;
    if (peer != take->peer)
        return; /* we have left it */
    take->peer = NULL;
    if ((take->joined || take->returns) && take->asked == take->at)
        return; /* we were busy with what it gave, and it has others to serve */
    LOG_W("swarm", "giver_lost", "node=%s status=%s detail=%s", take->giver, status_name(status), log_quoted(reason));
    avoid(take, take->giver);
}

/* Disconnects from the seeder. The next one resumes at the same offset. */
static void leave(struct swarm_take *take)
{
    if (take->peer != NULL)
        link_disconnect(take->peer);
    take->peer = NULL;
    pthread_mutex_lock(&take->config.swarm->lock);
    take->relays = false;
    pthread_mutex_unlock(&take->config.swarm->lock);
}

static void note_gaver(struct swarm_take *take)
{
    if (!take->gave)
        add_name(&take->gavers, take->giver);
    take->gave = true;
}

/* Ends the read behind the parts under way, if the rest is worth a lane. */
static void sample_rate(struct swarm_take *take)
{
    const uint64_t now_us = clock_mono_us(), bytes = take->at - take->sample_at;
    if (take->taker.rest == NULL || link_peer_member(take->peer) == 0 || bytes < SAMPLE_BYTES)
        return;
    const bool is_fast = now_us - take->sample_us <= bytes * 1000000 / take->config.lane_bytes_per_s;
    if (is_fast && take->until - take->asked >= SAMPLE_BYTES)
        take->until = take->asked;
    take->sample_at = take->at;
    take->sample_us = now_us;
}

static void take_part(struct swarm_take *take, const struct link_message *message)
{
    const uint64_t wanted = MIN_OF(take->until - take->at, (uint64_t)SWARM_PART_BYTES);
    if (take->asked <= take->at || message->at != take->at || message->data.length != wanted) {
        LOG_W("swarm", "giver_confused", "node=%s file=%s", take->giver, log_quoted(take->name));
        avoid(take, take->giver);
        leave(take);
        return;
    }
    note_gaver(take);
    take->at += wanted;
    take->is_offered = true;
    take->ended = !take->taker.take(take->taker.context, message->data);
    sample_rate(take);
}

/* What has come from an operator's machine; waits a little where nothing has. */
static void take_relayed(struct swarm_take *take)
{
    struct swarm *swarm = take->config.swarm;
    struct relay *relay = &take->relay;
    struct buf come;
    pthread_mutex_lock(&swarm->lock);
    if (relay->come.length == 0 && !relay->is_over) {
        const uint64_t wake_us = clock_mono_us() + STEP_US;
        const struct timespec wake = {.tv_sec = (time_t)(wake_us / 1000000),
                                      .tv_nsec = (long)(wake_us % 1000000 * 1000)};
        (void)pthread_cond_timedwait(&swarm->told, &swarm->lock, &wake);
    }
    come = relay->come;
    buf_init(&relay->come, come.max);
    relay->at += come.length;
    const bool is_over = relay->is_over, is_refused = relay->is_refused;
    pthread_mutex_unlock(&swarm->lock);
    if (come.length > 0) {
        note_gaver(take);
        take->at += come.length;
        take->ended = !take->taker.take(take->taker.context, buf_bytes(&come));
    }
    buf_free(&come);
    if (!is_over)
        return;
    LOG_W("swarm", "giver_lost", "node=%s detail=%s", take->giver,
          is_refused ? "\"its file differs\"" : "\"it does not respond\"");
    if (is_refused)
        avoid(take, take->giver);
    leave(take);
}

/* It keeps its place in the chain for a while. A seeder that has stopped fetching is no longer named by the leader. */
static void await_file(struct swarm_take *take)
{
    const uint64_t now_us = clock_mono_us();
    take->absent_us = take->absent_us != 0 ? take->absent_us : now_us;
    take->again_us = now_us + AWAIT_STEP_US;
    take->asked = take->at;
    if (now_us - take->absent_us >= AWAIT_US)
        leave(take);
}

static void message(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct swarm_take *take = context;
    if (peer != take->peer || take->ended || message->kind == LINK_BEAT)
        return;
    if (message->kind == SWARM_PART) {
        take_part(take, message);
        return;
    }
    if (message->kind == SWARM_ABSENT && !take->is_offered) {
        await_file(take);
        return;
    }
    if (message->kind != SWARM_FULL) { /* there, its turn may come later */
        LOG_W("swarm", "giver_lacks", "node=%s file=%s", take->giver, log_quoted(take->name));
        avoid(take, take->giver);
    }
    leave(take);
}

static void ask_for_parts(struct swarm_take *take)
{
    uint8_t data[SWARM_ASK_DATA_BYTES];
    const size_t length = strlen(take->name);
    memcpy(data, take->files, SWARM_ID_BYTES);
    memcpy(data + SWARM_ID_BYTES, take->name, length);
    while (take->peer != NULL && take->joined && take->asked < take->until && clock_mono_us() >= take->again_us &&
           take->asked - take->at < (uint64_t)(take->is_offered ? SWARM_ASKS_MAX : 1) * SWARM_PART_BYTES) {
        const struct link_send ask = {.kind = SWARM_ASK,
                                      .tag = MIN_OF(take->until - take->asked, (uint64_t)SWARM_PART_BYTES),
                                      .at = take->asked,
                                      .data = bytes_of(data, SWARM_ID_BYTES + length),
                                      .copy = true};
        if (link_send(take->peer, &ask) != STATUS_OK)
            return; /* it is lost, as we hear in a moment */
        take->asked += ask.tag;
    }
}

/* Nobody sends heartbeats between two reads, so after a long pause the seeder has hung up, or is about to. */
static void resume(struct swarm_take *take)
{
    const bool is_stale = take->peer != NULL && clock_mono_us() - take->read_us > SWARM_SILENCE_US / 2;
    if (is_stale || take->is_lane) {
        leave(take);
        take->returns = dial(take, &(struct error){0}) == STATUS_OK;
    }
    (void)link_progress(take->link); /* the last file's giver may have gone */
    if (take->relays)
        begin_relay(take);
}

static enum status read_file(void *context, const char *name, uint64_t from, uint64_t until, struct hub_taker taker,
                             struct error *error)
{
    struct swarm_take *take = context;
    enum status status =
        strlen(name) < HUB_PATH_MAX ? STATUS_OK : error_set(error, STATUS_LIMIT, "%s is too long", name);
    take->gavers.count = from == 0 || strcmp(take->name, name) != 0 ? 0 : take->gavers.count;
    snprintf(take->name, sizeof take->name, "%s", name);
    take->asked = take->at = take->sample_at = from;
    take->sample_us = clock_mono_us();
    take->until = until;
    take->taker = taker;
    take->ended = take->gave = false;
    take->is_offered = !take->is_partial;
    take->absent_us = 0;
    resume(take);
    while (status == STATUS_OK && take->at < take->until && !take->ended) {
        if (is_cancelled(take))
            status = error_set(error, STATUS_CANCELLED, "interrupted");
        else if (take->relays)
            take_relayed(take);
        else if (take->peer == NULL && take->is_lane)
            status = error_set(error, STATUS_CLOSED, "%s stopped sending %s", take->giver, name);
        else if (take->peer == NULL)
            status = find_giver(take, error);
        ask_for_parts(take);
        if (take->peer != NULL)
            (void)link_wait(take->link, take->is_offered ? STEP_US : AWAIT_STEP_US, 0);
    }
    if (take->asked > take->at)
        leave(take); /* discards the parts in flight */
    take->read_us = clock_mono_us();
    if (status == STATUS_OK && !take->ended && take->at < until && (*taker.rest = new_lane(take)) == NULL)
        return error_set(error, STATUS_IO, "can't open a further connection to %s", take->giver);
    return status;
}

static void spoilt(void *context, const char *name)
{
    struct swarm_take *take = context;
    for (size_t i = 0; i < take->gavers.count; i++) {
        LOG_W("swarm", "damaged_file", "node=%s file=%s", take->gavers.list[i], log_quoted(name));
        avoid(take, take->gavers.list[i]);
    }
    leave(take);
}

static void has_source(void *context, bool has)
{
    struct swarm_take *take = context;
    leave(take);
    pthread_mutex_lock(&take->config.swarm->lock);
    take->has_source = has;
    take->due_us = 0;
    pthread_mutex_unlock(&take->config.swarm->lock);
}

/* Whoever does not seed can't be part of a chain. A router's list is not even the whole one. */
static void goes_on_at(void *context, size_t index, size_t shards)
{
    struct swarm_take *take = context;
    pthread_mutex_lock(&take->config.swarm->lock);
    take->needs_files = take->config.takes_turns ? index + 1 : 0;
    take->shards = take->config.takes_turns ? shards : 0;
    pthread_mutex_unlock(&take->config.swarm->lock);
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static struct swarm_take *new_take(const struct swarm_take_config *config, uint32_t member)
{
    struct swarm_take *take = mem_new(struct swarm_take);
    struct error error;
    take->config = *config;
    take->config.lane_bytes_per_s = config->lane_bytes_per_s != 0 ? config->lane_bytes_per_s : LANE_BYTES_PER_S;
    take->member = member;
    take->begun_us = clock_mono_us();
    take->stream = (struct hub_stream){
        .context = take, .read = read_file, .spoilt = spoilt, .has_source = has_source, .goes_on_at = goes_on_at};
    CHECK(crypto_unhex(take->files, sizeof take->files, config->files) == STATUS_OK);
    struct link_config link = {.epoch = SWARM_EPOCH,
                               .member = member,
                               .message_max = SWARM_PART_BYTES,
                               .beat_us = SWARM_BEAT_US,
                               .silence_us = SWARM_SILENCE_US,
                               .plain = config->swarm->plain,
                               .calls = {.context = take, .joined = joined, .message = message, .lost = lost}};
    relay_init(&take->relay);
    crypto_random(&link.incarnation, sizeof link.incarnation);
    if (link_open(&link, &take->link, &error) != STATUS_OK) {
        LOG_W("swarm", "nothing_taken", "detail=%s", log_quoted(error.text));
        relay_free(&take->relay);
        mem_free(take);
        return NULL;
    }
    pthread_mutex_lock(&config->swarm->lock);
    list_push_back(&config->swarm->takes, &take->node);
    pthread_mutex_unlock(&config->swarm->lock);
    return take;
}

struct swarm_take *swarm_take_new(const struct swarm_take_config *config)
{
    uint32_t member;
    crypto_random(&member, sizeof member);
    return new_take(config, member | 1);
}

static void close_lane(void *context)
{
    swarm_take_free(context);
}

static const struct hub_stream *new_lane(const struct swarm_take *first)
{
    struct swarm_take *lane = new_take(&first->config, first->member);
    if (lane == NULL)
        return NULL;
    lane->is_lane = true;
    lane->stream = (struct hub_stream){.context = lane, .read = read_file, .close = close_lane};
    memcpy(lane->giver, first->giver, sizeof lane->giver);
    memcpy(lane->address, first->address, sizeof lane->address);
    memcpy(lane->token, first->token, sizeof lane->token);
    return &lane->stream;
}

const struct hub_stream *swarm_take_stream(const struct swarm_take *take)
{
    return take != NULL ? &take->stream : NULL;
}

void swarm_take_free(struct swarm_take *take)
{
    if (take == NULL)
        return;
    pthread_mutex_lock(&take->config.swarm->lock);
    list_remove(&take->node);
    pthread_mutex_unlock(&take->config.swarm->lock);
    take->peer = NULL;
    link_close(take->link);
    relay_free(&take->relay);
    mem_free(take);
}
