/* replog: see replog.h. Puts log, io, safe and libraft together. */
#include "coordinator/consensus/replog.h"

#include <limits.h>
#include <raft.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/list.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/consensus/freeze.h"
#include "coordinator/consensus/io.h"
#include "coordinator/consensus/membership.h"
#include "coordinator/consensus/safe.h"
#include "coordinator/consensus/wal.h"

enum { PROPOSALS_MAX = 4096, BATCHES_MAX = 2 /* under way */, BATCH_MAX = 128, BATCH_BYTES_MAX = 256 << 10 };

struct proposal {
    union {
        struct raft_apply command;
        struct raft_barrier barrier;
    } request;
    uint64_t index;
    struct raft_buffer held; /* its command, until libraft has it */
    unsigned batch_count;    /* of a batch's first one, which has the request; the others follow it in the list */
    struct list node;
    struct replog *replog;
    struct replog_propose *propose;
    enum status status;
};

struct role {
    bool leading;
    uint64_t leader;
    uint64_t term;
};

struct replog {
    struct replog_config config; /* its pointers to names and folder are not used after open */
    struct raft raft;
    struct raft_fsm fsm;
    struct io io;
    struct safe safe;
    struct membership membership;
    struct list held;     /* proposals that will go out together when an earlier batch is applied */
    struct list waiting;  /* proposals under way */
    struct list done;     /* proposals whose callback is due */
    size_t waiting_count; /* with the held ones */
    unsigned batches;
    struct role role; /* as last reported */
    /* A snapshot that is being written. */
    struct freeze freeze;
    struct raft_io_async_work *taking; /* libraft waits for it; NULL: it does not */
    raft_io_async_work_cb taken;
};

/* ---- the state machine ------------------------------------------------------------------------------------------- */

static int fsm_apply(struct raft_fsm *fsm, const struct raft_buffer *command, void **result)
{
    struct replog *replog = fsm->data;
    *result = NULL;
    /* libraft counts an entry as applied when this has returned */
    replog->config.fsm.apply(replog->config.fsm.context, replog->raft.last_applied + 1,
                             bytes_of(command->base, command->len));
    return 0;
}

static unsigned busy_ms(void *context, const struct raft_buffer *command)
{
    const struct replog_fsm *fsm = &((const struct replog *)context)->config.fsm;
    return fsm->busy_ms != NULL ? fsm->busy_ms(fsm->context, bytes_of(command->base, command->len)) : 0;
}

static int fsm_snapshot(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct replog *replog = fsm->data;
    struct buf state;
    if (!safe_may_snapshot(&replog->safe))
        return RAFT_BUSY;
    if (replog->config.fsm.freeze != NULL && replog->config.fsm.freeze(replog->config.fsm.context) != STATUS_OK)
        return RAFT_BUSY;
    if (fsm->snapshot_async != NULL)
        return freeze_begin(&replog->freeze, replog->config.fsm.snapshot, replog->config.fsm.context,
                            RPC_SNAPSHOT_BYTES_MAX) == STATUS_OK
                   ? 0
                   : RAFT_BUSY;
    buf_init(&state, RPC_SNAPSHOT_BYTES_MAX);
    enum status status = replog->config.fsm.snapshot(replog->config.fsm.context, &state);
    if (status != STATUS_OK || state.overflow) {
        if (status != STATUS_BUSY) /* BUSY: it is only too early */
            LOG_W("consensus", "no_snapshot", "status=%s bytes=%zu", status_name(status), state.length);
        buf_free(&state);
        return RAFT_BUSY; /* tried again with the next entries */
    }
    *bufs = raft_calloc(1, sizeof **bufs);
    CHECK(*bufs != NULL);
    (*bufs)[0] = (struct raft_buffer){.base = raft_malloc(state.length + 1), .len = state.length};
    CHECK((*bufs)[0].base != NULL);
    if (state.length > 0)
        memcpy((*bufs)[0].base, state.data, state.length);
    *count = 1;
    buf_free(&state);
    return 0;
}

/* libraft asks for the snapshot that it began, ... */
static int take_later(struct raft_io *io, struct raft_io_async_work *request, raft_io_async_work_cb cb)
{
    struct replog *replog = CONTAINER_OF(io, struct replog, safe.io);
    CHECK(replog->taking == NULL);
    replog->taking = request;
    replog->taken = cb;
    return 0;
}

/* ... gets it when it is written, ... */
static int fsm_take_frozen(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    const struct replog *replog = fsm->data;
    *bufs = raft_calloc(1, sizeof **bufs);
    CHECK(*bufs != NULL);
    (*bufs)[0] = (struct raft_buffer){.base = replog->freeze.data, .len = replog->freeze.length};
    *count = 1;
    return 0;
}

/* ... and has no more use for it. */
static int fsm_forget_frozen(struct raft_fsm *fsm, struct raft_buffer *bufs[], unsigned *count)
{
    struct replog *replog = fsm->data;
    freeze_end(&replog->freeze);
    raft_free(*bufs);
    *bufs = NULL;
    *count = 0;
    return 0;
}

static void end_taking(struct replog *replog, int rv)
{
    struct raft_io_async_work *request = replog->taking;
    replog->taking = NULL;
    replog->taken(request, rv);
}

static void look_at_frozen(struct replog *replog)
{
    if (replog->taking == NULL)
        return;
    const enum status status = freeze_look(&replog->freeze);
    if (status == STATUS_AGAIN)
        return;
    if (status != STATUS_OK)
        LOG_W("consensus", "no_snapshot", "status=%s", status_name(status));
    end_taking(replog, status == STATUS_OK ? replog->taking->work(replog->taking) : RAFT_IOERR);
    safe_settle(&replog->safe);
    io_settle(&replog->io);
}

static int fsm_restore(struct raft_fsm *fsm, struct raft_buffer *snapshot)
{
    struct replog *replog = fsm->data;
    enum status status = replog->config.fsm.restore(replog->config.fsm.context, replog->io.restoring_index,
                                                    bytes_of(snapshot->base, snapshot->len));
    if (status != STATUS_OK)
        replog->config.fatal(replog->config.context, status, "the state machine rejected a snapshot");
    raft_free(snapshot->base); /* ours from here on */
    /* The snapshot replaces the log, and with it any configuration that was not known to be committed. libraft 0.15 would
     * go on waiting for that one, and as a leader refuse every change of the members. */
    replog->raft.configuration_uncommitted_index = 0;
    return 0;
}

/* ---- opening ----------------------------------------------------------------------------------------------------- */

static enum status check_config(const struct replog_config *config, struct error *error)
{
    if (config->raft_id == 0 || config->members_count == 0 || config->members_count > REPLOG_MEMBERS_MAX)
        return error_set(error, STATUS_INVALID, "a voter needs a raft id and 1 to %d members", REPLOG_MEMBERS_MAX);
    if (config->heartbeat_ms == 0 || config->election_timeout_ms < 2 * config->heartbeat_ms ||
        config->snapshot_threshold == 0)
        return error_set(
            error, STATUS_INVALID,
            "the election timeout must be at least twice the heartbeat, and the snapshot interval above 0");
    return STATUS_OK;
}

/* The members as libraft writes them; `out` holds them until buf_free. */
static enum status encode_members(const struct replog_config *config, struct buf *out, struct error *error)
{
    struct raft_configuration members;
    struct raft_buffer encoded;
    raft_configuration_init(&members);
    int rv = 0;
    for (unsigned i = 0; rv == 0 && i < config->members_count; i++)
        rv = raft_configuration_add(&members, config->members[i].raft_id, config->members[i].name, RAFT_VOTER);
    if (rv == 0)
        rv = raft_configuration_encode(&members, &encoded);
    raft_configuration_close(&members);
    if (rv != 0)
        return error_set(error, STATUS_INVALID, "the members are not a valid configuration: %s", raft_strerror(rv));
    buf_init(out, encoded.len);
    buf_append(out, encoded.base, encoded.len);
    raft_free(encoded.base);
    const enum status status = rpc_decode_configuration(buf_bytes(out), NULL);
    return status == STATUS_OK ? status : error_set(error, status, "the members are not a valid configuration");
}

/* The first entry of every log of this cluster: its members. */
static enum status create_log(const struct replog_config *config, const struct wal_config *wal, struct error *error)
{
    struct buf members = {0};
    enum status status = encode_members(config, &members, error);
    const struct wal_entry first = {.term = 1, .type = RAFT_CHANGE, .data = buf_bytes(&members)};
    if (status == STATUS_OK)
        status = wal_create(wal, 1, &first, error);
    buf_free(&members);
    return status;
}

static struct wal_config wal_config_of(const struct replog_config *config)
{
    struct wal_config wal = {
        .disk = config->disk,
        .folder = config->folder,
        .identity = {.raft_id = config->raft_id, .incarnation = config->incarnation},
        .segment_bytes = config->segment_bytes,
        .inline_writes = config->disk_inline,
    };
    memcpy(wal.identity.cluster_id, config->cluster_id, sizeof wal.identity.cluster_id);
    return wal;
}

enum status replog_begin_with(const struct replog_config *config, uint64_t index, struct bytes state,
                              struct error *error)
{
    struct wal_config wal_config = wal_config_of(config);
    struct buf members = {0};
    struct wal *wal = NULL;
    struct wal_loaded loaded = {0};
    wal_config.identity.incarnation = MAX_OF(config->incarnation, (uint64_t)1);
    enum status status = check_config(config, error);
    if (status == STATUS_OK)
        status = encode_members(config, &members, error);
    if (status == STATUS_OK)
        status = create_log(config, &wal_config, error);
    if (status == STATUS_OK)
        status = wal_open(&wal_config, &wal, &loaded, error);
    if (status == STATUS_OK) {
        const struct wal_snapshot snapshot = {.index = index,
                                              .term = 1,
                                              .configuration_index = index,
                                              .configuration = buf_bytes(&members),
                                              .data = state};
        (void)wal_install_snapshot(wal, &snapshot);
        status = wal_flush(wal, error);
        wal_loaded_free(&loaded);
        wal_close(wal);
    }
    buf_free(&members);
    return status;
}

enum status replog_replay(const struct replog_config *config, struct error *error)
{
    const struct wal_config wal_config = wal_config_of(config);
    const struct replog_fsm *fsm = &config->fsm;
    struct wal *wal;
    struct wal_loaded loaded;
    enum status status = wal_open(&wal_config, &wal, &loaded, error);
    if (status != STATUS_OK)
        return status;
    const uint64_t applied = loaded.has_snapshot ? loaded.snapshot.index : 0;
    if (loaded.has_snapshot && fsm->restore(fsm->context, applied, loaded.snapshot.data) != STATUS_OK)
        status = error_set(error, STATUS_CORRUPT, "%s: the state machine rejected its snapshot", config->folder);
    for (size_t i = 0; status == STATUS_OK && i < loaded.entries_count; i++) {
        if (loaded.first_index + i > applied && loaded.entries[i].type == RAFT_COMMAND)
            fsm->apply(fsm->context, loaded.first_index + i, loaded.entries[i].data);
    }
    wal_loaded_free(&loaded);
    wal_close(wal);
    return status;
}

static enum status open_log(const struct replog_config *config, struct wal **wal, struct wal_loaded *loaded,
                            struct error *error)
{
    struct wal_config wal_config = wal_config_of(config);
    if (config->first_start || config->joins) {
        struct wal_config first = wal_config;
        first.identity.incarnation = MAX_OF(config->incarnation, (uint64_t)1);
        enum status status = config->joins ? wal_create(&first, 1, NULL, error) : create_log(config, &first, error);
        if (status != STATUS_OK)
            return status;
    }
    return wal_open(&wal_config, wal, loaded, error);
}

static void flush(void *context)
{
    struct replog *replog = context;
    io_flush(&replog->io);
}

static void send_after_snapshots(void *context, const struct raft_message *message)
{
    struct replog *replog = context;
    io_send_after_snapshots(&replog->io, message);
}

static __attribute__((noreturn)) void on_fatal(void *context, enum status status, const char *why)
{
    struct replog *replog = context;
    LOG_E("consensus", "fatal", "status=%s why=%s", status_name(status), log_quoted(why));
    replog->config.fatal(replog->config.context, status, why);
}

static const char *own_name(const struct replog_config *config)
{
    for (unsigned i = 0; i < config->members_count; i++) {
        if (config->members[i].raft_id == config->raft_id)
            return config->members[i].name;
    }
    return "self";
}

static enum status start(struct replog *replog, struct error *error)
{
    const struct replog_config *config = &replog->config;
    struct safe_config safe = {
        .rank = config->rank,
        .election_timeout_ms = config->election_timeout_ms,
        .heartbeat_ms = config->heartbeat_ms,
        .seed = config->seed,
        .context = replog,
        .fatal = on_fatal,
        .flush = flush,
        .busy_ms = busy_ms,
        .send_after_snapshots = send_after_snapshots,
    };
    if (safe.seed == 0)
        crypto_entropy(&safe.seed, sizeof safe.seed);
    safe_init(&replog->safe, &replog->io.raft, &safe);
    replog->membership = (struct membership){.raft = &replog->raft, .safe = &replog->safe};
    replog->fsm = (struct raft_fsm){
        .version = 1, .data = replog, .apply = fsm_apply, .snapshot = fsm_snapshot, .restore = fsm_restore};
    if (config->fsm.freeze != NULL && !config->disk_inline) {
        replog->safe.io.version = 2;
        replog->safe.io.async_work = take_later;
        replog->fsm.version = 3;
        replog->fsm.snapshot_async = fsm_take_frozen;
        replog->fsm.snapshot_finalize = fsm_forget_frozen;
    }
    CHECK(raft_init(&replog->raft, &replog->safe.io, &replog->fsm, config->raft_id, own_name(config)) == 0);
    safe_prepare(&replog->safe);
    raft_set_snapshot_threshold(&replog->raft, config->snapshot_threshold);
    raft_set_snapshot_trailing(&replog->raft, MAX_OF(config->snapshot_threshold / 2, 1u)); /* 0 means: replace all */
    if (raft_start(&replog->raft) != 0)
        return error_set(error, STATUS_CORRUPT, "%s: libraft can't start: %s", config->folder,
                         raft_errmsg(&replog->raft));
    safe_settle(&replog->safe);
    io_settle(&replog->io);
    return STATUS_OK;
}

enum status replog_open(const struct replog_config *config, struct replog **out, struct error *error)
{
    struct wal *wal;
    struct wal_loaded loaded;
    enum status status = check_config(config, error);
    if (status == STATUS_OK)
        status = open_log(config, &wal, &loaded, error);
    if (status != STATUS_OK)
        return status;
    struct replog *replog = mem_new(struct replog);
    replog->config = *config;
    list_init(&replog->held);
    list_init(&replog->waiting);
    list_init(&replog->done);
    struct replog_config io_config = *config;
    io_config.context = replog;
    io_config.fatal = on_fatal;
    io_init(&replog->io, wal, &loaded, &io_config);
    status = start(replog, error);
    if (status != STATUS_OK) {
        replog_close(replog);
        return status;
    }
    *out = replog;
    return STATUS_OK;
}

static void drop_proposals(struct list *list)
{
    while (!list_empty(list)) {
        struct proposal *proposal = LIST_ENTRY(list_first(list), struct proposal, node);
        list_remove(&proposal->node);
        raft_free(proposal->held.base);
        mem_free(proposal);
    }
}

void replog_close(struct replog *replog)
{
    if (replog->taking != NULL)
        end_taking(replog, RAFT_CANCELED);
    raft_close(&replog->raft, NULL); /* fails what waits, then closes safe and io, all before it returns */
    drop_proposals(&replog->held);
    drop_proposals(&replog->waiting);
    drop_proposals(&replog->done);
    mem_free(replog);
}

void replog_abandon(struct replog *replog)
{
    replog->io.abandoned = true;
    replog_close(replog);
}

/* ---- running ----------------------------------------------------------------------------------------------------- */

static void report_role(struct replog *replog)
{
    struct role role = {replog_leading(replog), replog_leader(replog), replog_term(replog)};
    const struct role *last = &replog->role;
    if (role.leading == last->leading && role.leader == last->leader && role.term == last->term)
        return;
    replog->role = role;
    replog->config.on_role(replog->config.context, role.leading, role.leader, role.term);
}

static void release_held(struct replog *replog, unsigned batches_max);

static void report(struct replog *replog)
{
    release_held(replog, BATCHES_MAX);
    while (!list_empty(&replog->done)) {
        struct proposal *proposal = LIST_ENTRY(list_first(&replog->done), struct proposal, node);
        list_remove(&proposal->node);
        proposal->propose->done(proposal->propose, proposal->status, proposal->index);
        mem_free(proposal);
    }
    report_role(replog);
}

int replog_disk_fd(const struct replog *replog)
{
    return wal_fd(replog->io.wal);
}

void replog_disk_ready(struct replog *replog, uint64_t now_us)
{
    if (replog->config.disk_inline)
        wal_work(replog->io.wal);
    io_disk_ready(&replog->io, now_us);
    report(replog);
}

void replog_tick(struct replog *replog, uint64_t now_us)
{
    io_tick(&replog->io, now_us);
    look_at_frozen(replog);
    report(replog);
}

enum status replog_receive(struct replog *replog, uint64_t raft_id, struct bytes frame, uint64_t now_us)
{
    enum status status = io_receive(&replog->io, raft_id, frame, now_us);
    report(replog);
    return status;
}

void replog_reconnected(struct replog *replog, uint64_t raft_id)
{
    io_reconnected(&replog->io, raft_id);
    safe_reconnected(&replog->safe, raft_id);
}

/* ---- proposing --------------------------------------------------------------------------------------------------- */

static void finish(struct proposal *proposal, int rv, raft_index index)
{
    struct replog *replog = proposal->replog;
    proposal->status = rv == 0 ? STATUS_OK : rv == RAFT_NOTLEADER ? STATUS_NOT_LEADER : STATUS_UNREACHABLE;
    proposal->index = index;
    list_remove(&proposal->node);
    list_push_back(&replog->done, &proposal->node);
    replog->waiting_count--;
}

static void finish_batch(struct proposal *proposal, int rv, raft_index last_index)
{
    for (unsigned left = proposal->batch_count; left-- > 0;) {
        struct proposal *next = left > 0 ? LIST_ENTRY(proposal->node.next, struct proposal, node) : NULL;
        finish(proposal, rv, rv == 0 ? last_index - left : 0);
        proposal = next;
    }
}

static void on_applied(struct raft_apply *request, int rv, void *result)
{
    (void)result;
    struct proposal *first = request->data;
    first->replog->batches--;
    finish_batch(first, rv, request->index);
}

/* What libraft left to be done after a call from outside. */
static enum status settled(struct replog *replog, enum status status)
{
    safe_settle(&replog->safe);
    io_settle(&replog->io);
    return status;
}

/* Gives libraft the oldest held proposals. A batch costs the same messages and syncs as one entry. */
static void release_batch(struct replog *replog)
{
    struct proposal *first = LIST_ENTRY(list_first(&replog->held), struct proposal, node);
    struct raft_buffer commands[BATCH_MAX];
    unsigned count = 0;
    for (size_t bytes = 0; count < BATCH_MAX && bytes < BATCH_BYTES_MAX && !list_empty(&replog->held); count++) {
        struct proposal *proposal = LIST_ENTRY(list_first(&replog->held), struct proposal, node);
        list_remove(&proposal->node);
        list_push_back(&replog->waiting, &proposal->node);
        commands[count] = proposal->held;
        bytes += proposal->held.len;
        proposal->held = (struct raft_buffer){0};
    }
    first->batch_count = count;
    first->request.command.data = first;
    const int rv = raft_apply(&replog->raft, &first->request.command, commands, count, on_applied);
    if (rv == 0) {
        first->request.command.index += count - 1; /* libraft would call back after the first entry */
        replog->batches++;
        (void)settled(replog, STATUS_OK);
        return;
    }
    for (unsigned i = 0; i < count; i++)
        raft_free(commands[i].base);
    finish_batch(first, rv, 0);
}

static void release_held(struct replog *replog, unsigned batches_max)
{
    while (!list_empty(&replog->held) && replog->batches < batches_max)
        release_batch(replog);
}

static void on_barrier(struct raft_barrier *request, int rv)
{
    finish(request->data, rv, request->index);
}

static enum status check_room(const struct replog *replog)
{
    if (!safe_leading(&replog->safe) || replog->raft.transfer != NULL) /* leadership is being handed on */
        return STATUS_NOT_LEADER;
    return replog->waiting_count >= PROPOSALS_MAX ? STATUS_FULL : STATUS_OK;
}

static struct proposal *add_proposal(struct replog *replog, struct list *list, struct replog_propose *propose)
{
    struct proposal *proposal = mem_new(struct proposal);
    proposal->replog = replog;
    proposal->propose = propose;
    list_push_back(list, &proposal->node);
    replog->waiting_count++;
    return proposal;
}

enum status replog_propose(struct replog *replog, struct replog_propose *propose, struct bytes command)
{
    const enum status status = check_room(replog);
    if (status != STATUS_OK)
        return status;
    if (command.length == 0)
        return STATUS_INVALID;
    if (command.length > RPC_ENTRY_BYTES_MAX)
        return STATUS_LIMIT;
    struct raft_buffer buffer = {.base = raft_malloc(command.length), .len = command.length};
    if (buffer.base == NULL)
        return STATUS_NO_MEMORY;
    memcpy(buffer.base, command.data, command.length);
    add_proposal(replog, &replog->held, propose)->held = buffer;
    release_held(replog, BATCHES_MAX);
    return STATUS_OK;
}

enum status replog_barrier(struct replog *replog, struct replog_propose *propose)
{
    const enum status status = check_room(replog);
    if (status != STATUS_OK)
        return status;
    release_held(replog, UINT_MAX); /* the log has everything in the order of the calls */
    struct proposal *proposal = add_proposal(replog, &replog->waiting, propose);
    proposal->request.barrier.data = proposal;
    const int rv = raft_barrier(&replog->raft, &proposal->request.barrier, on_barrier);
    if (rv != 0)
        finish(proposal, rv, 0);
    return settled(replog, STATUS_OK);
}

/* ---- members ----------------------------------------------------------------------------------------------------- */

size_t replog_seats(const struct replog *replog, struct replog_seat out[REPLOG_MEMBERS_MAX], bool *is_settled)
{
    if (is_settled != NULL)
        *is_settled = safe_may_snapshot(&replog->safe);
    return membership_seats(&replog->membership, out);
}

enum status replog_assign(struct replog *replog, uint64_t raft_id, enum replog_role role)
{
    release_held(replog, UINT_MAX);
    return settled(replog, membership_assign(&replog->membership, raft_id, role));
}

enum status replog_transfer(struct replog *replog, uint64_t raft_id)
{
    return settled(replog, membership_transfer(&replog->membership, raft_id));
}

/* ---- what is known ----------------------------------------------------------------------------------------------- */

bool replog_is_new(const struct replog *replog)
{
    return replog->raft.current_term <= 1 && replog->raft.voted_for == 0 &&
           raft_last_index((struct raft *)&replog->raft) <= 1; /* only reads */
}

bool replog_leading(const struct replog *replog)
{
    return safe_leading(&replog->safe);
}

uint64_t replog_leader(const struct replog *replog)
{
    raft_id id = 0;
    const char *address = NULL;
    raft_leader((struct raft *)&replog->raft, &id, &address); /* only reads */
    return id;
}

uint64_t replog_term(const struct replog *replog)
{
    return replog->raft.current_term;
}

uint64_t replog_applied(const struct replog *replog)
{
    return replog->raft.last_applied;
}

uint64_t replog_committed(const struct replog *replog)
{
    return replog->raft.commit_index;
}
