/* coordinator/shell/reports.c: every second, each coordinator tells the others its clock, the format level that it knows and
 * a hash of its state. A state that differs from the majority's is a bug or broken memory: it is logged as an error, and
 * replaced by theirs. */
#include "base/clock.h"
#include "base/log.h"
#include "base/metrics/garbage.h"
#include "base/metrics/process_facts.h"
#include "coordinator/control/members/cluster_time.h"
#include "coordinator/shell/shell.h"
#include "proto/levels.h"

enum { REPORT_EVERY_US = 1000000, REPORT_BYTES_MAX = 16384, REPORT_ARENA_BYTES = 64 << 10 };

static void compare_states(struct shell *shell)
{
    size_t position;
    const uint64_t known = shell->reports.told_index;
    const uint64_t index = peers_differ(&shell->reports, loop_now_us(&shell->loop), &position);
    if (index == 0) {
        return;
    }
    if (index > known) {
        LOG_E("shell", "state_differs",
              "index=%llu detail=\"this state differs from the majority's, which replaces it\"",
              (unsigned long long)index);
    }
    if (shell->leading) {
        shell_fatal(shell, STATUS_CORRUPT, "a leader must have the state of the majority");
    }
    shell_ask_state(shell, position);
}

uint64_t shell_time_s(struct shell *shell)
{
    return cluster_time_s(&shell->reports, &shell->roster, shell->fsm.hour, loop_now_us(&shell->loop));
}

bool shell_lacks_time(const struct shell *shell)
{
    return peers_time_s(&shell->reports) == 0;
}

static void note_quorum(struct shell *shell, uint64_t age_ms, uint64_t now_us)
{
    if (age_ms < UINT64_MAX / 1000) { /* otherwise never */
        shell->quorum_us = MAX_OF(shell->quorum_us, now_us - MIN_OF(1000 * age_ms, now_us - 1));
    }
}

void shell_send_reports(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    struct proto_view_coordinator list[DIRECTORY_MAX];
    struct proto_peer_report report = {.level = PROTO_LEVEL,
                                       .wall_us = clock_wall_us(),
                                       .directory = directory_told(&shell->directory, list),
                                       .claim = bytes_of(shell->founding.claim, sizeof(shell->founding.claim))};
    struct buf frame;
    struct error error;
    hasher_look(&shell->hasher, &shell->reports);
    if (shell_asks_first(shell)) {
        return; /* its word does not count yet */
    }
    if (now_us >= shell->space_us + REPORT_EVERY_US || shell->space_us == 0) {
        shell->space_us = now_us;
        (void)process_facts_disk(shell->options.state, &shell->space.size_bytes, &shell->space.free_bytes);
    }
    note_quorum(shell, shell_contact_ms(shell, now_us), now_us);
    report.quorum_ms = shell->quorum_us != 0 ? 1 + (now_us - shell->quorum_us) / 1000 : 0;
    report.disk = shell->space;
    report.warning = bytes_of_text(shell->warning);
    peers_fill(&shell->reports, &report);
    buf_init(&frame, REPORT_BYTES_MAX);
    const enum status status = proto_encode(&frame, PROTO_PEER_REPORT, &report, &error);
    for (size_t i = 0; i < shell->peers_count && status == STATUS_OK; i++) {
        struct shell_peer *peer = shell->peers[i];
        if (peer->member == shell->self) {
            peers_report(&shell->reports, i, &report, now_us);
        } else if (now_us >= peer->report_due_us && peer->messages != NULL && bus_client_connected(peer->messages) &&
                   bus_client_send(peer->messages, buf_bytes(&frame)) == STATUS_OK) {
            peer->report_due_us = now_us + REPORT_EVERY_US;
        }
    }
    buf_free(&frame);
}

void shell_check_clock(struct shell *shell)
{
    size_t position;
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (shell->peers[i]->member == shell->self &&
            peers_clock_is_off(&shell->reports, i, shell->leading, loop_now_us(&shell->loop), &position)) {
            const struct member *to = shell->peers[position]->member;
            const enum status status = replog_transfer(shell->replog, to->raft_id);
            LOG_W("control", "clock_off", "hands_on_to=%s status=%s", log_quoted(to->name), status_name(status));
        }
    }
}

/* Until the log has reached the floor, the way back to the older release is open, so this program gives way. From then on the
 * older one exits by itself. */
static void check_floor(struct shell *shell, const struct member *from, const struct proto_peer_report *report)
{
    struct error error;
    if (shell->fsm.level < PROTO_LEVEL_FLOOR &&
        proto_check_floor(from->name, report->level, NULL, &error) != STATUS_OK) {
        shell_fatal(shell, error.status, error.text);
    }
}

static void take_report(struct shell *shell, const struct member *from, const struct proto_peer_report *report)
{
    check_floor(shell, from, report);
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (shell->peers[i]->member == from) {
            peers_report(&shell->reports, i, report, loop_now_us(&shell->loop));
        }
    }
    note_quorum(shell, report->quorum_ms - 1, loop_now_us(&shell->loop));
    shell_hear_directory(shell, &report->directory);
    compare_states(shell);
}

void shell_take_report(struct shell *shell, const struct member *from, struct bytes frame)
{
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, REPORT_ARENA_BYTES);
    if (proto_decode(frame, &arena, &message, &error) != STATUS_OK) {
        GARBAGE_DROP(GARBAGE_FRAME, "shell", "report_refused", "from=%s detail=%s", from->name, log_quoted(error.text));
    } else if (message.opcode == PROTO_PEER_REPORT) {
        take_report(shell, from, &message.any.peer_report);
    } else if (message.opcode == PROTO_STATE_ASK) {
        shell_send_state(shell, from);
    } else if (message.opcode == PROTO_STATE_PART) {
        shell_take_state(shell, from, &message.any.state_part);
    } else if (message.opcode == PROTO_SEGMENT_ASK) {
        shell_send_segment(shell, from, &message.any.segment_ask);
    } else if (message.opcode == PROTO_SEGMENT_PART) {
        shell_take_segment(shell, from, &message.any.segment_part);
    }
    arena_free(&arena);
}
