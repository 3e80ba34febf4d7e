/* coordinator/state/fsm_fill.c: how full the tables of the replicated state are, and what leaves each. A new table gets a row here,
 * from which its metrics and its problem in `shoal status` follow.
 *
 * These need no row:
 *
 *   history, audit, events, outcomes, rotated secrets and member keys    rings that drop their oldest
 *   rollouts, servers    one for each model or URL, and removed with it
 *   ended_keys           labels, each kept for a day
 *   former_issuers       as many as issuers; one gives way to the next
 *   windows              each has a lease, and leaves with its leases */
#include <string.h>

#include "coordinator/state/fsm_rules.h"

#define ROW(name, what, used, capacity, next, remedy)                                                                  \
    {                                                                                                                  \
        BYTES_LITERAL(name), used, capacity, BYTES_LITERAL(what), BYTES_LITERAL(remedy), BYTES_LITERAL(next)           \
    }
#define RELEASE                                                                                                        \
    "Those of finished routers leave by themselves once an upgrade is complete; `shoal budget release` frees those "   \
    "of lost ones"

size_t fsm_fills(const struct fsm *fsm, struct proto_table_fill out[FSM_FILLS_MAX])
{
    const struct capacity_fleet fleet = capacity_fleet(fsm->level);
    const struct proto_table_fill rows[] = {
        ROW("coordinators", "coordinators", fsm->coordinators_count, FSM_COORDINATORS_MAX, "coordinator ls",
            "Remove some with `shoal coordinator remove`"),
        ROW("nodes", "nodes", MAX_OF(fsm->nodes.count, fsm_count_role(fsm, PROTO_MEMBER_NODE)), FSM_NODES_MAX,
            "member ls", "Remove those that are gone with `shoal member remove`, or use --ephemeral join tokens"),
        ROW("routers", "routers", fsm_count_role(fsm, PROTO_MEMBER_ROUTER), FSM_ROUTERS_MAX, "member ls",
            "Remove those that are gone with `shoal member remove`, or use --ephemeral join tokens"),
        ROW("operators", "operators", fsm_count_role(fsm, PROTO_MEMBER_OPERATOR), FSM_OPERATORS_MAX, "member ls",
            "Remove some with `shoal member remove`"),
        ROW("removed_members", "keys of removed members", fsm->removed_keys.counts[FSM_REVOKED],
            fsm_removed_keys_room(fsm).of[FSM_REVOKED], "member ls",
            "Beyond that the oldest are forgotten: take them out of members.json, and replace older join tokens"),
        ROW("join_tokens", "join tokens", fsm_tokens_valid(fsm), FSM_TOKENS_MAX, "token ls",
            "Wait until some expire, or use `shoal token remove`"),
        ROW("models", "models and adapters", fsm->models.count, fleet.models, "model ls", "Remove unused ones"),
        ROW("model_text_bytes", "bytes of models' file lists and settings", fsm_model_texts_bytes(fsm),
            fleet.model_texts, "model ls", "Remove unused models"),
        ROW("former_versions", "former versions of models", fsm->formers.count, FSM_FORMERS_MAX, "model ls",
            "They leave with their last replicas: let changes finish before making more"),
        ROW("replicas", "replicas", fsm->replicas.count, fleet.replicas, "model ls",
            "At the limit, no model grows or changes until another shrinks"),
        ROW("stages", "pipeline stages", fsm->groups.stages, fleet.stages, "model ls",
            "Use fewer replicas or a lower --pp"),
        ROW("tenants", "tenants", fsm->tenants.count, FSM_TENANTS_MAX, "tenant ls", "Remove unused ones"),
        ROW("keys", "API keys", fsm->keys.count, capacity_keys(fsm->level), "key ls",
            "Revoke unused ones, or let keys expire"),
        ROW("key_models", "model names in keys", fsm->keys.models, capacity_key_models(fsm->level), "key ls",
            "Revoke unused keys that have --models"),
        ROW("revoked_secrets", "revoked secrets", fsm->revoked.counts[FSM_REVOKED],
            fsm_secrets_room(fsm).of[FSM_REVOKED], "export",
            "Beyond that the oldest are forgotten: take them out of fleet files, and let short-lived keys expire"),
        ROW("people", "people", fsm->people.count, CAPACITY_PEOPLE, "person ls",
            "Each leaves 400 days after their last sign-in: narrow the tenants' members"),
        ROW("blocked_people", "blocked people", fsm->blocked.count, CAPACITY_BLOCKED, "person ls",
            "Unblock those whose accounts the provider has closed"),
        ROW("issuers", "issuers", fsm->issuers.count, CAPACITY_ISSUERS, "export", "Remove unused ones"),
        ROW("budgets", "budgets", fsm->budgets.count, capacity_budgets(fsm->level), "budget show",
            "Remove unused ones, or their keys"),
        ROW("model_limits", "limits and budgets for single models", fsm->allowances.count, CAPACITY_ALLOWANCES,
            "export", "Remove unused ones: they outlive their models"),
        ROW("alert_urls", "budget alert URLs", fsm->alerts.count, FSM_ALERTS_MAX, "export",
            "Set one URL for all tenants instead"),
        ROW("leases", "budget leases", fsm->purses_count, fsm_purses_max(fsm), "budget show",
            "At the limit, requests that need a new lease get 429. " RELEASE),
        ROW("journals", "usage journals", fsm->ledgers.count, fsm_ledgers_max(fsm), "budget show",
            "At the limit, the usage of new routers and nodes is not counted. " RELEASE),
        ROW("usage_files", "usage files", fsm->segments_count, FSM_SEGMENTS_MAX, "doctor",
            "They are kept for good, and the last one grows without limit: check the coordinators' disks"),
    };
    _Static_assert(COUNT_OF(rows) <= FSM_FILLS_MAX, "raise it");
    memcpy(out, rows, sizeof(rows));
    return COUNT_OF(rows);
}
