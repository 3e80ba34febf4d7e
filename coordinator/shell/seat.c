/* coordinator/shell/seat.c: a coordinator that has joined asks the others whether it may make its log. They allow it once: what a
 * log held was promised to them, and whoever lost it must not vote under its old raft id again.
 *
 * Those that were there from the first ask in another way: founding.c.
 *
 * The claim is drawn and written before the first question, so that a process that dies in between gets the same answer. All
 * this comes before the process does anything else, on a loop of its own; whoever started it starts it again when nobody
 * answers. */
#include <string.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"

enum {
    ASK_EVERY_MS = 100,
    ANSWER_MS_MAX = 20000,
    REFUSED_MS = 2000, /* followers may hear of a new coordinator a moment later */
    CLAIM_BYTES = 16,
    QUEUE_MAX = 16,
    SEAT_ARENA_BYTES = 64 << 10
};

struct claim {
    struct shell *shell;
    struct loop loop;
    struct loop_timer ask;
    struct bus *bus;
    struct bus_client *clients[DIRECTORY_MAX];
    struct directory_one dialled[DIRECTORY_MAX];
    size_t dialled_count;
    uint8_t drawn[CLAIM_BYTES];
    uint64_t began_us, refused_us; /* 0: somebody lets us in */
    enum status status;
    struct error *error;
};

static void end(struct claim *claim, enum status status)
{
    claim->status = status;
    loop_stop(&claim->loop);
}

static void received(void *context, struct bytes frame)
{
    struct claim *claim = context;
    struct shell *shell = claim->shell;
    struct arena arena;
    struct proto_message message;
    struct error error;
    arena_init(&arena, SEAT_ARENA_BYTES);
    const enum status status = proto_decode(frame, &arena, &message, &error);
    if (status == STATUS_OK && message.opcode == PROTO_NOT_LEADER) {
        (void)directory_take(&shell->directory, &message.any.not_leader.directory);
    } else if (status == STATUS_OK && message.opcode == PROTO_SEAT) {
        const struct proto_seat *seat = &message.any.seat;
        if (bytes_equal(seat->status, bytes_of_text(status_name(STATUS_OK)))) {
            (void)directory_take(&shell->directory, &seat->directory);
            const struct directory_one *own = directory_find(&shell->directory, shell->identity.keys.public_key);
            if (own != NULL && !own->awaited) {
                end(claim, STATUS_OK);
            }
        } else if (!bytes_equal(seat->status, bytes_of_text(status_name(STATUS_UNREACHABLE)))) {
            (void)error_set(claim->error, STATUS_DENIED, "%.*s", (int)seat->detail.length,
                            (const char *)seat->detail.data);
            end(claim, STATUS_DENIED);
        }
    }
    arena_free(&arena);
}

static void dial(struct claim *claim)
{
    const struct directory *directory = &claim->shell->directory;
    for (size_t i = 0; i < directory->count; i++) {
        const struct directory_one *one = &directory->list[i];
        bool is_dialled = memcmp(one->public_key, claim->shell->identity.keys.public_key, CURVE_KEY_BYTES) == 0;
        for (size_t j = 0; j < claim->dialled_count; j++) {
            is_dialled |= directory_same(&claim->dialled[j], one);
        }
        struct bus_client_config config = {.endpoint = one->endpoint,
                                           .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                           .queue_max = QUEUE_MAX,
                                           .context = claim,
                                           .received = received};
        memcpy(config.server_key, one->public_key, CURVE_KEY_BYTES);
        if (!is_dialled && claim->dialled_count < DIRECTORY_MAX &&
            bus_dial(claim->bus, &config, &claim->clients[claim->dialled_count], claim->error) == STATUS_OK) {
            claim->dialled[claim->dialled_count++] = *one;
        }
    }
}

/* Everybody: only the leader can say yes, and the others say who else there is. */
static void ask(struct loop_timer *timer)
{
    struct claim *claim = timer->context;
    const uint64_t now_us = loop_now_us(&claim->loop);
    const struct proto_seat_ask question = {.request = 1, .claim = bytes_of(claim->drawn, sizeof(claim->drawn))};
    struct buf frame;
    bool is_in = false, is_refused = false;
    buf_init(&frame, SEAT_ARENA_BYTES);
    dial(claim);
    if (proto_encode(&frame, PROTO_SEAT_ASK, &question, claim->error) == STATUS_OK) {
        for (size_t i = 0; i < claim->dialled_count; i++) {
            is_in |= bus_client_send(claim->clients[i], buf_bytes(&frame)) == STATUS_OK;
            is_refused |= bus_client_refused(claim->clients[i]);
        }
    }
    buf_free(&frame);
    claim->refused_us = is_in || !is_refused ? 0 : claim->refused_us != 0 ? claim->refused_us : now_us;
    if (claim->refused_us != 0 && now_us - claim->refused_us >= REFUSED_MS * 1000) {
        (void)error_set(claim->error, STATUS_DENIED,
                        "%s is not a coordinator of the cluster: add it with `shoal token create --role coordinator`",
                        claim->shell->identity.name);
        end(claim, STATUS_DENIED);
    } else if (now_us - claim->began_us >= ANSWER_MS_MAX * 1000) {
        (void)error_set(claim->error, STATUS_UNREACHABLE,
                        "no leader responded within %d s: a new coordinator needs the leader's approval to start",
                        ANSWER_MS_MAX / 1000);
        end(claim, STATUS_UNREACHABLE);
    }
}

enum status shell_draw_claim(const struct shell *shell, uint8_t drawn[CLAIM_BYTES], struct error *error)
{
    char *path = file_join(shell->options.state, "claim");
    struct buf kept;
    enum status status = STATUS_OK;
    buf_init(&kept, CLAIM_BYTES);
    if (file_exists(path)) {
        status = file_read(path, CLAIM_BYTES, &kept, error);
    }
    if (status == STATUS_OK && kept.length == CLAIM_BYTES) {
        memcpy(drawn, kept.data, CLAIM_BYTES);
    } else if (status == STATUS_OK) {
        crypto_random(drawn, CLAIM_BYTES);
        status = file_write_atomic(path, bytes_of(drawn, CLAIM_BYTES), 0600, error);
    }
    buf_free(&kept);
    mem_free(path);
    return status;
}

enum status shell_claim_seat(struct shell *shell, struct error *error)
{
    struct claim claim = {.shell = shell, .status = STATUS_UNREACHABLE, .error = error};
    enum status status = shell_draw_claim(shell, claim.drawn, error);
    if (status != STATUS_OK || (status = loop_init(&claim.loop, error)) != STATUS_OK) {
        return status;
    }
    LOG_I("shell", "seat_asked", "name=%s", log_quoted(shell->identity.name));
    claim.began_us = loop_now_us(&claim.loop);
    status = bus_open(&claim.loop, &shell->identity.keys, &claim.bus, error);
    if (status == STATUS_OK) {
        loop_timer_init(&claim.loop, &claim.ask, &claim, ask);
        loop_timer_start(&claim.ask, 0, ASK_EVERY_MS);
        loop_run(&claim.loop);
        loop_timer_close(&claim.ask);
        bus_close(claim.bus);
        status = claim.status;
    }
    loop_close(&claim.loop);
    return status;
}

/* ---- the other side ---------------------------------------------------------------------------------------------- */

void shell_tell_seat(struct shell *shell, uint64_t channel, uint64_t request, enum status status, const char *detail)
{
    struct proto_view_coordinator list[FSM_COORDINATORS_MAX];
    const struct proto_seat seat = {.request = request,
                                    .status = bytes_of_text(status_name(status)),
                                    .detail = bytes_of_text(detail),
                                    .directory = fsm_directory(&shell->fsm, list)};
    shell_send(shell, channel, PROTO_SEAT, &seat);
}

static void take_question(struct shell *shell, const struct bus_peer *peer, const struct proto_seat_ask *ask)
{
    const struct proto_cmd_coordinator_seat command = {.key = bytes_of(peer->public_key, sizeof(peer->public_key)),
                                                       .claim = ask->claim};
    const struct directory_one *one = directory_find(&shell->directory, peer->public_key);
    struct fsm_outcome outcome;
    struct buf frame;
    struct error error;
    bool is_answered = shell_answer_blank(shell, peer->channel, ask->request);
    buf_init(&frame, SEAT_ARENA_BYTES);
    if (is_answered) {
        /* nobody can say more */
    } else if (shell->leading && !one->awaited && shell_knows_claim(shell, one->name, ask->claim)) {
        shell_tell_seat(shell, peer->channel, ask->request, STATUS_OK, "");
        is_answered = true;
    } else if (shell->leading && shell->fsm.coordinators_count > 0 &&
               !fsm_wants_seat(&shell->fsm, &command, &outcome)) {
        shell_tell_seat(shell, peer->channel, ask->request, outcome.status, outcome.detail);
        is_answered = true;
    } else if (shell->leading && shell->fsm.coordinators_count > 0) {
        is_answered = proto_encode(&frame, PROTO_CMD_COORDINATOR_SEAT, &command, &error) == STATUS_OK &&
                      shell_propose_seat(shell, peer->channel, ask->request, buf_bytes(&frame)) == STATUS_OK;
    }
    if (!is_answered) {
        shell_answer_not_leader(shell, peer->channel); /* it asks again in a moment */
    }
    buf_free(&frame);
}

bool shell_hear_newcomer(struct shell *shell, const struct bus_peer *peer, struct bytes frame)
{
    struct arena arena;
    struct proto_message message;
    struct error error;
    if (directory_find(&shell->directory, peer->public_key) == NULL || proto_peek_opcode(frame) != PROTO_SEAT_ASK) {
        return false;
    }
    arena_init(&arena, SEAT_ARENA_BYTES);
    if (proto_decode(frame, &arena, &message, &error) == STATUS_OK) {
        take_question(shell, peer, &message.any.seat_ask);
    }
    arena_free(&arena);
    return true;
}
