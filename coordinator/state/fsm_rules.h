/* coordinator/state/fsm_rules: what the files of the state machine share: one function per command, each checking all
 * rules before it changes anything, and the helpers that they use. Private to fsm*.c.
 *
 * Call fsm_touch exactly when something in the VIEW changes, since routers fetch and store a view for every touch. The
 * setters fsm_take* return whether the value changed. */
#ifndef SHOAL_COORDINATOR_STATE_FSM_RULES_H
#define SHOAL_COORDINATOR_STATE_FSM_RULES_H

#include "base/arena.h"
#include "coordinator/state/fsm.h"
#include "coordinator/state/fsm_table.h"

enum { FSM_TIDY_LEVEL = 5 }; /* from which journals, leases and alerts of those who have gone are removed */

void fsm_refuse(struct fsm_outcome *outcome, enum status status, const char *format, ...) PRINTF_LIKE(3, 4);
/* A name as a zero-terminated string; the codec bounds its length. False when it is empty. */
bool fsm_name_of(struct bytes text, char name[FSM_NAME_MAX + 1]);
/* The item of that name, made if there is room; NULL (and refused) otherwise. */
void *fsm_put(struct fsm_table *table, const char *name, size_t size, size_t count_max, struct fsm_outcome *outcome);

/* Replaces the model's record by a copy of `from`. `on`: its labels, as fsm_labels_read has checked them. */
void fsm_model_set(struct fsm_model *model, const struct proto_view_model *from, const struct labels *on);
void fsm_models_free(struct fsm *fsm);
void fsm_tenants_free(struct fsm *fsm);

/* fsm_groups.c. An item leaves its groups before it is freed or its model or nodes change, and joins them afterwards. */
void fsm_group_replica(struct fsm *fsm, struct fsm_replica *replica, bool is_member);
void fsm_group_model(struct fsm *fsm, struct fsm_model *model, bool is_member);
void fsm_groups_build(struct fsm *fsm); /* for new tables: it frees nothing */
void fsm_groups_free(struct fsm *fsm);

/* Records that the current command has changed the routers' view. */
static inline void fsm_touch(struct fsm *fsm)
{
    fsm->view_index = fsm->index;
}

static inline bool fsm_take(uint64_t *to, uint64_t from)
{
    const bool differs = *to != from;
    *to = from;
    return differs;
}

static inline bool fsm_take_flag(bool *to, bool from)
{
    const bool differs = *to != from;
    *to = from;
    return differs;
}

#define FSM_TAKE_TEXT(field, text) fsm_take_text((field), sizeof(field), (text))
bool fsm_take_text(char *to, size_t to_size, struct bytes text);

/* Marks the assignments of the nodes that run the model as outdated. Call it before and after a change of those
 * nodes. */
void fsm_reassign(struct fsm *fsm, uint64_t index, const char *model);

/* Marks the assignments of all nodes as outdated. */
void fsm_reassign_all(struct fsm *fsm);

/* The context in which a command is applied. */
struct fsm_entry {
    uint64_t wall_s;                  /* what a majority of clocks says; 0: not known */
    struct arena *arena;              /* for what is decoded */
    bool is_inner;                    /* nested in another command */
    const char *who;                  /* the author, for the history; "": the cluster; NULL: part of another command */
    struct bytes person, person_name; /* for whom `shoal api` gives it */
};
void fsm_apply_frame(struct fsm *fsm, struct bytes frame, const struct fsm_entry *entry, struct fsm_outcome *outcome);

/* The handlers of all commands. */
#define FSM_TAKES_PLAIN
#define FSM_TAKES_PER_MODEL
#define FSM_TAKES_WITH_ENTRY const struct fsm_entry *entry,
#define COMMAND(name, who, handler, call, audit)                                                                       \
    void handler(struct fsm *fsm, const struct proto_##name *command, FSM_TAKES_##call struct fsm_outcome *outcome);
#include "coordinator/state/commands.def"

/* fsm_once.c */
const struct fsm_recorded *fsm_recorded(const struct fsm *fsm, size_t position); /* oldest first */
/* Remembers it with a copy of `detail`, and forgets the oldest one where there are too many. */
void fsm_record(struct fsm *fsm, const struct fsm_recorded *outcome, const char *detail);
void fsm_outcomes_free(struct fsm *fsm);
enum status fsm_status_of_name(struct bytes name); /* STATUS_COUNT: there is none */

/* fsm_audit.c. A note without an action adds nothing. */
void fsm_audit_add(struct fsm *fsm, enum proto_member_role role, struct bytes name, uint64_t wall_s,
                   const struct proto_audit_note *note, const struct fsm_outcome *outcome);
void fsm_audit_take(struct fsm_audit *audit,
                    const struct proto_audit_entry *from); /* as it is: operators check the chain */
struct proto_audit_entry *fsm_audit_told(const struct fsm_audit *audit, struct arena *arena);
void fsm_audit_free(struct fsm *fsm);

/* fsm_events.c */
void fsm_events_add(struct fsm *fsm, const struct proto_event *events, size_t count); /* after their command */
void fsm_event_take(struct fsm *fsm, const struct proto_event *from);
void fsm_events_free(struct fsm *fsm);
void fsm_life_take(struct fsm_life *life, const struct proto_replica_life *from);

/* fsm_labels.c. False: refused, with what is wrong. */
bool fsm_labels_read(const struct proto_name *names, size_t count, struct labels *out, struct fsm_outcome *outcome);
struct proto_name *fsm_labels_told(const struct labels *labels, struct arena *arena); /* labels->count of them */
bool fsm_take_labels(struct labels *to, const struct labels *from);                   /* true: they differed */
/* Call before a model's required labels change, so that replicas that must move get new substitutes. */
void fsm_model_asks(struct fsm *fsm, const struct fsm_model *model, const struct labels *on);
/* The node that the command removes along with its settings, or brings back without them: the history shows both, from format
 * level 3 on. Empty: it does neither. */
struct bytes fsm_node_of_event(const struct fsm *fsm, const struct proto_message *command);

/* fsm_devices.c */
struct proto_device *fsm_devices_told(const struct fsm_node *node, struct arena *arena);     /* devices_count of them */
bool fsm_take_devices(struct fsm_node *node, const struct proto_device *from, size_t count); /* true: they differed */
/* Whether the replica's stage may use these devices of the node. False: refused, since other replicas are in the
 * way. */
bool fsm_node_has_place(const struct fsm *fsm, const struct fsm_node *node, const char *name,
                        const struct fsm_model *model, uint64_t devices, struct fsm_outcome *outcome);

/* fsm_place.c. False, and refused: the replica has another epoch than the proposer saw. */
bool fsm_epoch_holds(const struct fsm *fsm, const char *name, uint64_t expected, struct fsm_outcome *outcome);
/* Marks every replica with a stage on the node as lost. `why` completes the reason, as in "is down". */
void fsm_lose_replicas(struct fsm *fsm, const char *node, const char *why);
/* Gives vacant prefill and decode roles to replicas without one, lowest number first. `anew`: clears all roles
 * first. */
void fsm_deal_roles(struct fsm *fsm, const char *name, bool anew);
/* If the replica is ready, its version remembers how long a request it can hold, for the time when there is no replica. */
void fsm_version_note_capacity(struct fsm *fsm, const struct fsm_replica *replica);
/* Removes the replica. Its substitute inherits its `instead_of`. */
void fsm_forget_replica(struct fsm *fsm, const char *name);

/* fsm_rest.c. Ends the node's maintenance, since its agent has restarted. */
void fsm_end_rest(struct fsm *fsm, struct fsm_node *node);
void fsm_end_stop(struct fsm *fsm, struct fsm_node *node);

/* fsm_usage.c */
/* Loads a row from a snapshot. False: the row is invalid. */
bool fsm_usage_take(struct fsm *fsm, const struct proto_kept_usage *from);
struct proto_usage_row fsm_usage_row(const struct fsm_usage *usage); /* its texts are the row's own */
void fsm_usage_free(struct fsm *fsm);

/* fsm_hours.c. Moves all usage rows to the segments, before their hour has ended. At most once in a command. */
void fsm_hours_spill(struct fsm *fsm);

/* fsm_ledgers.c */
/* Removes finished journals and their leases. Pointers to journals and leases are not valid afterwards. */
void fsm_ledgers_tidy(struct fsm *fsm);
bool fsm_ledgers_are_crowded(const struct fsm *fsm);
bool fsm_ledgers_are_complete(const struct fsm *fsm);   /* none was ever forgotten */
struct fsm_ledger *fsm_ledger_of_sums(struct fsm *fsm); /* has the spending that no journal stands for */
struct fsm_ledger *fsm_ledger_find(const struct fsm *fsm, struct bytes id);
/* Finds or adds the journal with that 16-byte id, and marks it as just heard of. NULL: the command is refused. */
struct fsm_ledger *fsm_ledger_put(struct fsm *fsm, struct bytes id, struct bytes router, struct fsm_outcome *outcome);

/* fsm_budgets.c */
struct fsm_window *fsm_window_find(const struct fsm *fsm, struct bytes owner, enum purse_kind kind, uint64_t window);
/* "tenant/NAME" or "key/ID". */
struct fsm_owner {
    char text[FSM_OWNER_MAX + 1];
};
struct fsm_owner fsm_owner_of_tenant(const char *name);
struct fsm_owner fsm_owner_of_key(const char *id);
bool fsm_has_owner(struct fsm *fsm, struct fsm_owner owner);
uint64_t fsm_budgets_of(const struct fsm *fsm, struct fsm_owner owner); /* as view_tenant has them */
void fsm_budgets_remove(struct fsm *fsm, struct fsm_owner owner);       /* after the owner's removal */
void fsm_budgets_turn(struct fsm *fsm);                                 /* expires windows when the hour has changed */
void fsm_purses_forgotten(struct fsm *fsm, struct bytes ledger);        /* frees leases that were not reported */
/* Replaces the leases of those journals (by id), which hold nothing, by one of `sums` in each window. No window's amounts change. */
void fsm_purses_fold(struct fsm *fsm, const struct map *ledgers, struct fsm_ledger *sums);
/* Load items from a snapshot, after its tenants, keys and journals. False: the item is invalid. */
bool fsm_budget_take(struct fsm *fsm, const struct proto_kept_budget *from);
bool fsm_purse_take(struct fsm *fsm, const struct proto_kept_purse *from);
void fsm_budgets_free(struct fsm *fsm);

/* fsm_limits.c. If a command about limits or budgets names a model, fsm_allowance_open replaces *owner by the name of that
 * pair's allowance, which it creates if need be. False: refused. fsm_allowance_close removes an allowance that is left empty. */
bool fsm_allowance_open(struct fsm *fsm, struct bytes *owner, struct bytes model, struct fsm_outcome *outcome);
void fsm_allowance_close(struct fsm *fsm, struct bytes owner, struct bytes model);
/* The position of the owner's next allowance, from `position` on; SIZE_MAX: it has no more. */
size_t fsm_allowances_next(const struct fsm *fsm, struct fsm_owner owner, size_t position);
void fsm_allowances_remove(struct fsm *fsm, struct fsm_owner owner); /* after the owner's removal */
struct proto_view_allowance
fsm_allowance_told(const struct fsm_allowance *allowance);                         /* its texts are the state's own */
bool fsm_allowance_take(struct fsm *fsm, const struct proto_view_allowance *from); /* from a snapshot; false: invalid */

/* fsm_restated.c. hour: of the restore, by the clocks. */
void fsm_begin_restored(struct fsm *fsm, uint64_t hour);
void fsm_ledger_stated(struct fsm *fsm, struct bytes ledger); /* the journal has reported all its leases */
void fsm_await_no_more(struct fsm *fsm, struct fsm_ledger *ledger);

/* fsm_changes.c */
/* Whether the command removes an expired hash of a rotated key, which does not change the desired state. */
bool fsm_ends_former_key(const struct fsm *fsm, const struct proto_message *command);

/* fsm_alerts.c */
/* Updates a current window's alerts after its spending or its limit has changed. `is_used_up`: as in purse_marks. */
void fsm_mark(struct fsm *fsm, struct fsm_window *window, uint64_t limit, bool is_used_up);
void fsm_set_untold(struct fsm *fsm, struct fsm_window *window, unsigned marks);
bool fsm_alert_remove(struct fsm *fsm, const char *owner);                   /* false: there was none */
void fsm_alerts_tidy(struct fsm *fsm);                                       /* removes those of keys that are gone */
bool fsm_alert_take(struct fsm *fsm, const struct proto_budget_alert *from); /* from a snapshot, as above */

/* fsm_history.c */
/* Records the current values of what the command will touch. False: the history ignores this command. If true,
 * fsm_history_add must follow. */
bool fsm_past_take(const struct fsm *fsm, const struct proto_message *command, struct fsm_change *change);
/* Adds the command that was applied, if it changed the desired state, and frees what `change` holds. */
void fsm_history_add(struct fsm *fsm, const struct fsm_entry *entry, const char *command, struct fsm_change *change);
struct proto_kept_change *fsm_history_told(const struct fsm *fsm, struct arena *arena);
bool fsm_history_take(struct fsm *fsm,
                      const struct proto_kept_change *from); /* from a snapshot; false: it has too many */
void fsm_history_free(struct fsm *fsm);

/* fsm_members.c */
bool fsm_may_put_member(const struct fsm *fsm, const struct proto_member *from, bool replaces,
                        struct fsm_outcome *outcome);
void fsm_put_member(struct fsm *fsm, const struct proto_member *from, bool replaces, struct fsm_outcome *outcome);
size_t fsm_count_role(const struct fsm *fsm, enum proto_member_role role);
struct fsm_revoked_room fsm_removed_keys_room(const struct fsm *fsm);
void fsm_remember_removed(struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES], enum fsm_secret_end end);
bool fsm_key_was_removed(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES]);
/* Load items from a snapshot. False: the item is invalid. */
bool fsm_member_take(struct fsm *fsm, const struct proto_member *from);
bool fsm_removed_key_take(struct fsm *fsm, const struct proto_removed_key *from);
struct proto_member *fsm_members_told(const struct fsm *fsm, struct arena *arena);
struct proto_removed_key *fsm_removed_keys_told(const struct fsm *fsm, struct arena *arena);
void fsm_members_free(struct fsm *fsm);

/* fsm_coordinators.c */
bool fsm_may_put_coordinator(const struct fsm *fsm, const struct proto_cmd_coordinator_put *command,
                             struct fsm_outcome *outcome);
bool fsm_take_coordinators(struct fsm *fsm, const struct proto_view_coordinator *list,
                           size_t count); /* false: too many */

/* fsm_servers.c */
void fsm_server_put(struct fsm *fsm, const struct proto_attached_server *from);
struct proto_attached_server *fsm_servers_told(const struct fsm *fsm, struct arena *arena);
void fsm_servers_tidy(struct fsm *fsm); /* removes those that their models no longer name */

/* fsm_tokens.c */
size_t fsm_tokens_valid(const struct fsm *fsm);
bool fsm_token_take(struct fsm *fsm, const struct proto_token *from); /* from a snapshot, as above */

/* fsm_hours.c */
struct fsm_segment *fsm_segment_add(struct fsm *fsm); /* the next one, empty; below FSM_SEGMENTS_MAX only */
void fsm_hours_free(struct fsm *fsm);

/* fsm_models.c */
size_t fsm_model_texts_bytes(const struct fsm *fsm);
bool fsm_names_are_free(const struct fsm *fsm, const char *name, const struct proto_view_model *from,
                        struct fsm_outcome *outcome);

/* fsm_versions.c */
/* Whether a change that restarts the model's engines has a version to fall back to: one that runs or has crashed, is
 * scaled to zero, or waits for a place and has adapters that depend on it. */
bool fsm_version_rolls(const struct fsm *fsm, const struct fsm_model *model);
/* Makes `after` the model's next version: on trial beside the old replicas if that rolls, else in their place. */
void fsm_version_begin(struct fsm *fsm, struct fsm_model *model, struct proto_view_model *after,
                       const struct labels *on, const struct proto_cmd_model_put *command);
/* A change during a trial that restarts nothing is to outlive a withdrawal. */
void fsm_version_amend(struct fsm *fsm, const struct fsm_model *model, const struct proto_view_model *after);
/* Whether `after` asks for the fallback of a model on trial; `model` may be NULL. */
bool fsm_version_goes_back(const struct fsm *fsm, const struct fsm_model *model, const struct proto_view_model *after,
                           const struct proto_cmd_model_put *command);
/* Withdraws the trial, and makes `after` a change of the fallback that restarts nothing. */
void fsm_version_go_back(struct fsm *fsm, const struct fsm_model *model, struct proto_view_model *after);
void fsm_formers_sweep(struct fsm *fsm);                                    /* removes those that nothing needs */
bool fsm_former_take(struct fsm *fsm, const struct proto_view_model *from); /* from a snapshot; false: invalid */

/* fsm_rollouts.c */
/* Whether the command may begin a new version of the model. */
bool fsm_rollout_allows(const struct fsm *fsm, const struct fsm_model *model, const struct proto_cmd_model_put *command,
                        struct fsm_outcome *outcome);
bool fsm_rollout_is_asked(const struct proto_cmd_model_put *command);
/* After the command has begun a version. */
void fsm_rollout_begin(struct fsm *fsm, const struct fsm_model *model, const struct proto_cmd_model_put *command);
void fsm_rollout_abort(struct fsm *fsm, const struct fsm_model *model, const char *detail); /* if it has one */
void fsm_rollout_withdrawn(struct fsm *fsm, const char *model, uint64_t version, struct bytes reason);
bool fsm_rollout_take(struct fsm *fsm, const struct proto_rollout *from); /* from a snapshot; false: invalid */
void fsm_fill_rollouts(const struct fsm *fsm, struct arena *arena, struct proto_view *view);

/* NULL: the command is refused. */
struct fsm_node *fsm_need_node(struct fsm *fsm, struct bytes text, struct fsm_outcome *outcome);

/* How a snapshot begins. Messages follow, each prefixed by its length (u32le): one SNAPSHOT and its SNAPSHOT_PARTs. Snapshots of
 * level 0 are a VIEW without all this. */
#define FSM_SNAPSHOT_MAGIC "shoal\nS\x01"

#endif
