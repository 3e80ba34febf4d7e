/* links: channels over the bus: one per replica, as the core dials them, and one per coordinator. */
#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "base/utc.h"
#include "base/utf8.h"
#include "proto/capacity.h"
#include "proto/exchange/quarantine.h"
#include "proto/levels.h"
#include "proto/relay.h"
#include "router/shell/keeper.h"
#include "router/shell/outbox.h"
#include "router/shell/shell.h"

enum { LINK_QUEUE_MAX = 8192, COORDINATOR_QUEUE_MAX = 64, COORDINATOR_ARENA_BYTES_MAX = 1 << 20, WARNING_BYTES = 320 };

struct link {
    struct shell *shell;
    uint64_t number;
    struct bus_client *client;
};

static void step_link(struct link *link, enum router_event_kind kind, struct bytes frame)
{
    struct router_event event = {.kind = kind, .target = link->number, .frame = frame};
    shell_step(link->shell, &event);
}

static void link_received(void *context, struct bytes frame)
{
    step_link(context, ROUTER_FRAME, frame);
}

static void link_connected(void *context)
{
    step_link(context, ROUTER_LINK_UP, bytes_of(NULL, 0));
}

static void link_disconnected(void *context)
{
    step_link(context, ROUTER_LINK_DOWN, bytes_of(NULL, 0));
}

void links_dial(struct shell *shell, uint64_t number, const char *endpoint, const uint8_t key[CURVE_KEY_BYTES])
{
    struct link *link = mem_new(struct link);
    *link = (struct link){.shell = shell, .number = number};
    struct bus_client_config config = {
        .endpoint = endpoint,
        .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
        .queue_max = LINK_QUEUE_MAX,
        .bundles = true,
        .context = link,
        .received = link_received,
        .connected = link_connected,
        .disconnected = link_disconnected,
    };
    memcpy(config.server_key, key, CURVE_KEY_BYTES);
    struct error error = {0};
    enum status status = bus_dial(shell->bus, &config, &link->client, &error);
    if (status == STATUS_OK) {
        status = map_put_u64(&shell->links, number, link);
    }
    if (status != STATUS_OK) {
        LOG_E("router", "dial_failed", "endpoint=%s error=%s", endpoint, log_quoted(error.text));
        if (link->client != NULL) {
            bus_client_close(link->client);
        }
        step_link(link, ROUTER_DIAL_FAILED, bytes_of(NULL, 0)); /* dials again after a while */
        mem_free(link);
    }
}

void links_hang_up(struct shell *shell, uint64_t number)
{
    struct link *link = map_remove_u64(&shell->links, number);
    if (link != NULL) {
        bus_client_close(link->client);
        mem_free(link);
    }
}

void links_send(struct shell *shell, uint64_t number, struct bytes frame)
{
    struct link *link = map_get_u64(&shell->links, number);
    if (link == NULL) {
        return;
    }
    enum status status = bus_client_send(link->client, frame);
    if (status != STATUS_OK) {
        /* A full or broken channel is a dead engine to its streams; the core dials on after it has heard so. */
        LOG_W("router", "send_failed", "link=%llu status=%s", (unsigned long long)number, status_name(status));
        step_link(link, ROUTER_LINK_DOWN, bytes_of(NULL, 0));
    }
}

void links_close(struct shell *shell)
{
    size_t at = 0;
    struct bytes key;
    void *link;
    while (map_next(&shell->links, &at, &key, &link)) {
        mem_free(link); /* the bus closes its clients itself */
    }
    map_free(&shell->links);
    for (size_t i = 0; i < shell->asking.count; i++) {
        mem_free(shell->coordinators[i]);
    }
}

/* ---- coordinators */

static enum status respond(void *router, const struct proto_message *question, struct buf *answer, struct error *error)
{
    if (question->opcode == PROTO_SHAPES_ASK) {
        return router_tell_shapes(router, &question->any.shapes_ask, clock_wall_us(), answer, error);
    }
    return question->opcode == PROTO_REQUESTS_ASK
               ? router_tell_requests(router, &question->any.requests_ask, answer, error)
               : relay_own_log(NULL, question, answer, error);
}

static void answer_operator(const struct shell_coordinator *through, const struct proto_relay_ask *ask)
{
    struct buf frame = relay_answer(ask, respond, through->shell->router);
    if (bus_client_send(through->client, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("router", "relay_unsent", "coordinator=%zu", through->index); /* the operator asks again */
    }
    buf_free(&frame);
}

static void follow(struct shell *shell, struct proto_view_coordinator *list, size_t count, bool only_adds);

static void coordinator_received(void *context, struct bytes frame)
{
    struct shell_coordinator *coordinator = context;
    struct shell *shell = coordinator->shell;
    const unsigned opcode = proto_peek_opcode(frame);
    if (opcode == PROTO_VIEW || opcode == PROTO_KEYS) { /* the core decodes it, once: it may be large */
        struct router_event event = {.kind = ROUTER_VIEW, .frame = frame};
        shell_step(shell, &event);
        links_follow_coordinators(shell, false); /* the sender may be none any more */
        return;
    }
    if (opcode == PROTO_STATUS || opcode == PROTO_NODES || opcode == PROTO_LATENCY || opcode == PROTO_CHANGES ||
        opcode == PROTO_BUDGETS || opcode == PROTO_PLACEMENTS || opcode == PROTO_EVENTS || opcode == PROTO_RELAY) {
        struct router_event event = {.kind = ROUTER_REPORT, .frame = frame}; /* the core keeps it */
        shell_step(shell, &event);
        return;
    }
    struct arena arena;
    arena_init(&arena, COORDINATOR_ARENA_BYTES_MAX);
    struct proto_message message;
    struct error error = {0};
    if (proto_decode(frame, &arena, &message, &error) != STATUS_OK) {
        GARBAGE_DROP(GARBAGE_FRAME, "router", "frame_refused", "coordinator=%zu error=%s", coordinator->index,
                     log_quoted(error.text));
    } else if (message.opcode == PROTO_VIEW_SAME) {
        if (router_kept_view(shell->router)->is_behind) {
            message.any.view_same.contact_ms = UINT64_MAX; /* what it says is not true of our view */
        }
        coordinators_answered(&shell->asking, coordinator->index, &message.any.view_same, loop_now_us(&shell->loop));
        struct router_event event = {.kind = ROUTER_CONTACT, .fresh_us = shell->asking.fresh_us};
        shell_step(shell, &event);
        shell_step(shell, &(struct router_event){.kind = ROUTER_SAID, .said = &message});
        if (message.any.view_same.wants_back) {
            follow(shell, message.any.view_same.coordinators, message.any.view_same.coordinators_count, true);
        }
    } else if (message.opcode == PROTO_RELAY_ASK) {
        answer_operator(coordinator, &message.any.relay_ask);
    } else if (message.opcode == PROTO_GIVER) {
        words_told(shell->words, &message.any.giver);
    } else if (message.opcode == PROTO_FILE_PART) {
        words_part(shell->words, &message.any.file_part);
    } else if (message.opcode == PROTO_USAGE_TAKEN) {
        if (ledger_taken(shell->ledger, &message.any.usage_taken)) {
            shell_step(shell, &(struct router_event){.kind = ROUTER_SAID, .said = &message});
        }
        links_tell_archive(shell);
    } else if (message.opcode == PROTO_USAGE || message.opcode == PROTO_PURSE_ANSWER ||
               message.opcode == PROTO_LIMIT_ANSWER || message.opcode == PROTO_WAKE_ANSWER ||
               message.opcode == PROTO_SIGNALS_TAKEN || message.opcode == PROTO_PINS_ANSWER ||
               message.opcode == PROTO_VIEW_BACK_TAKEN) {
        struct router_event event = {.kind = ROUTER_SAID, .said = &message};
        shell_step(shell, &event);
    }
    arena_free(&arena);
}

static enum status dial_coordinator(struct shell *shell, const struct directory_one *one, struct error *error)
{
    struct shell_coordinator *coordinator = mem_new(struct shell_coordinator);
    *coordinator = (struct shell_coordinator){.shell = shell, .index = shell->asking.count, .one = *one};
    struct bus_client_config config = {
        .endpoint = one->endpoint,
        .frame_bytes_max = PROTO_STATE_BYTES_MAX,
        .queue_max = COORDINATOR_QUEUE_MAX,
        .context = coordinator,
        .received = coordinator_received,
    };
    memcpy(config.server_key, one->public_key, CURVE_KEY_BYTES);
    const enum status status = bus_dial(shell->bus, &config, &coordinator->client, error);
    if (status != STATUS_OK) {
        mem_free(coordinator);
        return status;
    }
    shell->coordinators[shell->asking.count++] = coordinator;
    return STATUS_OK;
}

enum status links_dial_coordinators(struct shell *shell, struct error *error)
{
    struct directory directory = {0};
    for (size_t i = 0; i < shell->members.count; i++) {
        const struct member *member = &shell->members.list[i];
        if (member->role == MEMBER_COORDINATOR) {
            directory_add(&directory, bytes_of_text(member->name), bytes_of_text(member->endpoint),
                          bytes_of_text(member->key_text), member->raft_id);
        }
    }
    enum status status = STATUS_OK;
    for (size_t i = 0; i < directory.count && status == STATUS_OK; i++) {
        status = dial_coordinator(shell, &directory.list[i], error);
    }
    return status;
}

static void hang_up_coordinator(struct shell *shell, size_t index)
{
    struct shell_coordinator *coordinator = shell->coordinators[index];
    LOG_I("router", "coordinator_gone", "name=%s", log_quoted(coordinator->one.name));
    bus_client_close(coordinator->client);
    mem_free(coordinator);
    coordinators_removed(&shell->asking, index);
    for (size_t i = index; i < shell->asking.count; i++) {
        shell->coordinators[i] = shell->coordinators[i + 1];
        shell->coordinators[i]->index = i;
    }
}

static bool is_dialled(const struct shell *shell, const struct directory_one *one)
{
    for (size_t i = 0; i < shell->asking.count; i++) {
        if (directory_same(&shell->coordinators[i]->one, one)) {
            return true;
        }
    }
    return false;
}

/* only_adds: the list may be outdated. */
static void follow(struct shell *shell, struct proto_view_coordinator *list, size_t count, bool only_adds)
{
    struct directory directory = {0};
    struct error error;
    const struct proto_directory told = {1, 1, list, count};
    if (!directory_take(&directory, &told)) {
        return;
    }
    for (size_t i = shell->asking.count; !only_adds && i-- > 0;) {
        const struct directory_one *one = directory_find(&directory, shell->coordinators[i]->one.public_key);
        if (one == NULL || !directory_same(one, &shell->coordinators[i]->one)) {
            hang_up_coordinator(shell, i);
        }
    }
    for (size_t i = 0; i < directory.count; i++) {
        const struct directory_one *one = &directory.list[i];
        if (!one->awaited && !is_dialled(shell, one) && shell->asking.count < COORDINATORS_MAX &&
            dial_coordinator(shell, one, &error) != STATUS_OK) {
            LOG_W("router", "coordinator_not_dialled", "name=%s error=%s", log_quoted(one->name),
                  log_quoted(error.text));
        }
    }
}

void links_follow_coordinators(struct shell *shell, bool is_kept)
{
    const struct proto_view *view = router_view(shell->router);
    follow(shell, view->coordinators, view->coordinators_count, is_kept);
}

bool links_are_refused(const struct shell *shell)
{
    bool refused = false;
    for (size_t i = 0; i < shell->asking.count; i++) {
        if (bus_client_connected(shell->coordinators[i]->client)) {
            return false;
        }
        refused = refused || bus_client_refused(shell->coordinators[i]->client);
    }
    return refused;
}

/* Replicas may take three quarters of the descriptors; clients need the rest. */
static void warn_of_files(const struct shell *shell, char warning[WARNING_BYTES])
{
    const size_t replicas = router_view(shell->router)->replicas_count;
    if (shell->files_max != 0 && replicas * BUS_CLIENT_FILES > shell->files_max / 4 * 3) {
        (void)format_into(warning, WARNING_BYTES,
                          "may open only %llu files, and %zu replicas take %zu: raise LimitNOFILE= or ulimit -Hn",
                          (unsigned long long)shell->files_max, replicas, replicas * BUS_CLIENT_FILES);
    }
}

static void warn_of_journal(const struct shell *shell, char warning[WARNING_BYTES])
{
    if (shell->is_journal_stalled) {
        (void)snprintf(warning, WARNING_BYTES,
                       "can't write its usage journal, and serves no request under a budget: the disk of its --state "
                       "does not respond");
    }
    if (ledger_fault(shell->ledger) != NULL) {
        (void)format_into(warning, WARNING_BYTES,
                          "is unready, since it can't write its usage journal; make room in its --state folder: %.200s",
                          ledger_fault(shell->ledger));
        warning[utf8_valid_prefix(bytes_of_text(warning))] = '\0';
    }
}

/* Trouble that is yet to come gives way to any other warning. */
static void warn_ahead(const struct shell *shell, char warning[WARNING_BYTES])
{
    enum { CERTIFICATE_NOTICE_S = 14 * 86400 };
    const uint64_t now_s = clock_wall_us() / 1000000, end_s = shell->certificate_end_s;
    if (warning[0] == '\0' && keeper_is_failing(shell->keeper)) {
        (void)format_into(
            warning, WARNING_BYTES,
            "can't save its view, so revoked keys may work after a restart without a quorum: check its disk");
    }
    if (end_s != 0 && end_s <= now_s + (warning[0] == '\0' ? CERTIFICATE_NOTICE_S : 0)) {
        (void)format_into(warning, WARNING_BYTES, "its TLS certificate %s at %s: renew it, and reload the router",
                          end_s <= now_s ? "expired" : "expires", utc_text(end_s, (char[UTC_BYTES]){0}));
    }
}

/* Every second, or up to every five if there are many rows. After a reload, only the new process reports. */
static void report_counts(struct shell_coordinator *to, uint64_t now_us, struct proto_router_report *report)
{
    if (now_us >= to->counts_due_us && !to->shell->succeeded) {
        router_report_counts(to->shell->router, report);
        to->counts_due_us = now_us + 1000000 + 2000 * report->counts_count;
    }
}

void links_ask_coordinators(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    size_t index = coordinators_ask(&shell->asking, now_us);
    if (index == COORDINATORS_NONE) {
        return;
    }
    uint8_t page_indexes[KEY_PAGES_INDEXES_BYTES];
    struct proto_version_report versions[2 * CAPACITY_FORMERS];
    struct proto_rollout_report rollouts[CAPACITY_FORMERS];
    char warning[WARNING_BYTES];
    struct proto_name labels[LABELS_MAX];
    for (size_t i = 0; i < shell->labels.count; i++) {
        labels[i].name = bytes_of_text(shell->labels.list[i]);
    }
    router_warn(shell->router, warning, sizeof(warning));
    warn_of_files(shell, warning);
    warn_of_journal(shell, warning);
    struct proto_disk disk = shell->disk;
    store_report(shell->store, warning, sizeof(warning), &disk);
    warn_ahead(shell, warning);
    struct proto_view_ask ask = {
        .incarnation = router_view_incarnation(shell->router),
        .index = router_view_index(shell->router),
        .router = {.name = bytes_of_text(shell->identity.name),
                   .address = bytes_of_text(shell->address),
                   .requests = router_open_requests(shell->router),
                   .versions = versions,
                   .versions_count = router_report_versions(shell->router, versions, COUNT_OF(versions)),
                   .rollouts = rollouts,
                   .rollouts_count = router_report_rollouts(shell->router, rollouts, COUNT_OF(rollouts)),
                   .labels = labels,
                   .labels_count = shell->labels.count,
                   .level = PROTO_LEVEL,
                   .disk = disk,
                   .undelivered_s = ledger_undelivered_s(shell->ledger, now_us),
                   .warning = bytes_of_text(warning)},
        .sequence = now_us,
        .wall_s = clock_wall_us() / 1000000,
        .wants_routers = router_wants_routers(shell->router),
        .is_leaving = shell->leaving && !shell->succeeded,
    };
    struct proto_model_traffic *traffic =
        mem_new_array(struct proto_model_traffic, router_view(shell->router)->models_count);
    router_report_traffic(shell->router, traffic, &ask.router);
    struct proto_suspect suspects[QUARANTINE_MAX];
    ask.router.suspects = suspects;
    ask.router.suspects_count = router_report_suspects(shell->router, suspects);
    report_counts(shell->coordinators[index], now_us, &ask.router);
    router_report_unreached(shell->router, &ask.router);
    router_tell_view(shell->router, page_indexes, &ask);
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    struct bus_client *client = shell->coordinators[index]->client;
    if (proto_encode(&frame, PROTO_VIEW_ASK, &ask, &error) != STATUS_OK || !bus_client_connected(client) ||
        bus_client_send(client, buf_bytes(&frame)) != STATUS_OK) {
        coordinators_unsent(&shell->asking, index);
    }
    buf_free(&frame);
    mem_free(traffic);
    mem_free(ask.router.counts);
    mem_free(ask.router.findings);
    mem_free((void *)ask.router.unreached);
}

void links_ask_leader(struct shell *shell, struct bytes frame)
{
    const size_t index = coordinators_leader(&shell->asking, loop_now_us(&shell->loop));
    if (index != COORDINATORS_NONE && bus_client_connected(shell->coordinators[index]->client) &&
        bus_client_send(shell->coordinators[index]->client, frame) != STATUS_OK) {
        LOG_D("router", "leader_unasked", "coordinator=%zu", index); /* whoever asks does so again */
    }
}

void links_tell_archive(struct shell *shell)
{
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    ledger_tell(shell->ledger, shell->identity.name, router_view_incarnation(shell->router), loop_now_us(&shell->loop),
                &frame);
    if (frame.length > 0) {
        links_ask_leader(shell, buf_bytes(&frame));
    }
    buf_free(&frame);
}
