/* coordinator/control/upkeep.c: see upkeep.h. */
#include "coordinator/control/upkeep.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_table.h"
#include "proto/clocks.h"
#include "proto/levels.h"
#include "proto/settings.h"

enum {
    SETTLED_AFTER_US = 1000000,   /* by then a new leader has heard all members that are in contact */
    PATIENCE_US = 3000000,        /* a member that is silent for this long may stay silent */
    NODES_PATIENCE_US = 15000000, /* agents that were started with the coordinators have spoken by then */
    IN_CONTACT_US = 3000000,
    COMMAND_ARENA_BYTES = 64 << 20,
    HOUR_S = 3600,
    DAY_S = 86400,
    HOUR_LATE_S = 10,
    INCARNATION_DRAWN_BITS = 20,
    INCARNATION_BITS = 52 /* no number of restores leads further, and JSON keeps it whole */
};

static void set(struct upkeep_obstacle *obstacle, const char *role, const char *name, const char *what, bool may_pass)
{
    if (obstacle->text[0] == '\0') { /* the first one is enough to tell */
        snprintf(obstacle->text, sizeof(obstacle->text), "%s %s %s", role, name, what);
        obstacle->may_pass = may_pass;
    }
}

static const char too_old[] = "is too old: restart it with this version of shoal";

static const char silent[] =
    "is silent, and may be too old: restart it with this version of shoal, or use `shoal member remove`";

static void look_at_coordinators(const struct peers *peers, uint64_t now_us, bool is_new, uint64_t level,
                                 struct upkeep_obstacle *obstacle)
{
    for (size_t i = 0; i < peers->count; i++) {
        const struct peers_one *one = &peers->list[i];
        if (one->heard_us == 0 || now_us - one->heard_us > PEERS_SILENT_AFTER_US) {
            set(obstacle, "coordinator", one->name, "is silent, or too old: restart it with this version of shoal",
                is_new);
        } else if (one->level < level) {
            set(obstacle, "coordinator", one->name, too_old, false);
        }
    }
}

/* One that was last heard as too old counts while it is silent, too: it may come back as it was. */
static void look_at_others(const struct control *control, uint64_t now_us, uint64_t level,
                           struct upkeep_obstacle *obstacle)
{
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (router->level < level) {
            set(obstacle, "router", router->name, now_us - router->heard_us < IN_CONTACT_US ? too_old : silent, false);
        }
    }
    for (size_t i = 0; i < control->nodes.count; i++) {
        const struct control_node *node = FSM_AT(control->nodes, control_node, i);
        if (node->level < level) {
            set(obstacle, "node", node->name, now_us - node->heard_us < IN_CONTACT_US ? too_old : silent, false);
        }
    }
}

static bool is_member(const struct roster *roster, const char *node)
{
    for (size_t i = 0; i < roster->count; i++) {
        if (roster->list[i].role == PROTO_MEMBER_NODE && strcmp(roster->list[i].name, node) == 0) {
            return true;
        }
    }
    return false;
}

/* What a former leader has heard is lost, so a node of the state counts as too old until it says otherwise. Only while it is
 * a member. */
static void look_for_unheard(const struct fsm *fsm, const struct control *control, const struct roster *roster,
                             bool is_new, struct upkeep_obstacle *obstacle)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const char *name = FSM_AT(fsm->nodes, fsm_node, i)->name;
        if (control_node(control, name) == NULL && is_member(roster, name)) {
            set(obstacle, "node", name, is_new ? "has not reported yet" : silent, is_new);
        }
    }
}

/* A majority must go on after it, since older coordinators exit. The others get a moment to report, so that a new cluster begins
 * at the highest level. */
static bool may_reach_floor(const struct peers *peers, bool is_new)
{
    size_t voters = 0, able = 0;
    for (size_t i = 0; i < peers->count; i++) {
        voters += !peers->list[i].is_guest;
        able += !peers->list[i].is_guest && peers->list[i].level >= PROTO_LEVEL_FLOOR;
    }
    return able == voters || (able > voters / 2 && !is_new);
}

unsigned upkeep_level(const struct fsm *fsm, const struct control *control, const struct peers *peers,
                      const struct roster *roster, uint64_t now_us, struct upkeep_obstacle *obstacle)
{
    const uint64_t leading_us = now_us - control->leading_since_us;
    unsigned level = MAX_OF(fsm->level, (unsigned)PROTO_LEVEL_FLOOR);
    *obstacle = (struct upkeep_obstacle){0};
    if (fsm->level < PROTO_LEVEL_FLOOR && !may_reach_floor(peers, leading_us < PATIENCE_US)) {
        return fsm->level;
    }
    for (; level < PROTO_LEVEL; level++) {
        look_at_coordinators(peers, now_us, leading_us < PATIENCE_US, level + 1, obstacle);
        look_at_others(control, now_us, level + 1, obstacle);
        look_for_unheard(fsm, control, roster, leading_us < NODES_PATIENCE_US, obstacle);
        if (leading_us < SETTLED_AFTER_US && (fsm->models.count > 0 || fsm->keys.count > 0)) {
            set(obstacle, "the", "leader", "was just elected and has not heard from every member yet", true);
        }
        if (obstacle->text[0] != '\0') {
            break;
        }
    }
    return level;
}

static enum status check_model_put(const struct fsm *fsm, const struct proto_message *command, uint64_t known,
                                   struct error *error)
{
    char name[FSM_NAME_MAX + 1] = "";
    if (command->opcode == PROTO_CMD_MODEL_PUT) {
        fsm_text_set(name, sizeof(name), command->any.cmd_model_put.model.name);
    }
    const struct fsm_model *model = fsm_model(fsm, name);
    struct proto_message whole = {.opcode = PROTO_CMD_MODEL_PUT};
    if (model != NULL) {
        whole.any.cmd_model_put.model = *model->spec;
        settings_copy_state(&whole.any.cmd_model_put.model, NULL); /* which no command can drop */
    }
    const unsigned level = proto_level_of(&whole);
    return level <= known
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "model %s has settings that this shoal would drop; change it with shoal %s or newer", name,
                           proto_level_version(level));
}

enum status upkeep_check_operator(const struct fsm *fsm, struct bytes command, uint64_t known, struct error *error)
{
    struct arena arena;
    struct proto_message message, change;
    if (proto_check_floor("this command", known, "install " PROTO_LEVEL_VERSION " here", error) != STATUS_OK) {
        return error->status;
    }
    if (known >= fsm->level) {
        return STATUS_OK;
    }
    arena_init(&arena, COMMAND_ARENA_BYTES);
    enum status status = proto_decode(command, &arena, &message, error);
    if (status == STATUS_OK) {
        status = check_model_put(fsm, &message, known, error);
    }
    const struct proto_cmd_apply *apply = &message.any.cmd_apply;
    for (size_t i = 0; status == STATUS_OK && message.opcode == PROTO_CMD_APPLY && i < apply->changes_count; i++) {
        status = proto_decode(apply->changes[i].command, &arena, &change, error);
        if (status == STATUS_OK) {
            status = check_model_put(fsm, &change, known, error);
        }
    }
    arena_free(&arena);
    return status;
}

uint64_t upkeep_expiry_from_s(struct upkeep_clock *clock, uint64_t time_s, uint64_t now_us)
{
    clock->leap_us = time_s > clock->time_s + CLOCKS_TOLERANCE_S ? now_us : clock->leap_us;
    clock->time_s = time_s;
    return (now_us - clock->leap_us) / 1000000 >= DAY_S ? 0 : time_s - MIN_OF(time_s, (uint64_t)CLOCKS_TOLERANCE_S);
}

size_t upkeep_expired_keys(const struct fsm *fsm, uint64_t from_s, uint64_t time_s, const struct fsm_key **out,
                           size_t count_max)
{
    size_t count = 0;
    for (const struct fsm_key_page *page = fsm->keys.pages; page < fsm->keys.pages + KEY_PAGES; page++) {
        for (size_t i = 0; i < page->count && count < count_max; i++) {
            /* An operator must still find a personal key whose expiry keeps its owner out. */
            const bool stays = page->keys[i]->state == PROTO_KEY_ENDED ||
                               (page->keys[i]->has_fixed_expiry && !page->keys[i]->replaced);
            if (!stays && page->keys[i]->expires_s > from_s && page->keys[i]->expires_s <= time_s) {
                out[count++] = page->keys[i];
            }
        }
    }
    return count;
}

uint64_t upkeep_hour(const struct fsm *fsm, uint64_t time_s)
{
    const uint64_t hour = (time_s - MIN_OF(time_s % DAY_S, (uint64_t)HOUR_LATE_S)) / HOUR_S; /* budgets renew on time */
    return hour > fsm->hour && hour <= UINT32_MAX ? hour : 0;
}

uint64_t upkeep_next_incarnation(uint64_t before, uint32_t drawn)
{
    return ((before >> INCARNATION_DRAWN_BITS) + 1) << INCARNATION_DRAWN_BITS | drawn >> (32 - INCARNATION_DRAWN_BITS);
}

bool upkeep_is_outranked(const struct fsm *fsm, uint64_t heard)
{
    const bool was_restored = fsm->incarnation >> INCARNATION_DRAWN_BITS != 0;
    return was_restored && heard > fsm->incarnation && heard >> INCARNATION_BITS == 0;
}
