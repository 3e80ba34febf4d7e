/* worker/shell/guests.c: who may come: the cluster's routers and operators. Those of the members file at the start; from
 * then on the agent says who came and who went, and whoever went loses the channel. It also passes on which
 * clients may no longer come to the routers (proto/exchange/denials.h). */
#include <string.h>

#include "base/log.h"
#include "worker/shell/shell.h"

enum { GUEST_ROLES = 1u << MEMBER_ROUTER | 1u << MEMBER_OPERATOR };

void shell_let_in(struct shell *shell)
{
    members_allow(&shell->members, shell->bus, GUEST_ROLES);
}

void shell_take_guests(struct shell *shell, const struct proto_engine_guests *told)
{
    struct members fresh = {0}, before = shell->members;
    memcpy(fresh.cluster_id, before.cluster_id, sizeof(fresh.cluster_id));
    for (size_t i = 0; i < told->guests_count; i++)
        members_add(&fresh, (enum member_role)told->guests[i].role, told->guests[i].name, told->guests[i].key);
    shell->members = fresh;
    if (shell->ready_us != 0) { /* else nobody was let in yet */
        for (size_t i = 0; i < before.count; i++) {
            const struct member *member = &before.list[i];
            if ((GUEST_ROLES & 1u << member->role) == 0 || members_by_key(&fresh, member->public_key) != NULL)
                continue;
            LOG_I("engine", "guest_gone", "role=%s name=%s", member_role_name(member->role), log_quoted(member->name));
            bus_disallow(shell->bus, member->public_key);
        }
        shell_let_in(shell);
    }
    members_free(&before);
}

void shell_take_denials(struct shell *shell, const struct proto_denial_list *list)
{
    const struct proto_denial_list before = denials_place(&shell->denials);
    if (!denials_take(&shell->denials, list))
        return;
    const struct proto_denials news = {denials_after(denials_list(&shell->denials), &before)};
    SHELL_FOR_EACH (router, shell) {
        if (router->takes_denials)
            (void)shell_tell(shell, router, PROTO_DENIALS, &news);
    }
}
