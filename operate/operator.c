/* operate/operator.c: see operator.h. Whom a question goes to, and when again, is operate/asking's to say. A command that may have
 * to be repeated keeps its sequence, by which the log takes it once. */
#include "operate/operator.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/address.h"
#include "net/bus/bus.h"
#include "net/bus/identity.h"
#include "net/loop.h"
#include "operate/asking.h"
#include "operate/operator_ask.h"
#include "proto/directory.h"
#include "proto/levels.h"
#include "proto/table.h"

enum {
    OPERATOR_LOOK_MS = 10,      /* between two looks at whom to ask */
    OPERATOR_REFUSED_MS = 1500, /* coordinators may hear of a new key one after the other */
    OPERATOR_ARENA_BYTES = 64 << 20,
    GATHERED_BYTES = 1 << 30,
    OPERATOR_QUEUE_MAX = 64,
    HEARD_ARENA_BYTES = 1 << 20,
    EAR_MS = 1000
};

struct coordinator {
    struct operator_channel *channel;
    struct directory_one one;
    struct bus_client *client;
    bool follows; /* its last answer was not_leader */
};

struct operator_channel {
    struct loop loop;
    struct loop_timer ask_timer, deadline_timer, ear_timer;
    struct identity identity;
    struct members members;
    struct directory directory; /* as the coordinators told last */
    char *directory_path;       /* where that is kept; NULL: nowhere */
    struct bus *bus;
    struct coordinator coordinators[ASKING_PEERS_MAX];
    struct asking asking;
    uint64_t client_id, sequence;
    struct bytes person, person_name;
    uint64_t seen_index;    /* the highest applied index that was heard of */
    uint64_t outcome_index; /* of the last command */
    char *helps;            /* the command that may tell why nobody answers; NULL: none is known */
    /* The question that is open. */
    struct buf question;
    enum proto_opcode awaited;
    bool answered, timed_out;
    uint64_t refused_ms; /* for so long, coordinators have refused the key and none has taken it */
    struct buf frame;    /* the answer's bytes */
    struct arena arena;
    struct proto_message answer;
    struct arena gathered;          /* operator_renew_arena */
    const struct operator_ear *ear; /* NULL: nobody listens */
};

/* UNREACHABLE and NOT_LEADER are no outcome: the command may be in the log or not. */
static bool is_unknown(const struct proto_message *message)
{
    const struct bytes status = message->opcode == PROTO_OUTCOME  ? message->any.outcome.status
                                : message->opcode == PROTO_JOINED ? message->any.joined.status
                                                                  : (struct bytes){0};
    return bytes_equal(status, bytes_of_text(status_name(STATUS_UNREACHABLE))) ||
           bytes_equal(status, bytes_of_text(status_name(STATUS_NOT_LEADER)));
}

/* Where a question or its answer has the number that pairs them. */
static size_t request_offset(enum proto_opcode opcode)
{
    const struct proto_field *first = proto_table_of_opcode(opcode)->fields;
    CHECK(strcmp(first->name, "request") == 0);
    return first->offset;
}

/* Whether it belongs to the question that is open, as far as that can be seen. */
static bool is_ours(const struct operator_channel *channel, const struct proto_message *message)
{
    if (message->opcode == PROTO_OUTCOME) {
        return message->any.outcome.client == channel->client_id && message->any.outcome.sequence == channel->sequence;
    }
    return message->opcode == channel->awaited &&
           *(const uint64_t *)((const char *)&message->any + request_offset(message->opcode)) == channel->sequence;
}

static void take_directory(struct operator_channel *channel, const struct proto_directory *told);

static uint64_t index_of(const struct proto_message *message)
{
    return message->opcode == PROTO_STATUS    ? message->any.status.index
           : message->opcode == PROTO_WANTED  ? message->any.wanted.index
           : message->opcode == PROTO_FLEET   ? message->any.fleet.index
           : message->opcode == PROTO_OUTCOME ? message->any.outcome.index
                                              : 0;
}

static size_t peer_named(const struct operator_channel *channel, struct bytes name)
{
    for (size_t i = channel->asking.peers_count; i-- > 0;) { /* the newest of that name */
        if (bytes_equal(name, bytes_of_text(channel->coordinators[i].one.name))) {
            return i;
        }
    }
    return ASKING_NOBODY;
}

static bool is_refused(const struct operator_channel *channel)
{
    bool refused = false;
    for (size_t i = 0; i < channel->asking.peers_count; i++) {
        if (bus_client_connected(channel->coordinators[i].client)) {
            return false;
        }
        refused = refused || bus_client_refused(channel->coordinators[i].client);
    }
    return refused;
}

static void ask_due(struct loop_timer *timer)
{
    struct operator_channel *channel = timer->context;
    const uint64_t now_us = loop_now_us(&channel->loop);
    channel->refused_ms = is_refused(channel) ? channel->refused_ms + OPERATOR_LOOK_MS : 0;
    if (channel->refused_ms >= OPERATOR_REFUSED_MS) {
        channel->timed_out = true;
        loop_stop(&channel->loop);
        return;
    }
    for (size_t peer; (peer = asking_next(&channel->asking, now_us)) != ASKING_NOBODY;) {
        if (bus_client_send(channel->coordinators[peer].client, buf_bytes(&channel->question)) != STATUS_OK) {
            asking_refused(&channel->asking, peer, ASKING_NOBODY, now_us);
        }
    }
}

/* Beside the question that is open. False: it is nothing of the kind. */
static bool hear(struct operator_channel *channel, size_t from, struct bytes frame)
{
    const unsigned opcode = proto_peek_opcode(frame);
    struct arena arena;
    struct proto_message message;
    struct error error;
    if (opcode != PROTO_FILE_ASK && opcode != PROTO_OFFERED) {
        return false;
    }
    arena_init(&arena, HEARD_ARENA_BYTES);
    if (channel->ear != NULL && proto_decode(frame, &arena, &message, &error) == STATUS_OK) {
        channel->ear->hear(channel->ear->context, from, &message);
    }
    arena_free(&arena);
    return true;
}

static void ear_due(struct loop_timer *timer)
{
    const struct operator_channel *channel = timer->context;
    channel->ear->due(channel->ear->context);
}

static void received(void *context, struct bytes frame)
{
    struct coordinator *from = context;
    struct operator_channel *channel = from->channel;
    const size_t peer = (size_t)(from - channel->coordinators);
    const uint64_t now_us = loop_now_us(&channel->loop);
    struct error error;
    if (hear(channel, peer, frame) || channel->answered) {
        return;
    }
    arena_free(&channel->arena);
    arena_init(&channel->arena, OPERATOR_ARENA_BYTES);
    buf_clear(&channel->frame);
    buf_append_bytes(&channel->frame, frame);
    const struct proto_message *answer = &channel->answer;
    if (proto_decode(buf_bytes(&channel->frame), &channel->arena, &channel->answer, &error) != STATUS_OK) {
        return;
    }
    from->follows = answer->opcode == PROTO_NOT_LEADER;
    if (from->follows) {
        take_directory(channel, &answer->any.not_leader.directory);
        asking_refused(&channel->asking, peer, peer_named(channel, answer->any.not_leader.leader), now_us);
    } else if (is_ours(channel, answer) && is_unknown(answer)) {
        asking_refused(&channel->asking, peer, ASKING_NOBODY, now_us);
    } else if (is_ours(channel, answer) && answer->opcode == channel->awaited) {
        asking_answered(&channel->asking, peer);
        channel->seen_index = MAX_OF(channel->seen_index, index_of(answer));
        channel->answered = true;
        loop_stop(&channel->loop);
    }
}

static void deadline_due(struct loop_timer *timer)
{
    struct operator_channel *channel = timer->context;
    channel->timed_out = true;
    loop_stop(&channel->loop);
}

static void connected(void *context)
{
    const struct coordinator *to = context;
    asking_connected(&to->channel->asking, (size_t)(to - to->channel->coordinators), true);
}

static void disconnected(void *context)
{
    const struct coordinator *to = context;
    asking_connected(&to->channel->asking, (size_t)(to - to->channel->coordinators), false);
}

static enum status dial(struct operator_channel *channel, const struct directory_one *one, struct error *error)
{
    struct coordinator *to = &channel->coordinators[channel->asking.peers_count];
    *to = (struct coordinator){.channel = channel, .one = *one};
    struct bus_client_config config = {.endpoint = one->endpoint,
                                       .frame_bytes_max = PROTO_STATE_BYTES_MAX,
                                       .queue_max = OPERATOR_QUEUE_MAX,
                                       .context = to,
                                       .received = received,
                                       .connected = connected,
                                       .disconnected = disconnected};
    memcpy(config.server_key, one->public_key, CURVE_KEY_BYTES);
    const enum status status = bus_dial(channel->bus, &config, &to->client, error);
    channel->asking.peers_count += status == STATUS_OK;
    return status;
}

static enum status dial_missing(struct operator_channel *channel, const struct directory *directory,
                                struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; i < directory->count && status == STATUS_OK; i++) {
        bool is_dialled = directory->list[i].awaited || channel->asking.peers_count == ASKING_PEERS_MAX;
        for (size_t j = 0; j < channel->asking.peers_count; j++) {
            is_dialled |= directory_same(&channel->coordinators[j].one, &directory->list[i]);
        }
        status = is_dialled ? STATUS_OK : dial(channel, &directory->list[i], error);
    }
    return status;
}

/* Those of the members file, and those that a coordinator named when this operator asked last. */
static enum status dial_all(struct operator_channel *channel, struct error *error)
{
    struct directory file = {0};
    channel->asking.leader = ASKING_NOBODY;
    for (size_t i = 0; i < channel->members.count; i++) {
        const struct member *member = &channel->members.list[i];
        if (member->role == MEMBER_COORDINATOR) {
            directory_add(&file, bytes_of_text(member->name), bytes_of_text(member->endpoint),
                          bytes_of_text(member->key_text), member->raft_id);
        }
    }
    const enum status status = dial_missing(channel, &channel->directory, error);
    return status == STATUS_OK ? dial_missing(channel, &file, error) : status;
}

/* A members file that is older than the coordinators may not name the one that leads. */
static void take_directory(struct operator_channel *channel, const struct proto_directory *told)
{
    struct error error;
    if (directory_take(&channel->directory, told)) {
        enum status status = dial_missing(channel, &channel->directory, &error);
        if (status == STATUS_OK && channel->directory_path != NULL) {
            status = directory_write(&channel->directory, channel->directory_path, channel->members.cluster_id, &error);
        }
        if (status != STATUS_OK) { /* the next command asks again */
            LOG_D("operator", "coordinators_not_kept", "detail=%s", log_quoted(error.text));
        }
    }
}

static enum status open_channel(const struct identity *identity, struct members *members, const char *members_path,
                                struct operator_channel **out, struct error *error)
{
    struct operator_channel *channel = mem_new(struct operator_channel);
    channel->identity = *identity;
    channel->members = *members;
    if (members_path != NULL) {
        const char *name = strrchr(members_path, '/');
        char *folder = name != NULL ? mem_strndup(members_path, (size_t)(name - members_path + 1)) : mem_strdup("./");
        channel->directory_path = file_join(folder, "coordinators");
        mem_free(folder);
        if (directory_read(&channel->directory, channel->directory_path, channel->members.cluster_id, error) !=
            STATUS_OK) {
            channel->directory = (struct directory){0}; /* the members file may do */
        }
    }
    enum status status = loop_init(&channel->loop, error);
    if (status != STATUS_OK) {
        members_free(&channel->members);
        crypto_wipe(&channel->identity, sizeof(channel->identity));
        mem_free(channel);
        return status;
    }
    crypto_random(&channel->client_id, sizeof(channel->client_id));
    buf_init(&channel->question, PROTO_FRAME_BYTES_MAX);
    buf_init(&channel->frame, PROTO_STATE_BYTES_MAX);
    arena_init(&channel->arena, OPERATOR_ARENA_BYTES);
    loop_timer_init(&channel->loop, &channel->ask_timer, channel, ask_due);
    loop_timer_init(&channel->loop, &channel->deadline_timer, channel, deadline_due);
    loop_timer_init(&channel->loop, &channel->ear_timer, channel, ear_due);
    status = bus_open(&channel->loop, &channel->identity.keys, &channel->bus, error);
    if (status == STATUS_OK) {
        status = dial_all(channel, error);
    }
    if (status != STATUS_OK) {
        operator_close(channel);
        return status;
    }
    *out = channel;
    return STATUS_OK;
}

void operator_set_help(struct operator_channel *channel, char *command)
{
    channel->helps = command;
}

enum status operator_open(const char *identity_path, const char *members_path, struct operator_channel **out,
                          struct error *error)
{
    struct identity identity;
    struct members members;
    enum status status = crypto_init();
    if (status != STATUS_OK) {
        return error_set(error, status, "libsodium can't be initialised");
    }
    if ((status = identity_read(identity_path, &identity, error)) == STATUS_OK &&
        (status = members_read(members_path, &members, error)) == STATUS_OK) {
        status = open_channel(&identity, &members, members_path, out, error);
    }
    crypto_wipe(&identity, sizeof(identity));
    return status;
}

enum status operator_open_as(const struct identity *identity, struct members *members, struct operator_channel **out,
                             struct error *error)
{
    return open_channel(identity, members, NULL, out, error);
}

void operator_close(struct operator_channel *channel)
{
    loop_timer_close(&channel->ask_timer);
    loop_timer_close(&channel->deadline_timer);
    loop_timer_close(&channel->ear_timer);
    if (channel->bus != NULL) {
        bus_close(channel->bus);
    }
    loop_close(&channel->loop);
    buf_free(&channel->question);
    buf_free(&channel->frame);
    arena_free(&channel->arena);
    arena_free(&channel->gathered);
    members_free(&channel->members);
    crypto_wipe(&channel->identity, sizeof(channel->identity));
    mem_free(channel->helps);
    mem_free(channel->directory_path);
    mem_free(channel);
}

/* Says what each coordinator did. After one name has failed, no other is looked up, since each lookup may take seconds. */
static enum status explain_silence(const struct operator_channel *channel, uint64_t timeout_ms, struct error *error)
{
    struct buf text;
    bool resolves = true;
    buf_init(&text, ERROR_TEXT_MAX * ASKING_PEERS_MAX);
    if (channel->helps != NULL) {
        buf_printf(&text, ": `%s` may say why", channel->helps);
    }
    for (size_t i = 0; i < channel->asking.peers_count; i++) {
        const struct coordinator *to = &channel->coordinators[i];
        char address[ADDRESS_TEXT_MAX];
        const char *what = "does not answer";
        if (bus_client_connected(to->client)) {
            what = to->follows ? "answers, but does not lead" : "is connected, but gave no result";
        } else if (resolves && strchr(to->one.endpoint, '[') == NULL &&
                   address_resolve_endpoint(to->one.endpoint, address, sizeof(address), NULL) != STATUS_OK) {
            what = "its name does not resolve on this machine";
            resolves = false;
        }
        buf_printf(&text, "%s %s (%s): %s", i == 0 ? "." : ";", to->one.name, to->one.endpoint, what);
    }
    (void)error_set(error, STATUS_UNREACHABLE, "no leader responded within %.1f s%s", (double)timeout_ms / 1000,
                    buf_text(&text));
    buf_free(&text);
    return STATUS_UNREACHABLE;
}

/* Asks this until `awaited` comes with our sequence. */
static enum status ask(struct operator_channel *channel, enum proto_opcode opcode, const void *question,
                       enum proto_opcode awaited, uint64_t timeout_ms, struct error *error)
{
    buf_clear(&channel->question);
    enum status status = proto_encode(&channel->question, opcode, question, error);
    if (status != STATUS_OK) {
        return status;
    }
    channel->awaited = awaited;
    channel->answered = channel->timed_out = false;
    asking_begin(&channel->asking);
    loop_timer_start(&channel->ask_timer, 0, OPERATOR_LOOK_MS);
    loop_timer_start(&channel->deadline_timer, timeout_ms, 0);
    while (!channel->answered && !channel->timed_out) {
        loop_run(&channel->loop);
    }
    loop_timer_stop(&channel->ask_timer);
    loop_timer_stop(&channel->deadline_timer);
    if (!channel->answered && channel->refused_ms > 0) { /* still, also where there was less time than that */
        channel->refused_ms = 0;
        return error_set(error, STATUS_DENIED,
                         "the coordinators refuse the key of %s: it belongs to no member of the "
                         "cluster",
                         channel->identity.name);
    }
    return channel->answered ? STATUS_OK : explain_silence(channel, timeout_ms, error);
}

static const enum proto_opcode questions[] = {
    [PROTO_STATUS] = PROTO_STATUS_ASK, [PROTO_NODES] = PROTO_NODES_ASK,     [PROTO_USAGE_FILE] = PROTO_USAGE_FILE_ASK,
    [PROTO_USAGE] = PROTO_USAGE_ASK,   [PROTO_BUDGETS] = PROTO_BUDGETS_ASK, [PROTO_MEMBERS] = PROTO_MEMBERS_ASK,
    [PROTO_BACKUP] = PROTO_BACKUP_ASK, [PROTO_WANTED] = PROTO_WANTED_ASK,   [PROTO_FLEET] = PROTO_FLEET_ASK,
    [PROTO_KEYS] = PROTO_KEYS_ASK,     [PROTO_AUDIT] = PROTO_AUDIT_ASK,     [PROTO_EVENTS] = PROTO_EVENTS_ASK,
    [PROTO_RELAY] = PROTO_RELAY_ASK,   [PROTO_DRY_RUN] = PROTO_DRY_RUN_ASK,
};

/* Three answers have the cluster's level, and every change begins with one of them. */
static enum status check_floor(const struct proto_message *answer, struct error *error)
{
    const uint64_t level = answer->opcode == PROTO_STATUS   ? answer->any.status.level
                           : answer->opcode == PROTO_WANTED ? answer->any.wanted.level
                           : answer->opcode == PROTO_FLEET  ? answer->any.fleet.level
                                                            : PROTO_LEVEL;
    return proto_check_floor("the cluster", level, NULL, error);
}

enum status operator_ask(struct operator_channel *channel, enum proto_opcode awaited, const void *question,
                         uint64_t timeout_ms, void *out, struct error *error)
{
    CHECK((size_t)awaited < COUNT_OF(questions) && questions[awaited] != 0);
    const enum proto_opcode opcode = questions[awaited];
    union proto_any numbered;
    memset(&numbered, 0, sizeof(numbered));
    if (question != NULL) {
        memcpy(&numbered, question, proto_table_of_opcode(opcode)->bytes);
    }
    *(uint64_t *)((char *)&numbered + request_offset(opcode)) = ++channel->sequence;
    const enum status status = ask(channel, opcode, &numbered, awaited, timeout_ms, error);
    if (status != STATUS_OK) {
        return status;
    }
    const void *answer = &channel->answer.any;
    memcpy(out, &answer, sizeof(answer));
    const enum status verdict = check_floor(&channel->answer, error);
    channel->seen_index =
        verdict == STATUS_OK ? channel->seen_index : 0; /* so a proposal asks, and is refused, again */
    return verdict;
}

struct bytes operator_frame(const struct operator_channel *channel)
{
    return buf_bytes(&channel->frame);
}

enum status operator_status(struct operator_channel *channel, uint64_t timeout_ms, const struct proto_status **out,
                            struct error *error)
{
    return OPERATOR_ASK(channel, NULL, timeout_ms, out, error);
}

struct arena *operator_renew_arena(struct operator_channel *channel)
{
    arena_free(&channel->gathered);
    arena_init(&channel->gathered, GATHERED_BYTES);
    return &channel->gathered;
}

void operator_listen(struct operator_channel *channel, const struct operator_ear *ear)
{
    channel->ear = ear;
    if (ear != NULL) {
        loop_timer_start(&channel->ear_timer, EAR_MS, EAR_MS);
    } else {
        loop_timer_stop(&channel->ear_timer);
    }
}

void operator_rest(struct operator_channel *channel, uint64_t ms)
{
    channel->answered = true; /* nothing is waited for */
    channel->timed_out = false;
    loop_timer_start(&channel->deadline_timer, ms, 0);
    while (!channel->timed_out) {
        loop_run(&channel->loop);
    }
}

void operator_tell(struct operator_channel *channel, size_t to, enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (proto_encode(&frame, opcode, message, &error) != STATUS_OK) {
        LOG_E("operator", "unencodable", "detail=%s", log_quoted(error.text));
    }
    for (size_t i = 0; frame.length > 0 && i < channel->asking.peers_count; i++) {
        if ((to == OPERATOR_ALL || to == i) &&
            bus_client_send(channel->coordinators[i].client, buf_bytes(&frame)) != STATUS_OK) {
            LOG_D("operator", "untold", "to=%s", channel->coordinators[i].one.name);
        }
    }
    buf_free(&frame);
}

uint64_t operator_index(const struct operator_channel *channel)
{
    return channel->outcome_index;
}

const struct members *operator_members(const struct operator_channel *channel)
{
    return &channel->members;
}

static enum status status_of_name(struct bytes name)
{
    for (int status = 0; status < STATUS_COUNT; status++) {
        if (bytes_equal(name, bytes_of_text(status_name((enum status)status)))) {
            return (enum status)status;
        }
    }
    return STATUS_INVALID;
}

enum status operator_relay(struct operator_channel *channel, const struct proto_relay_ask *asked, uint64_t timeout_ms,
                           struct bytes *answer, struct error *error)
{
    const struct proto_relay *relay = NULL;
    enum status status = OPERATOR_ASK(channel, asked, timeout_ms, &relay, error);
    if (status == STATUS_UNREACHABLE) {
        return error_set(error, status, "%.*s did not respond within %.1f s", (int)asked->name.length,
                         (const char *)asked->name.data, (double)timeout_ms / 1000);
    }
    if (relay != NULL) {
        *answer = relay->answer;
        status = status_of_name(relay->status);
        (void)bytes_to_text(error->text, sizeof(error->text), relay->detail);
    }
    return status;
}

enum status operator_dry_run(struct operator_channel *channel, const struct bytes *commands, size_t count,
                             uint64_t timeout_ms, const struct proto_dry_run **out, struct error *error)
{
    const struct proto_status *leader = NULL;
    enum status status = operator_status(channel, timeout_ms, &leader, error);
    *out = NULL;
    if (status != STATUS_OK || leader == NULL || !leader->dry_runs) {
        return status;
    }
    struct proto_dry_run_ask question = {.run = channel->sequence, .total = count};
    const struct proto_dry_run *answer = NULL;
    do {
        question.position = answer != NULL ? answer->position : 0;
        question.command = question.position < count ? commands[question.position] : (struct bytes){0};
        status = operator_ask(channel, PROTO_DRY_RUN, &question, timeout_ms, (void *)&answer, error);
    } while (status == STATUS_OK && answer != NULL && !answer->is_done);
    if (status != STATUS_OK || answer == NULL) {
        return status;
    }
    *out = answer;
    (void)bytes_to_text(error->text, sizeof(error->text), answer->detail);
    return status_of_name(answer->status);
}

/* An index from before the command is first proposed: with it the log knows how far back a repetition may be. */
static enum status see_index(struct operator_channel *channel, uint64_t timeout_ms, struct error *error)
{
    const struct proto_status *answer;
    return channel->seen_index != 0 ? STATUS_OK : operator_status(channel, timeout_ms, &answer, error);
}

void operator_act_for(struct operator_channel *channel, const char *person, const char *name)
{
    channel->person = bytes_of_text(person);
    channel->person_name = bytes_of_text(name);
}

enum status operator_propose(struct operator_channel *channel, enum proto_opcode opcode, const void *command,
                             uint64_t timeout_ms, struct error *error)
{
    struct buf encoded; /* first of all: what the command points to may be in the last answer */
    buf_init(&encoded, PROTO_FRAME_BYTES_MAX);
    enum status status = proto_encode(&encoded, opcode, command, error);
    if (status == STATUS_OK) {
        status = see_index(channel, timeout_ms, error);
    }
    if (status == STATUS_OK) {
        const struct proto_propose question = {.client = channel->client_id,
                                               .sequence = ++channel->sequence,
                                               .command = buf_bytes(&encoded),
                                               .seen_index = channel->seen_index,
                                               .level = PROTO_LEVEL,
                                               .person = channel->person,
                                               .person_name = channel->person_name};
        status = ask(channel, PROTO_PROPOSE, &question, PROTO_OUTCOME, timeout_ms, error);
    }
    buf_free(&encoded);
    if (status == STATUS_OK) {
        const struct proto_outcome *outcome = &channel->answer.any.outcome;
        channel->outcome_index = outcome->index;
        status = status_of_name(outcome->status);
        if (status != STATUS_OK) {
            (void)error_set(error, status, "%.*s", (int)outcome->detail.length, (const char *)outcome->detail.data);
        }
    }
    return status;
}

enum status operator_hand_on(struct operator_channel *channel, const char *to, uint64_t timeout_ms, struct error *error)
{
    const struct proto_hand_on question = {
        .client = channel->client_id, .sequence = ++channel->sequence, .to = bytes_of_text(to)};
    enum status status = ask(channel, PROTO_HAND_ON, &question, PROTO_OUTCOME, timeout_ms, error);
    if (status == STATUS_OK) {
        const struct proto_outcome *outcome = &channel->answer.any.outcome;
        status = status_of_name(outcome->status);
        if (status != STATUS_OK) {
            (void)error_set(error, status, "%.*s", (int)outcome->detail.length, (const char *)outcome->detail.data);
        }
    }
    return status;
}

enum status operator_join(struct operator_channel *channel, const char *name, const uint8_t key[CURVE_KEY_BYTES],
                          const char *endpoint, uint64_t timeout_ms, struct error *error)
{
    const struct proto_join question = {.request = ++channel->sequence,
                                        .name = bytes_of_text(name),
                                        .key = bytes_of(key, CURVE_KEY_BYTES),
                                        .endpoint = bytes_of_text(endpoint)};
    enum status status = ask(channel, PROTO_JOIN, &question, PROTO_JOINED, timeout_ms, error);
    if (status == STATUS_OK) {
        const struct proto_joined *joined = &channel->answer.any.joined;
        status = status_of_name(joined->status);
        if (status != STATUS_OK) {
            (void)error_set(error, status, "%.*s", (int)joined->detail.length, (const char *)joined->detail.data);
        }
    }
    return status;
}
