/* coordinator/shell/founding.c: a coordinator whose log has nothing yet takes no part in it before it has asked the others.
 *
 * It can be one of the first at the beginning of a cluster, or one that lost its disk, with all that it had promised: its raft
 * id would vote twice then, and what it had acknowledged would be missing. So it listens, and sends nothing of the log, until
 *
 *   - all the others say that they have nothing either, or a majority does and nobody else answers for a while; or
 *   - a leader says that no other log was ever made under its name.
 *
 * Two that lost their disks while the third of three is away can't be told from a first start: whoever starts coordinators keeps
 * a mark of his own elsewhere, where he can (cli/up/supervise.c). A leader knows by claims: each log has one, drawn at its
 * beginning, which the others are told with every report and which the replicated state keeps. */
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "coordinator/shell/shell.h"

enum {
    ASK_EVERY_US = 100000,
    OTHERS_US = 2000000,
    TELL_AFTER_US = 5000000,
    FRAME_BYTES = 4096,
    ARENA_BYTES = 64 << 10
};

/* ---- the one that asks ------------------------------------------------------------------------------------------- */

/* Whether this coordinator has any sign of a cluster. */
static bool is_blank(const struct shell *shell)
{
    return replog_is_new(shell->replog) && shell->directory.index == 0;
}

enum status shell_open_founding(struct shell *shell, struct error *error)
{
    shell->founding.asks = shell->peers_count > 1 && replog_is_new(shell->replog);
    return shell_draw_claim(shell, shell->founding.claim, error);
}

static void begin(struct shell *shell, const char *why)
{
    LOG_I("shell", "takes_part", "name=%s why=%s", log_quoted(shell->identity.name), log_quoted(why));
    shell->founding.asks = false;
    shell_send_reports(shell); /* the claim arrives before any message of the log */
}

static void count_words(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    size_t blank = 1, silent = 0;
    for (size_t i = 0; i < shell->peers_count; i++) {
        const struct shell_peer *peer = shell->peers[i];
        if (peer->member != shell->self) {
            blank += peer->word == SHELL_WORD_NOTHING;
            silent += peer->word == SHELL_WORD_NONE;
        }
    }
    if (blank + silent < shell->peers_count || !is_blank(shell) || blank <= shell->peers_count / 2) {
        shell->founding.majority_us = 0;
        return; /* somebody knows of a log, or too few know that there is none */
    }
    if (shell->founding.majority_us == 0) {
        shell->founding.majority_us = now_us;
    }
    if (silent == 0 || now_us - shell->founding.majority_us >= OTHERS_US) {
        begin(shell, "the cluster is new");
    }
}

bool shell_asks_first(struct shell *shell)
{
    struct shell_founding *founding = &shell->founding;
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (!founding->asks || now_us - founding->asked_us < ASK_EVERY_US) {
        return founding->asks;
    }
    const struct proto_seat_ask question = {.request = 1, .claim = bytes_of(founding->claim, sizeof(founding->claim))};
    struct buf frame;
    struct error error;
    buf_init(&frame, FRAME_BYTES);
    founding->asked_us = now_us;
    founding->began_us = founding->began_us != 0 ? founding->began_us : now_us;
    if (proto_encode(&frame, PROTO_SEAT_ASK, &question, &error) == STATUS_OK) {
        for (size_t i = 0; i < shell->peers_count; i++) {
            struct bus_client *client = shell->peers[i]->messages;
            if (client != NULL && bus_client_send(client, buf_bytes(&frame)) != STATUS_OK &&
                shell->peers[i]->word == SHELL_WORD_NOTHING) {
                shell->peers[i]->word = SHELL_WORD_NONE; /* it has gone, and may come back with more */
            }
        }
    }
    buf_free(&frame);
    count_words(shell);
    if (founding->asks && !founding->is_told && now_us - founding->began_us >= TELL_AFTER_US) {
        founding->is_told = true;
        LOG_W("shell", "waits_for_others", "detail=%s",
              is_blank(shell) ? "\"a new cluster bootstraps once a majority of its coordinators is up\""
                              : "\"the cluster has a log, but this coordinator has none: waiting for the leader to "
                                "confirm that it is new\"");
    }
    return founding->asks;
}

void shell_hear_word(struct shell_peer *peer, struct bytes frame)
{
    struct shell *shell = peer->shell;
    struct arena arena;
    struct proto_message message;
    struct error error;
    if (!shell->founding.asks) {
        return; /* a late one */
    }
    arena_init(&arena, ARENA_BYTES);
    const enum status status = proto_decode(frame, &arena, &message, &error);
    const struct proto_seat *seat = &message.any.seat;
    if (status == STATUS_OK && message.opcode == PROTO_NOT_LEADER) {
        peer->word = SHELL_WORD_LOG;
        shell_hear_directory(shell, &message.any.not_leader.directory);
    } else if (status == STATUS_OK && message.opcode == PROTO_SEAT && seat->is_new) {
        peer->word = SHELL_WORD_NOTHING;
    } else if (status == STATUS_OK && message.opcode == PROTO_SEAT) {
        peer->word = SHELL_WORD_LOG;
        if (bytes_equal(seat->status, bytes_of_text(status_name(STATUS_OK)))) {
            begin(shell, "the leader knows of no earlier log of this coordinator");
        } else if (!bytes_equal(seat->status, bytes_of_text(status_name(STATUS_UNREACHABLE)))) {
            char detail[ERROR_TEXT_MAX];
            snprintf(detail, sizeof(detail), "%.*s", (int)seat->detail.length, (const char *)seat->detail.data);
            shell_fatal(shell, STATUS_DENIED, detail);
        }
    }
    arena_free(&arena);
}

/* ---- those that are asked ---------------------------------------------------------------------------------------- */

bool shell_answer_blank(struct shell *shell, uint64_t channel, uint64_t request)
{
    const struct proto_seat seat = {
        .request = request, .status = bytes_of_text(status_name(STATUS_UNREACHABLE)), .is_new = true};
    if (is_blank(shell)) {
        shell_send(shell, channel, PROTO_SEAT, &seat);
    }
    return is_blank(shell);
}

/* As the others told it. While the log is too young to keep claims, that is all there is. */
static const struct peers_one *told_by(const struct shell *shell, const char *name, const struct shell_peer **peer)
{
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (strcmp(shell->peers[i]->member->name, name) == 0) {
            *peer = shell->peers[i];
            return &shell->reports.list[i];
        }
    }
    return NULL;
}

bool shell_knows_claim(const struct shell *shell, const char *name, struct bytes claim)
{
    const struct shell_peer *peer = NULL;
    const struct peers_one *told = told_by(shell, name, &peer);
    if (told != NULL && told->has_claim) {
        return bytes_equal(claim, bytes_of(told->claim, sizeof(told->claim)));
    }
    if (told == NULL || peer->heard_us != 0) {
        return false;
    }
    /* A claim is logged as soon as it is heard, so a coordinator without one has not come yet. */
    const struct fsm_coordinator *one = fsm_coordinator_of_key(&shell->fsm, peer->member->public_key);
    return one == NULL || !fsm_has_claim(one);
}

void shell_log_claims(struct shell *shell)
{
    for (size_t i = 0; i < shell->peers_count; i++) {
        const struct peers_one *told = &shell->reports.list[i];
        const struct member *member = shell->peers[i]->member;
        const struct fsm_coordinator *one = fsm_coordinator_of_key(&shell->fsm, member->public_key);
        if (one == NULL || one->awaited || fsm_has_claim(one) || !told->has_claim) {
            continue;
        }
        const struct proto_cmd_coordinator_seat command = {.key = bytes_of(member->public_key, CURVE_KEY_BYTES),
                                                           .claim = bytes_of(told->claim, sizeof(told->claim))};
        struct buf frame;
        struct error error;
        buf_init(&frame, FRAME_BYTES);
        if (proto_encode(&frame, PROTO_CMD_COORDINATOR_SEAT, &command, &error) == STATUS_OK &&
            shell_propose_own(shell, buf_bytes(&frame)) == STATUS_OK) { /* else the next step does */
            LOG_I("control", "claim_logged", "coordinator=%s", log_quoted(member->name));
        }
        buf_free(&frame);
    }
}
