/* operate/operator: an operator's channel to the coordinators, made synchronous: ask, and wait with a deadline.
 *
 * Dials every coordinator of members.json with the operator's key and asks the one that leads. STATUS_UNREACHABLE: no
 * leader answered in time. STATUS_DENIED: they refuse the key. One thread; owns a loop of its own. */
#ifndef SHOAL_OPERATE_OPERATOR_H
#define SHOAL_OPERATE_OPERATOR_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/status.h"
#include "net/bus/identity.h"
#include "proto/proto.h"

struct operator_channel;

MUST_CHECK enum status operator_open(const char *identity_path, const char *members_path, struct operator_channel **out,
                                     struct error *error);
/* As whoever has these keys, over the coordinators of `members`, which it takes over; after crypto_init. */
MUST_CHECK enum status operator_open_as(const struct identity *identity, struct members *members,
                                        struct operator_channel **out, struct error *error);
/* Names the command that may tell why nobody answers. The channel frees the text. */
void operator_set_help(struct operator_channel *channel, char *command);
void operator_close(struct operator_channel *channel);

/* Asks the leader. `out` is a `const struct proto_NAME **`, and its type says what is asked; the answer lives in the channel
 * until its next call. `question` is a `struct proto_NAME_ask *`, or NULL for an empty one; the channel numbers it.
 * UNSUPPORTED: the coordinators are from a release that can't answer it. */
/* clang-format off */
#define OPERATOR_ASK(channel, question, timeout_ms, out, error)                                                        \
    operator_ask(channel, _Generic(*(out),                                                                             \
        const struct proto_status *: PROTO_STATUS, const struct proto_nodes *: PROTO_NODES,                            \
        const struct proto_usage_file *: PROTO_USAGE_FILE, const struct proto_usage *: PROTO_USAGE,                    \
        const struct proto_budgets *: PROTO_BUDGETS, const struct proto_members *: PROTO_MEMBERS,                      \
        const struct proto_backup *: PROTO_BACKUP, const struct proto_wanted *: PROTO_WANTED,                          \
        const struct proto_fleet *: PROTO_FLEET, const struct proto_keys *: PROTO_KEYS,                                \
        const struct proto_events *: PROTO_EVENTS, const struct proto_relay *: PROTO_RELAY,                            \
        const struct proto_audit *: PROTO_AUDIT), question, timeout_ms, (void *)(out), error)
/* clang-format on */
MUST_CHECK enum status operator_ask(struct operator_channel *channel, enum proto_opcode awaited, const void *question,
                                    uint64_t timeout_ms, void *out, struct error *error);
MUST_CHECK enum status operator_status(struct operator_channel *channel, uint64_t timeout_ms,
                                       const struct proto_status **out, struct error *error);
enum operator_keys { OPERATOR_WITH_KEYS, OPERATOR_WITHOUT_KEYS /* they may be missing: there may be 100,000 */ };
/* What operators asked for. UNSUPPORTED: the coordinators are of the release before the one that can tell. */
MUST_CHECK enum status operator_wanted(struct operator_channel *channel, enum operator_keys keys, uint64_t timeout_ms,
                                       const struct proto_wanted **out, struct error *error);
/* The same with budgets, nodes and replicas, as the fleet's file needs it; or, instead of replicas, with its history.
 * It lasts until the channel is next asked for the fleet, keys or budgets. */
MUST_CHECK enum status operator_fleet(struct operator_channel *channel, bool with_history, uint64_t timeout_ms,
                                      const struct proto_fleet **out, struct error *error);
/* Likewise, with the records of people. */
MUST_CHECK enum status operator_people(struct operator_channel *channel, uint64_t timeout_ms,
                                       const struct proto_fleet **out, struct error *error);
/* Budgets, and which routers hold how much of them: those of an owner such as "tenant/search"; "": all. */
MUST_CHECK enum status operator_budgets(struct operator_channel *channel, const char *owner, uint64_t timeout_ms,
                                        const struct proto_budgets **out, struct error *error);
/* A page of the audit log; asked->request is the channel's to say. */
MUST_CHECK enum status operator_audit(struct operator_channel *channel, const struct proto_audit_ask *asked,
                                      uint64_t timeout_ms, const struct proto_audit **out, struct error *error);
/* Asks one member (proto/relay.h). *answer is a frame, which lives as above. UNREACHABLE: the member is silent. */
MUST_CHECK enum status operator_relay(struct operator_channel *channel, const struct proto_relay_ask *asked,
                                      uint64_t timeout_ms, struct bytes *answer, struct error *error);
/* Has the leader try encoded commands on a copy of its state. The timeout is for each sign of life. If the leader would refuse a
 * command, that is the result, and *out is set as well. OK with *out NULL: only for 0.8.0, whose leader can't. */
MUST_CHECK enum status operator_dry_run(struct operator_channel *channel, const struct bytes *commands, size_t count,
                                        uint64_t timeout_ms, const struct proto_dry_run **out, struct error *error);
/* Over a channel with a join token's keys: makes who has `key` a member; endpoint: "", or where a
 * coordinator is reached. May be repeated. DENIED and EXISTS say why not. */
MUST_CHECK enum status operator_join(struct operator_channel *channel, const char *name,
                                     const uint8_t key[CURVE_KEY_BYTES], const char *endpoint, uint64_t timeout_ms,
                                     struct error *error);
/* Until that coordinator leads. NOT_FOUND: it has no vote. */
MUST_CHECK enum status operator_hand_on(struct operator_channel *channel, const char *to, uint64_t timeout_ms,
                                        struct error *error);
/* What coordinators ask of this machine, whenever the channel waits for something. */
struct operator_ear {
    void *context;
    void (*hear)(void *context, size_t from, const struct proto_message *message); /* file_ask and offered */
    void (*due)(void *context);                                                    /* every second */
};
void operator_listen(struct operator_channel *channel, const struct operator_ear *ear); /* NULL: not any more */
/* Says something to a coordinator, `from` above, without waiting for an answer; what can't be sent is dropped. */
enum { OPERATOR_ALL = 1 << 20 };
void operator_tell(struct operator_channel *channel, size_t to, enum proto_opcode opcode, const void *message);
/* Waits for so long, and listens. */
void operator_rest(struct operator_channel *channel, uint64_t ms);

/* The audit log names this person beside the operator, until the next call. The texts must last that long. */
void operator_act_for(struct operator_channel *channel, const char *person, const char *name);
/* The last answer as it arrived; valid until the next question. */
struct bytes operator_frame(const struct operator_channel *channel);
/* Where the last command stands in the log. */
uint64_t operator_index(const struct operator_channel *channel);
/* As the operator's file has them: the cluster may have others by now. */
const struct members *operator_members(const struct operator_channel *channel);
/* One command through the log; its own outcome's status and text on refusal. While it is unknown whether it was applied
 * it is repeated under the same number, by which the log takes it once. UNREACHABLE: it may still come to be applied.
 * The command may point into the last answer. */
MUST_CHECK enum status operator_propose(struct operator_channel *channel, enum proto_opcode opcode, const void *command,
                                        uint64_t timeout_ms, struct error *error);

#endif
