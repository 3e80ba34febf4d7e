/* operators: see operators.h. */
#include "tests/sim/operators.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "operate/asking.h"
#include "proto/levels.h"
#include "tests/sim/history.h"
#include "tests/sim/world.h"

enum {
    OBJECTS = 8,
    LOOK_US = 10000, /* between two looks at whom to ask */
    PAUSE_US = 60000,
    PATIENCE_US_MIN = 300000,
    PATIENCE_US_MAX = 4000000,
    BEGIN_MS_MAX = 20000,
    OPERATIONS_MAX = 1 << 17,
    FRAME_BYTES_MAX = 1 << 20,
    ARENA_BYTES = 8 << 20,
    SHOWN_US = 1500000 /* of a history, before what is impossible */
};

enum object_kind { OBJECT_MODEL, OBJECT_TENANT, OBJECT_KEY, OBJECT_BUDGET };

static const struct object {
    enum object_kind kind;
    const char *name; /* of a key: its id */
    uint64_t number;
} objects[OBJECTS] = {
    {OBJECT_MODEL, "m0", 0},
    {OBJECT_MODEL, "m1", 1},
    {OBJECT_TENANT, "t0", 0},
    {OBJECT_TENANT, "t1", 1},
    {OBJECT_KEY, "111111111111", 1},
    {OBJECT_KEY, "222222222222", 2},
    {OBJECT_BUDGET, "tenant/base", PURSE_DAY},
    {OBJECT_BUDGET, "tenant/base", PURSE_MONTH},
};

struct asker {
    struct world_host *host;
    struct coordinator {
        struct asker *asker;
        struct bus_client *client;
    } coordinators[WORLD_COORDINATORS_MAX];
    struct asking asking;
    uint64_t client_id, sequence, seen_index;
    uint64_t models_changed[OBJECTS], models_value[OBJECTS]; /* as last read */
    /* The question that is open. */
    bool is_asking, is_read;
    struct buf question;
    uint64_t deadline_us, free_us; /* it gives up; it asks the next one */
    size_t object;
    struct history_operation operation;
};

static struct asker askers[WORLD_OPERATORS];
static struct {
    struct history_operation *list;
    size_t count;
} histories[OBJECTS];
static uint64_t moments, values, operators_ids;
static size_t answered;
static bool is_stopped;

/* ---- the history ------------------------------------------------------------------------------------------------- */

static void record(size_t object, const struct history_operation *operation)
{
    CHECK(histories[object].count < OPERATIONS_MAX);
    if ((histories[object].count & (histories[object].count - 1)) == 0) {
        histories[object].list =
            mem_realloc_array(histories[object].list, 2 * histories[object].count + 1, sizeof(*histories[object].list));
    }
    histories[object].list[histories[object].count++] = *operation;
}

static void finish(struct asker *asker, enum status status, bool is_known)
{
    struct history_operation *operation = &asker->operation;
    operation->status = status;
    operation->returned = is_known ? ++moments : HISTORY_OPEN;
    operation->returned_us = world.now_us;
    if (!asker->is_read) {
        record(asker->object, operation);
    }
    answered += is_known;
    asker->is_asking = false;
    asker->free_us = world.now_us + world_below(PAUSE_US);
}

/* ---- questions --------------------------------------------------------------------------------------------------- */

static struct bytes hash_of(const struct object *object)
{
    static uint8_t hash[32];
    memset(hash, (int)(0x11 * object->number), sizeof(hash));
    return bytes_of(hash, sizeof(hash));
}

static void encode(struct buf *out, enum proto_opcode opcode, const void *message)
{
    struct error error;
    const enum status status = proto_encode(out, opcode, message, &error);
    CHECK(status == STATUS_OK);
}

static void encode_model(const struct asker *asker, const struct history_operation *operation, struct buf *out)
{
    const struct object *object = &objects[asker->object];
    const struct bytes name = bytes_of_text(object->name);
    const struct proto_cmd_model_put put = {
        .model = {.name = name, .path = name, .replicas = 1, .created_s = operation->value},
        .is_new = operation->kind == HISTORY_ADD,
        .expected_index = operation->kind == HISTORY_SWAP ? asker->models_changed[asker->object] : 0};
    const struct proto_cmd_model_remove gone = {.name = name};
    const bool removes = operation->kind == HISTORY_REMOVE;
    encode(out, removes ? PROTO_CMD_MODEL_REMOVE : PROTO_CMD_MODEL_PUT, removes ? (const void *)&gone : &put);
}

static void encode_tenant(const char *name, const struct history_operation *operation, struct buf *out)
{
    static const uint8_t secret[32];
    const struct proto_cmd_tenant_put put = {.tenant = {.name = bytes_of_text(name),
                                                        .secret = bytes_of(secret, sizeof(secret)),
                                                        .created_s = operation->value},
                                             .is_new = operation->kind == HISTORY_ADD};
    const struct proto_cmd_tenant_remove gone = {.name = bytes_of_text(name)};
    const bool removes = operation->kind == HISTORY_REMOVE;
    encode(out, removes ? PROTO_CMD_TENANT_REMOVE : PROTO_CMD_TENANT_PUT, removes ? (const void *)&gone : &put);
}

static void encode_key(const struct object *object, const struct history_operation *operation, struct buf *out)
{
    char label[24];
    snprintf(label, sizeof(label), "%llu", (unsigned long long)operation->value);
    const struct proto_cmd_key_put put = {
        .key = {.hash = hash_of(object), .tenant = BYTES_LITERAL("base"), .label = bytes_of_text(label)},
        .is_new = operation->kind == HISTORY_ADD};
    const struct proto_cmd_key_remove gone = {.hash = put.key.hash}; /* a revoked key could not be put again */
    const bool removes = operation->kind == HISTORY_REMOVE;
    encode(out, removes ? PROTO_CMD_KEY_REMOVE : PROTO_CMD_KEY_PUT, removes ? (const void *)&gone : &put);
}

static void encode_budget(const struct object *object, const struct history_operation *operation, struct buf *out)
{
    const struct bytes owner = bytes_of_text(object->name);
    const struct proto_cmd_budget_put put = {.owner = owner, .kind = object->number, .limit = operation->value};
    const struct proto_cmd_budget_remove gone = {.owner = owner, .kind = object->number};
    const bool removes = operation->kind == HISTORY_REMOVE;
    encode(out, removes ? PROTO_CMD_BUDGET_REMOVE : PROTO_CMD_BUDGET_PUT, removes ? (const void *)&gone : &put);
}

/* Opens a question: it is asked at the next look. */
static void begin(struct asker *asker, enum proto_opcode opcode, const void *question)
{
    buf_clear(&asker->question);
    encode(&asker->question, opcode, question);
    asker->is_read = opcode == PROTO_FLEET_ASK;
    asker->is_asking = true;
    asker->deadline_us = world.now_us + PATIENCE_US_MIN + world_below(PATIENCE_US_MAX);
    asker->operation.client = asker->host->number;
    asker->operation.called = ++moments;
    asker->operation.called_us = world.now_us;
    asking_begin(&asker->asking);
}

static void propose(struct asker *asker, const struct buf *command)
{
    const struct proto_propose question = {.level = PROTO_LEVEL,
                                           .client = asker->client_id,
                                           .sequence = ++asker->sequence,
                                           .command = buf_bytes(command),
                                           .seen_index = asker->seen_index};
    begin(asker, PROTO_PROPOSE, &question);
}

static void read_all(struct asker *asker)
{
    const struct proto_fleet_ask question = {.request = ++asker->sequence};
    asker->operation = (struct history_operation){.kind = HISTORY_READ};
    begin(asker, PROTO_FLEET_ASK, &question);
}

/* What an object can be asked to do. */
static enum history_kind draw_write(enum object_kind kind)
{
    static const enum history_kind writes[][4] = {
        [OBJECT_MODEL] = {HISTORY_ADD, HISTORY_PUT, HISTORY_SWAP, HISTORY_REMOVE},
        [OBJECT_TENANT] = {HISTORY_ADD, HISTORY_REMOVE, HISTORY_ADD, HISTORY_REMOVE},
        [OBJECT_KEY] = {HISTORY_ADD, HISTORY_PUT, HISTORY_PUT, HISTORY_REMOVE},
        [OBJECT_BUDGET] = {HISTORY_PUT, HISTORY_PUT, HISTORY_PUT, HISTORY_REMOVE},
    };
    return writes[kind][world_below(4)];
}

static void write_one(struct asker *asker)
{
    struct buf command;
    asker->object = (size_t)world_below(OBJECTS);
    const struct object *object = &objects[asker->object];
    asker->operation = (struct history_operation){.kind = draw_write(object->kind), .value = ++values};
    if (asker->operation.kind == HISTORY_SWAP && asker->models_changed[asker->object] == 0) {
        asker->operation.kind = HISTORY_PUT; /* it has not seen the model yet */
    }
    asker->operation.expected = asker->models_value[asker->object];
    buf_init(&command, FRAME_BYTES_MAX);
    switch (object->kind) {
    case OBJECT_MODEL:
        encode_model(asker, &asker->operation, &command);
        break;
    case OBJECT_TENANT:
        encode_tenant(object->name, &asker->operation, &command);
        break;
    case OBJECT_KEY:
        encode_key(object, &asker->operation, &command);
        break;
    case OBJECT_BUDGET:
        encode_budget(object, &asker->operation, &command);
        break;
    }
    propose(asker, &command);
    buf_free(&command);
}

/* ---- answers ----------------------------------------------------------------------------------------------------- */

/* The object's value in the answer; 0: it isn't there. */
static uint64_t value_in(const struct proto_fleet *fleet, const struct object *object, uint64_t *changed_index)
{
    const struct bytes name = bytes_of_text(object->name);
    for (size_t i = 0; object->kind == OBJECT_MODEL && i < fleet->models_count; i++) {
        if (bytes_equal(fleet->models[i].name, name)) {
            *changed_index = fleet->models[i].changed_index;
            return fleet->models[i].created_s;
        }
    }
    for (size_t i = 0; object->kind == OBJECT_TENANT && i < fleet->tenants_count; i++) {
        if (bytes_equal(fleet->tenants[i].name, name)) {
            return fleet->tenants[i].created_s;
        }
    }
    for (size_t i = 0; object->kind == OBJECT_KEY && i < fleet->keys_count; i++) {
        if (bytes_equal(fleet->keys[i].id, name)) {
            char label[24];
            snprintf(label, sizeof(label), "%.*s", (int)fleet->keys[i].label.length, fleet->keys[i].label.data);
            return strtoull(label, NULL, 10);
        }
    }
    for (size_t i = 0; object->kind == OBJECT_BUDGET && i < fleet->budgets_count; i++) {
        if (bytes_equal(fleet->budgets[i].owner, name) && fleet->budgets[i].kind == object->number) {
            return fleet->budgets[i].limit;
        }
    }
    return 0;
}

static void take_fleet(struct asker *asker, const struct proto_fleet *fleet)
{
    asker->seen_index = MAX_OF(asker->seen_index, fleet->index);
    finish(asker, STATUS_OK, true);
    for (size_t i = 0; i < OBJECTS; i++) {
        struct history_operation operation = asker->operation;
        asker->models_changed[i] = 0;
        operation.value = asker->models_value[i] = value_in(fleet, &objects[i], &asker->models_changed[i]);
        record(i, &operation);
    }
}

static enum status status_named(struct bytes name)
{
    for (enum status status = STATUS_OK; status < STATUS_COUNT; status++) {
        if (bytes_equal(name, bytes_of_text(status_name(status)))) {
            return status;
        }
    }
    UNREACHABLE();
}

static size_t coordinator_named(struct bytes name)
{
    for (size_t i = 0; i < world.coordinators; i++) {
        if (bytes_equal(name, bytes_of_text(world.hosts[i].name))) {
            return i;
        }
    }
    return ASKING_NOBODY;
}

static void take_outcome(struct asker *asker, size_t peer, const struct proto_outcome *outcome)
{
    const enum status status = status_named(outcome->status);
    if (status == STATUS_UNREACHABLE || status == STATUS_NOT_LEADER || status == STATUS_FULL) {
        asking_refused(&asker->asking, peer, ASKING_NOBODY, world.now_us); /* no outcome: ask again */
        return;
    }
    asking_answered(&asker->asking, peer);
    asker->seen_index = MAX_OF(asker->seen_index, outcome->index);
    finish(asker, status, true);
}

static void received(void *context, struct bytes frame)
{
    struct coordinator *from = context;
    struct asker *asker = from->asker;
    const size_t peer = (size_t)(from - asker->coordinators);
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, ARENA_BYTES);
    const enum status status = proto_decode(frame, &arena, &message, &error);
    CHECK(status == STATUS_OK);
    if (!asker->is_asking) {
        /* an answer to an earlier question */
    } else if (message.opcode == PROTO_NOT_LEADER) {
        asking_refused(&asker->asking, peer, coordinator_named(message.any.not_leader.leader), world.now_us);
    } else if (message.opcode == PROTO_FLEET && asker->is_read && message.any.fleet.request == asker->sequence) {
        asking_answered(&asker->asking, peer);
        take_fleet(asker, &message.any.fleet);
    } else if (message.opcode == PROTO_OUTCOME && message.any.outcome.client == asker->client_id &&
               message.any.outcome.sequence == asker->sequence) {
        take_outcome(asker, peer, &message.any.outcome);
    }
    arena_free(&arena);
}

/* ---- their time -------------------------------------------------------------------------------------------------- */

static void connected(void *context)
{
    const struct coordinator *to = context;
    asking_connected(&to->asker->asking, (size_t)(to - to->asker->coordinators), true);
}

static void disconnected(void *context)
{
    const struct coordinator *to = context;
    asking_connected(&to->asker->asking, (size_t)(to - to->asker->coordinators), false);
}

static void ask(struct asker *asker)
{
    for (size_t peer; (peer = asking_next(&asker->asking, world.now_us)) != ASKING_NOBODY;) {
        if (bus_client_send(asker->coordinators[peer].client, buf_bytes(&asker->question)) != STATUS_OK) {
            asking_refused(&asker->asking, peer, ASKING_NOBODY, world.now_us);
        }
    }
}

static void look(void *subject, void *payload)
{
    struct asker *asker = subject;
    (void)payload;
    if (asker->is_asking && world.now_us > asker->deadline_us) {
        finish(asker, STATUS_UNREACHABLE, false);
        asker->client_id = ++operators_ids; /* the next command is another process's */
    }
    if (asker->is_asking) {
        ask(asker);
    } else if (!is_stopped && world.now_us >= asker->free_us) {
        if (world_below(3) == 0) {
            read_all(asker);
        } else {
            write_one(asker);
        }
        ask(asker);
    }
    world_after(asker->host, LOOK_US / 2 + world_below(LOOK_US), look, asker, NULL);
}

static void open_asker(struct asker *asker, struct world_host *host)
{
    struct bus *bus;
    struct error error;
    *asker = (struct asker){.host = host, .client_id = ++operators_ids};
    asker->asking = (struct asking){.peers_count = world.coordinators, .leader = ASKING_NOBODY};
    buf_init(&asker->question, FRAME_BYTES_MAX);
    world.current = host;
    enum status status = bus_open(NULL, NULL, &bus, &error);
    for (size_t i = 0; i < world.coordinators && status == STATUS_OK; i++) {
        struct coordinator *to = &asker->coordinators[i];
        char endpoint[24];
        snprintf(endpoint, sizeof(endpoint), "tcp://%s", world.hosts[i].name);
        const struct bus_client_config config = {.endpoint = endpoint,
                                                 .context = to,
                                                 .received = received,
                                                 .connected = connected,
                                                 .disconnected = disconnected};
        to->asker = asker;
        status = bus_dial(bus, &config, &to->client, &error);
    }
    CHECK(status == STATUS_OK);
    world_after(host, LOOK_US, look, asker, NULL);
    world.current = NULL;
}

static bool wait_until_idle(void)
{
    for (unsigned ms = 0; ms < BEGIN_MS_MAX && !operators_are_idle(); ms++) {
        world_run(1000);
    }
    return operators_are_idle();
}

bool operators_begin(void)
{
    struct buf command;
    moments = values = operators_ids = 0;
    answered = 0;
    is_stopped = true;
    memset(histories, 0, sizeof(histories));
    for (size_t i = 0; i < WORLD_OPERATORS; i++) {
        open_asker(&askers[i], &world.hosts[world.coordinators + i]);
    }
    struct asker *first = &askers[0];
    const struct world_host *leader = NULL;
    for (unsigned ms = 0; ms < BEGIN_MS_MAX && (leader == NULL || leader->shell->fsm.level < PROTO_LEVEL); ms++) {
        world_run(1000);
        leader = world_leader();
    }
    for (size_t i = 0; i < WORLD_OPERATORS; i++) {
        read_all(&askers[i]); /* so that each has seen an index */
    }
    if (leader == NULL || !wait_until_idle()) {
        return false;
    }
    buf_init(&command, FRAME_BYTES_MAX);
    first->operation = (struct history_operation){.kind = HISTORY_ADD, .value = 1};
    encode_tenant("base", &first->operation, &command);
    propose(first, &command);
    first->is_read = true; /* no part of any history */
    buf_free(&command);
    return wait_until_idle() && first->operation.status == STATUS_OK;
}

void operators_stop(void)
{
    is_stopped = true;
}

void operators_go_on(void)
{
    is_stopped = false;
}

bool operators_are_idle(void)
{
    bool idle = true;
    for (size_t i = 0; i < WORLD_OPERATORS; i++) {
        idle = idle && !askers[i].is_asking;
    }
    return idle;
}

size_t operators_answered(void)
{
    return answered;
}

/* ---- the verdict ------------------------------------------------------------------------------------------------- */

static int compare_calls(const void *a, const void *b)
{
    const struct history_operation *x = a, *y = b;
    return x->called < y->called ? -1 : x->called > y->called;
}

static void show(const struct history_operation *operation, bool is_stuck)
{
    char value[64] = "", outcome[32] = "nobody heard";
    if (operation->kind == HISTORY_SWAP) {
        snprintf(value, sizeof(value), " %llu -> %llu", (unsigned long long)operation->expected,
                 (unsigned long long)operation->value);
    } else if (operation->kind != HISTORY_REMOVE) {
        snprintf(value, sizeof(value), " %llu", (unsigned long long)operation->value);
    }
    if (operation->returned != HISTORY_OPEN) {
        snprintf(outcome, sizeof(outcome), "%s", status_name(operation->status));
    }
    fprintf(stderr, "%s %8.3f to %8.3f  o%u %s%s: %s\n", is_stuck ? ">" : " ", (double)operation->called_us / 1e6,
            (double)operation->returned_us / 1e6, operation->client - world.coordinators + 1,
            history_kind_name(operation->kind), value, outcome);
}

/* The object's operations around the one that is impossible, and what happened to the cluster meanwhile. */
static void tell(size_t object, size_t stuck, uint64_t state)
{
    const struct history_operation *list = histories[object].list;
    const uint64_t until_us = list[stuck].returned_us;
    const uint64_t from_us = list[stuck].called_us > SHOWN_US ? list[stuck].called_us - SHOWN_US : 0;
    fprintf(stderr, "%s: no order explains this; > fits nowhere, where the value is %llu\n", objects[object].name,
            (unsigned long long)state);
    for (size_t i = 0; i < histories[object].count; i++) {
        if (list[i].returned_us >= from_us && list[i].called_us <= until_us) {
            show(&list[i], i == stuck);
        }
    }
    for (size_t i = 0; i < world.notes_count; i++) {
        if (world.notes[i].at_us >= from_us && world.notes[i].at_us <= until_us) {
            fprintf(stderr, "  %8.3f %s\n", (double)world.notes[i].at_us / 1e6, world.notes[i].text);
        }
    }
}

bool operators_judge(void)
{
    for (size_t i = 0; i < OBJECTS; i++) {
        size_t stuck;
        uint64_t state;
        if (histories[i].count > 0) {
            qsort(histories[i].list, histories[i].count, sizeof(*histories[i].list), compare_calls);
        }
        if (!history_is_possible(histories[i].list, histories[i].count, &stuck, &state)) {
            tell(i, stuck, state);
            return false;
        }
    }
    return true;
}
