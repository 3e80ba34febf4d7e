/* coordinator/shell/members.c: who may speak to this coordinator, as the applied state has it: the bus lets new keys in and
 * ends the channels of those that were taken away. The leader puts into the log what its members.json has besides. */
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "base/mem.h"
#include "coordinator/answers.h"
#include "coordinator/shell/shell.h"

_Static_assert((int)MEMBER_COORDINATOR == (int)PROTO_MEMBER_COORDINATOR &&
                   (int)MEMBER_ROUTER == (int)PROTO_MEMBER_ROUTER && (int)MEMBER_NODE == (int)PROTO_MEMBER_NODE &&
                   (int)MEMBER_OPERATOR == (int)PROTO_MEMBER_OPERATOR,
               "files and messages number roles alike");

void shell_open_members(struct shell *shell)
{
    for (size_t i = 0; i < shell->members.count; i++) {
        const struct member *member = &shell->members.list[i];
        if (member->role != MEMBER_COORDINATOR) {
            roster_add_seed(&shell->roster, (enum proto_member_role)member->role, member->name, member->public_key);
        }
    }
    shell->roster_index = UINT64_MAX;
    shell_follow_members(shell);
}

const struct member *shell_member(const struct shell *shell, const uint8_t key[CURVE_KEY_BYTES])
{
    const struct roster_member *found = roster_find(&shell->roster, key);
    if (found != NULL) {
        return &shell->guests[found - shell->roster.list];
    }
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (memcmp(shell->peers[i]->member->public_key, key, CURVE_KEY_BYTES) == 0) {
            return shell->peers[i]->member;
        }
    }
    return NULL;
}

static struct member *make_guests(const struct roster *roster)
{
    struct member *guests = mem_new_array(struct member, roster->count + 1);
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_member *from = &roster->list[i];
        guests[i].role = (enum member_role)from->role;
        memcpy(guests[i].name, from->name, sizeof(guests[i].name));
        memcpy(guests[i].public_key, from->key, CURVE_KEY_BYTES);
        crypto_z85_encode(guests[i].key_text, from->key);
    }
    return guests;
}

static bool has_another_key(const struct shell *shell, const struct member *member)
{
    for (size_t i = 0; i < shell->roster.count; i++) {
        if (shell->guests[i].role == member->role && strcmp(shell->guests[i].name, member->name) == 0) {
            return true;
        }
    }
    return false;
}

static void let_go(struct shell *shell, const struct member *member)
{
    bus_disallow(shell->bus, member->public_key);
    if (has_another_key(shell, member)) {
        return;
    }
    LOG_I("shell", "member_gone", "role=%s name=%s", member_role_name(member->role), log_quoted(member->name));
    if (member->role == MEMBER_NODE) {
        control_forget_node(&shell->control, member->name);
        givers_forget(&shell->givers, member->name);
    } else if (member->role == MEMBER_ROUTER) {
        control_forget_router(&shell->control, member->name);
    }
}

static void follow_tokens(struct shell *shell)
{
    const struct fsm *fsm = &shell->fsm;
    for (size_t i = 0; i < shell->token_keys_count; i++) {
        const uint8_t *key = shell->token_keys[i];
        if (fsm_token_of_key(fsm, key) == NULL && roster_find(&shell->roster, key) == NULL) {
            bus_disallow(shell->bus, key);
        }
    }
    mem_free(shell->token_keys);
    shell->token_keys = mem_alloc_array(fsm->tokens.count + 1, sizeof(*shell->token_keys));
    shell->token_keys_count = fsm->tokens.count;
    for (size_t i = 0; i < fsm->tokens.count; i++) {
        memcpy(shell->token_keys[i], FSM_AT(fsm->tokens, fsm_token, i)->key, CURVE_KEY_BYTES);
        bus_allow(shell->bus, shell->token_keys[i]);
    }
}

/* An operator may expect that deleting a line from the file locks that member out. */
static void warn_of_unlisted(struct shell *shell)
{
    char warning[sizeof(shell->warning)];
    roster_warn(&shell->roster, warning, sizeof(warning));
    for (size_t i = 0; i < shell->roster.count && strcmp(warning, shell->warning) != 0; i++) {
        const struct roster_member *member = &shell->roster.list[i];
        char detail[2 * FSM_NAME_MAX];
        if (member->is_unlisted) {
            (void)snprintf(
                detail, sizeof(detail),
                "members.json no longer lists it, but it is still a member: `shoal member remove %s/%s` removes it",
                fsm_role_name(member->role), member->name);
            LOG_W("shell", "member_not_in_file", "role=%s name=%s detail=%s", fsm_role_name(member->role),
                  log_quoted(member->name), log_quoted(detail));
        }
    }
    memcpy(shell->warning, warning, sizeof(warning));
}

void shell_follow_members(struct shell *shell)
{
    if (shell->roster_index == shell->fsm.members_index) {
        return;
    }
    struct member *before = shell->guests;
    const size_t before_count = before != NULL ? shell->roster.count : 0;
    shell->roster_index = shell->fsm.members_index;
    roster_follow(&shell->roster, &shell->fsm);
    shell->guests = make_guests(&shell->roster);
    for (size_t i = 0; i < before_count; i++) {
        if (roster_find(&shell->roster, before[i].public_key) == NULL) {
            let_go(shell, &before[i]);
        }
    }
    for (size_t i = 0; i < shell->roster.count; i++) {
        bus_allow(shell->bus, shell->guests[i].public_key);
    }
    follow_tokens(shell);
    warn_of_unlisted(shell);
    mem_free(before);
}

void shell_close_members(struct shell *shell)
{
    roster_free(&shell->roster);
    mem_free(shell->guests);
    mem_free(shell->token_keys);
    members_free(&shell->members);
}

void shell_answer_members(struct shell *shell, uint64_t request, struct buf *out)
{
    struct error error;
    struct voters voters;
    shell_fill_voters(shell, &voters);
    if (answer_members(&shell->fsm, &shell->roster, &voters, request, out, &error) != STATUS_OK) {
        LOG_E("shell", "members_unencodable", "detail=%s", log_quoted(error.text));
    }
}
