/* coordinator/state/fsm_tokens.c: join tokens: made by operators, and spent by the first program that comes with one. A
 * reusable one admits several, each under a name that is free and with a key that nobody has removed.
 *
 * A spent token is kept with the member that used it, so that a retry gets the same answer and anybody else learns why
 * it is refused. A token that has ended is dropped a day later, or when there is no room. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/people.h"

enum { KEPT_S = 86400, STANDING_S = 86400 };

const struct fsm_token *fsm_token_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    char id[FSM_NAME_MAX + 1];
    crypto_hex(id, key, FSM_TOKEN_ID_BYTES);
    const struct fsm_token *token = fsm_table_find(&fsm->tokens, id);
    return token != NULL && memcmp(token->key, key, sizeof(token->key)) == 0 ? token : NULL;
}

static bool is_spent(const struct fsm_token *token)
{
    return token->uses_max == 0 ? token->used_by[0] != '\0'
                                : token->uses_max != FSM_USES_UNLIMITED && token->uses >= token->uses_max;
}

/* The time from which the token can't be used. */
static uint64_t end_of(const struct fsm_token *token)
{
    return is_spent(token) ? token->used_s : token->expires_s;
}

size_t fsm_tokens_valid(const struct fsm *fsm)
{
    size_t count = 0;
    for (size_t i = 0; i < fsm->tokens.count; i++) {
        const struct fsm_token *token = FSM_AT(fsm->tokens, fsm_token, i);
        count += !is_spent(token) && token->expires_s / 3600 >= fsm->hour;
    }
    return count;
}

/* A token that was made for less than a day is for one installation, and is meant to run out. */
bool fsm_token_is_in_use(const struct fsm_token *token)
{
    return token->uses > 0 && !is_spent(token) && token->expires_s - token->created_s >= STANDING_S;
}

static void forget_old(struct fsm *fsm, uint64_t wall_s)
{
    const uint64_t kept_s = fsm->tokens.count < FSM_TOKENS_MAX ? KEPT_S : 0;
    for (size_t i = fsm->tokens.count; i-- > 0;) {
        const struct fsm_token *token = FSM_AT(fsm->tokens, fsm_token, i);
        if (end_of(token) + kept_s < wall_s) {
            fsm_table_remove(&fsm->tokens, token->name);
        }
    }
}

void fsm_apply_token_put(struct fsm *fsm, const struct proto_cmd_token_put *command, const struct fsm_entry *entry,
                         struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    if (command->key.length != FSM_CURVE_KEY_BYTES || command->length_s == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a token needs a key, a role and a time");
        return;
    }
    if ((command->uses_max != 0 || command->ephemeral_s != 0) &&
        (command->role == PROTO_MEMBER_COORDINATOR ||
         (command->role == PROTO_MEMBER_OPERATOR && command->access == PROTO_ACCESS_ADMIN))) {
        fsm_refuse(outcome, STATUS_INVALID, "a token for a coordinator or an admin can't be reusable or ephemeral");
        return;
    }
    if (entry->wall_s == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the coordinators have not agreed on the time yet: try again in a moment");
        return;
    }
    forget_old(fsm, entry->wall_s);
    crypto_hex(id, command->key.data, FSM_TOKEN_ID_BYTES);
    if (fsm_table_find(&fsm->tokens, id) != NULL || fsm_member_of_key(fsm, command->key.data) != NULL) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a token or a member with that key already");
        return;
    }
    struct fsm_token *token = fsm_put(&fsm->tokens, id, sizeof(*token), FSM_TOKENS_MAX, outcome);
    if (token != NULL) {
        memcpy(token->key, command->key.data, sizeof(token->key));
        token->role = (enum proto_member_role)command->role;
        token->access = PEOPLE_ACCESS_OF(command);
        FSM_SET(token->member, command->name);
        token->created_s = entry->wall_s;
        token->expires_s = entry->wall_s + command->length_s;
        token->uses_max = command->uses_max;
        token->ephemeral_s = command->ephemeral_s;
        fsm->members_index = fsm->index;
    }
}

void fsm_apply_token_remove(struct fsm *fsm, const struct proto_cmd_token_remove *command, struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    if (!fsm_name_of(command->id, id) || fsm_table_find(&fsm->tokens, id) == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such token");
        return;
    }
    fsm_table_remove(&fsm->tokens, id);
    fsm->members_index = fsm->index;
}

static struct proto_member member_of(const struct fsm_token *token, const struct proto_cmd_join *command)
{
    return (struct proto_member){.role = token->role,
                                 .name = command->name,
                                 .key = command->key,
                                 PEOPLE_ACCESS_FIELDS(token->access),
                                 .ephemeral_s = token->ephemeral_s};
}

static bool may_put(const struct fsm *fsm, const struct fsm_token *token, const struct proto_cmd_join *command,
                    struct fsm_outcome *outcome)
{
    const struct proto_member member = member_of(token, command);
    const struct proto_cmd_coordinator_put coordinator = {command->name, command->key, command->endpoint};
    return token->role == PROTO_MEMBER_COORDINATOR ? fsm_may_put_coordinator(fsm, &coordinator, outcome)
                                                   : fsm_may_put_member(fsm, &member, false, outcome);
}

static void put(struct fsm *fsm, const struct fsm_token *token, const struct proto_cmd_join *command,
                struct fsm_outcome *outcome)
{
    const struct proto_member member = member_of(token, command);
    const struct proto_cmd_coordinator_put coordinator = {command->name, command->key, command->endpoint};
    if (token->role == PROTO_MEMBER_COORDINATOR) {
        fsm_apply_coordinator_put(fsm, &coordinator, outcome);
    } else {
        fsm_put_member(fsm, &member, false, outcome);
    }
}

/* Whether this is a retry by the member that spent the token, which gets the same answer again. */
static bool is_repetition(const struct fsm *fsm, const struct fsm_token *token, const struct proto_cmd_join *command)
{
    return bytes_equal(command->name, bytes_of_text(token->used_by)) &&
           bytes_equal(command->key, bytes_of(token->used_key, sizeof(token->used_key))) &&
           (fsm_member_of_key(fsm, token->used_key) != NULL || fsm_coordinator_of_key(fsm, token->used_key) != NULL);
}

/* A member that joined with a reusable token may ask again without consuming a use. */
static bool is_member_already(const struct fsm *fsm, const struct fsm_token *token,
                              const struct proto_cmd_join *command)
{
    const struct fsm_member *member =
        command->key.length == FSM_CURVE_KEY_BYTES ? fsm_member_of_key(fsm, command->key.data) : NULL;
    return member != NULL && member->role == token->role &&
           bytes_equal(command->name, bytes_of_text(fsm_member_name(member)));
}

/* A host that joins at each of its starts would undo its removal. With a token's key, it would get that token's joins. */
static bool may_reuse(const struct fsm *fsm, const struct proto_cmd_join *command, struct fsm_outcome *outcome)
{
    if (fsm_key_was_removed(fsm, command->key.data)) {
        fsm_refuse(outcome, STATUS_DENIED, "this key was removed from the cluster: delete it to join with a new one");
    } else if (fsm_token_of_key(fsm, command->key.data) != NULL) {
        fsm_refuse(outcome, STATUS_EXISTS, "that key is a token's");
    }
    return outcome->status == STATUS_OK;
}

bool fsm_wants_join(const struct fsm *fsm, const struct proto_cmd_join *command, struct fsm_outcome *outcome)
{
    const struct fsm_token *token =
        command->token.length == FSM_CURVE_KEY_BYTES ? fsm_token_of_key(fsm, command->token.data) : NULL;
    *outcome = (struct fsm_outcome){.status = STATUS_OK, .index = fsm->index};
    if (token == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no such token any more");
    } else if (token->uses_max != 0 && is_member_already(fsm, token, command)) {
        return false;
    } else if (token->uses_max != 0 && is_spent(token)) {
        fsm_refuse(outcome, STATUS_DENIED, "the token is used up: %llu have joined with it",
                   (unsigned long long)token->uses);
    } else if (is_spent(token)) {
        if (!is_repetition(fsm, token, command)) {
            fsm_refuse(outcome, STATUS_DENIED, "%s %s has joined with this token: each is for one",
                       fsm_role_name(token->role), token->used_by);
        }
    } else if (command->wall_s == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the coordinators have not agreed on the time yet: try again in a moment");
    } else if (command->wall_s >= token->expires_s) {
        fsm_refuse(outcome, STATUS_DENIED, "the token has expired: `shoal token create` makes another one");
    } else if (token->member[0] != '\0' && !bytes_equal(command->name, bytes_of_text(token->member))) {
        fsm_refuse(outcome, STATUS_DENIED, "the token is for %s %s alone", fsm_role_name(token->role), token->member);
    } else {
        return may_put(fsm, token, command, outcome) && (token->uses_max == 0 || may_reuse(fsm, command, outcome));
    }
    return false;
}

void fsm_apply_join(struct fsm *fsm, const struct proto_cmd_join *command, struct fsm_outcome *outcome)
{
    const uint64_t index = outcome->index;
    const bool is_wanted = fsm_wants_join(fsm, command, outcome);
    outcome->index = index;
    if (is_wanted) {
        char id[FSM_NAME_MAX + 1];
        crypto_hex(id, command->token.data, FSM_TOKEN_ID_BYTES);
        struct fsm_token *token = fsm_table_find(&fsm->tokens, id);
        put(fsm, token, command, outcome);
        FSM_SET(token->used_by, command->name);
        memcpy(token->used_key, command->key.data, sizeof(token->used_key));
        token->used_s = command->wall_s;
        token->uses += token->uses_max != 0 && token->uses < UINT32_MAX;
    }
}

bool fsm_token_take(struct fsm *fsm, const struct proto_token *from)
{
    char id[FSM_NAME_MAX + 1];
    if (from->key.length != FSM_CURVE_KEY_BYTES || fsm->tokens.count == FSM_TOKENS_MAX ||
        (from->used_by.length > 0 && from->used_key.length != FSM_CURVE_KEY_BYTES)) {
        return false;
    }
    crypto_hex(id, from->key.data, FSM_TOKEN_ID_BYTES);
    if (fsm_table_find(&fsm->tokens, id) != NULL) {
        return false;
    }
    struct fsm_token *token = fsm_table_put(&fsm->tokens, id, sizeof(*token));
    memcpy(token->key, from->key.data, sizeof(token->key));
    token->role = (enum proto_member_role)from->role;
    token->access = PEOPLE_ACCESS_OF(from);
    FSM_SET(token->member, from->name);
    token->created_s = from->created_s;
    token->expires_s = from->expires_s;
    FSM_SET(token->used_by, from->used_by);
    token->used_s = from->used_s;
    token->uses_max = from->uses_max;
    token->uses = from->uses;
    token->ephemeral_s = from->ephemeral_s;
    if (from->used_by.length > 0) {
        memcpy(token->used_key, from->used_key.data, sizeof(token->used_key));
    }
    return true;
}

void fsm_tokens_told(const struct fsm *fsm, struct proto_token *out)
{
    for (size_t i = 0; i < fsm->tokens.count; i++) {
        const struct fsm_token *from = FSM_AT(fsm->tokens, fsm_token, i);
        const bool is_used = from->used_by[0] != '\0';
        out[i] = (struct proto_token){.key = bytes_of(from->key, sizeof(from->key)),
                                      .role = from->role,
                                      PEOPLE_ACCESS_FIELDS(from->access),
                                      .name = bytes_of_text(from->member),
                                      .created_s = from->created_s,
                                      .expires_s = from->expires_s,
                                      .used_by = bytes_of_text(from->used_by),
                                      .used_key = bytes_of(from->used_key, is_used ? sizeof(from->used_key) : 0),
                                      .used_s = from->used_s,
                                      .uses_max = from->uses_max,
                                      .uses = from->uses,
                                      .ephemeral_s = from->ephemeral_s};
    }
}
