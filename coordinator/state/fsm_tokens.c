/* coordinator/state/fsm_tokens.c: join tokens: made by operators, spent once, by the first program that comes with one.
 *
 * A token that is spent stays for a while, with who has it: an answer may have been lost, and whoever asks again hears the same; and
 * the next one hears why it is refused. One that is over is forgotten a day later, or when there is no room. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "coordinator/state/fsm_rules.h"

enum { KEPT_S = 86400 };

const struct fsm_token *fsm_token_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    char id[FSM_NAME_MAX + 1];
    crypto_hex(id, key, FSM_TOKEN_ID_BYTES);
    const struct fsm_token *token = fsm_table_find(&fsm->tokens, id);
    return token != NULL && memcmp(token->key, key, sizeof(token->key)) == 0 ? token : NULL;
}

/* Since when nobody can use it any more. */
static uint64_t end_of(const struct fsm_token *token)
{
    return token->used_by[0] != '\0' ? token->used_s : token->expires_s;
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

void fsm_apply_token_put(struct fsm *fsm, const struct proto_cmd_token_put *command, uint64_t wall_s,
                         struct fsm_outcome *outcome)
{
    char id[FSM_NAME_MAX + 1];
    if (command->key.length != FSM_CURVE_KEY_BYTES || command->length_s == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "a token needs a key, a role and a time");
        return;
    }
    if (wall_s == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the coordinators have not agreed on the time yet: try again in a moment");
        return;
    }
    forget_old(fsm, wall_s);
    crypto_hex(id, command->key.data, FSM_TOKEN_ID_BYTES);
    if (fsm_table_find(&fsm->tokens, id) != NULL || fsm_member_of_key(fsm, command->key.data) != NULL) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a token or a member with that key already");
        return;
    }
    struct fsm_token *token = fsm_put(&fsm->tokens, id, sizeof(*token), FSM_TOKENS_MAX, outcome);
    if (token != NULL) {
        memcpy(token->key, command->key.data, sizeof(token->key));
        token->role = (enum proto_member_role)command->role;
        token->access = (enum proto_access)command->access;
        FSM_SET(token->member, command->name);
        token->created_s = wall_s;
        token->expires_s = wall_s + command->length_s;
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

static bool may_put(const struct fsm *fsm, const struct fsm_token *token, const struct proto_cmd_join *command,
                    struct fsm_outcome *outcome)
{
    const struct proto_member member = {
        .role = token->role, .name = command->name, .key = command->key, .access = token->access};
    const struct proto_cmd_coordinator_put coordinator = {command->name, command->key, command->endpoint};
    return token->role == PROTO_MEMBER_COORDINATOR ? fsm_may_put_coordinator(fsm, &coordinator, outcome)
                                                   : fsm_may_put_member(fsm, &member, outcome);
}

static void put(struct fsm *fsm, const struct fsm_token *token, const struct proto_cmd_join *command,
                struct fsm_outcome *outcome)
{
    const struct proto_member member = {
        .role = token->role, .name = command->name, .key = command->key, .access = token->access};
    const struct proto_cmd_coordinator_put coordinator = {command->name, command->key, command->endpoint};
    if (token->role == PROTO_MEMBER_COORDINATOR) {
        fsm_apply_coordinator_put(fsm, &coordinator, outcome);
    } else {
        fsm_put_member(fsm, &member, outcome);
    }
}

/* Who has spent it, and is still a member, may hear the same again. */
static bool is_repetition(const struct fsm *fsm, const struct fsm_token *token, const struct proto_cmd_join *command)
{
    return bytes_equal(command->name, bytes_of_text(token->used_by)) &&
           bytes_equal(command->key, bytes_of(token->used_key, sizeof(token->used_key))) &&
           (fsm_member_of_key(fsm, token->used_key) != NULL || fsm_coordinator_of_key(fsm, token->used_key) != NULL);
}

bool fsm_wants_join(const struct fsm *fsm, const struct proto_cmd_join *command, struct fsm_outcome *outcome)
{
    const struct fsm_token *token =
        command->token.length == FSM_CURVE_KEY_BYTES ? fsm_token_of_key(fsm, command->token.data) : NULL;
    *outcome = (struct fsm_outcome){.status = STATUS_OK, .index = fsm->index};
    if (token == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "there is no such token any more");
    } else if (token->used_by[0] != '\0') {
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
        return may_put(fsm, token, command, outcome);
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
    token->access = (enum proto_access)from->access;
    FSM_SET(token->member, from->name);
    token->created_s = from->created_s;
    token->expires_s = from->expires_s;
    FSM_SET(token->used_by, from->used_by);
    token->used_s = from->used_s;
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
                                      .access = from->access,
                                      .name = bytes_of_text(from->member),
                                      .created_s = from->created_s,
                                      .expires_s = from->expires_s,
                                      .used_by = bytes_of_text(from->used_by),
                                      .used_key = bytes_of(from->used_key, is_used ? sizeof(from->used_key) : 0),
                                      .used_s = from->used_s};
    }
}
