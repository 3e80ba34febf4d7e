/* coordinator/control/control_power.c: see control_power.h. */
#include "coordinator/control/control_power.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_table.h"

_Static_assert((int)POWER_ASLEEP == PROTO_SLEEP_ASLEEP && (int)POWER_WAKING == PROTO_SLEEP_WAKING &&
                   (int)POWER_STUCK == PROTO_SLEEP_STUCK,
               "the same states");

/* Whether a member of that name, at scheme://host:port, seems to run on the node's machine. On loopback all do, and no machine
 * is meant. */
static bool is_on(const struct fsm_node *node, const char *name, const char *address)
{
    const char *host = strstr(address, "//");
    const size_t length = strlen(node->host);
    host = host == NULL ? "" : host + 2 + (host[2] == '[');
    const bool is_loopback = strncmp(node->host, "127.", 4) == 0 || strcmp(node->host, "::1") == 0;
    return strcmp(node->name, name) == 0 || (!is_loopback && length > 0 && strncmp(host, node->host, length) == 0 &&
                                             (host[length] == ':' || host[length] == ']'));
}

/* What else would go down with the node; NULL: nothing. */
static const char *hosts(const struct control *control, const struct fsm *fsm, const struct fsm_node *node)
{
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        if (is_on(node, fsm->coordinators[i].name, fsm->coordinators[i].endpoint)) {
            return "coordinator";
        }
    }
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        if (is_on(node, router->name, router->address)) {
            return "router";
        }
    }
    return NULL;
}

/* `is_calm`: no node is waking. One that is may have been chosen together with this one, for a chain of stages. */
static struct power_facts facts_of(const struct control *control, const struct fsm_node *node, bool is_calm,
                                   uint64_t now_us)
{
    const struct control_node *heard = control_node(control, node->name);
    const uint64_t heard_us = MAX_OF(heard != NULL ? heard->heard_us : 0, control->leading_since_us);
    const bool is_heard = heard != NULL && heard->health == HEALTH_UP;
    return (struct power_facts){.state = (enum power_state)node->sleep,
                                .is_auto = node->power == PROTO_POWER_AUTO,
                                .is_spare = control->has_power_program && is_calm && is_heard &&
                                            heard->engines_count == 0 && node->state == PROTO_NODE_UP &&
                                            node->wish == PROTO_WISH_OPEN && !node->unfit,
                                .is_heard = is_heard,
                                .is_silent = now_us - MIN_OF(heard_us, now_us) >= control->health.down_after_us,
                                .has_new_agent = heard != NULL && heard->incarnation != node->incarnation};
}

static bool is_managed(const struct fsm_node *node)
{
    return node != NULL && (node->power == PROTO_POWER_AUTO || node->sleep != PROTO_SLEEP_NONE);
}

void control_step_power(struct control *control, const struct fsm *fsm, uint64_t now_us,
                        struct control_commands *commands)
{
    bool is_calm = !control->frozen;
    for (size_t i = control->powers.count; i-- > 0;) {
        const struct control_power *power = FSM_AT(control->powers, control_power, i);
        const struct fsm_node *node = fsm_node(fsm, power->name);
        if (!is_managed(node)) {
            fsm_table_remove(&control->powers, power->name);
        } else if (node->sleep == PROTO_SLEEP_WAKING &&
                   !power_is_passed_over(&control->power, &power->clocks, now_us)) {
            is_calm = false;
        }
    }
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        if (!is_managed(node)) {
            continue;
        }
        struct control_power *power = fsm_table_put(&control->powers, node->name, sizeof(*power));
        struct power_facts facts = facts_of(control, node, is_calm, now_us);
        power->verdict = power_step(&control->power, &power->clocks, &facts, now_us);
        if (facts.state == POWER_AWAKE && power->verdict.state == POWER_ASLEEP) { /* too slow to ask at every step */
            facts.is_spare = fsm_node_is_empty(fsm, node->name) && hosts(control, fsm, node) == NULL;
            power->verdict = power_step(&control->power, &power->clocks, &facts, now_us);
        }
        power->has_replicas = facts.state != POWER_AWAKE && !fsm_node_is_empty(fsm, node->name);
        if (power->has_replicas && power->verdict.state == facts.state && node->wish == PROTO_WISH_OPEN &&
            !power_is_passed_over(&control->power, &power->clocks, now_us)) { /* they have found no other node */
            power->verdict.state = POWER_WAKING;
        }
        const bool has_left = control->has_power_program && facts.is_silent && fsm_node_has_left(fsm, node);
        power->verdict = has_left ? (struct power_verdict){.state = POWER_ASLEEP} : power->verdict;
        struct control_command *command = NULL;
        if ((has_left || power->verdict.state != facts.state) && power->verdict.state != POWER_AWAKE &&
            (command = control_add_command(commands, PROTO_CMD_NODE_SLEEP)) != NULL) {
            command->any.cmd_node_sleep =
                (struct proto_cmd_node_sleep){.name = bytes_of_text(node->name),
                                              .sleep = power->verdict.state,
                                              .boot_ms = MIN_OF(power->clocks.booted_us / 1000, (uint64_t)UINT32_MAX)};
        }
    }
}

void control_power_ended(struct control *control, const char *node, enum power_switch run, const char *failure,
                         uint64_t now_us)
{
    struct control_power *power = fsm_table_find(&control->powers, node);
    if (power != NULL) {
        power_ended(&power->clocks, run, failure == NULL, now_us);
        snprintf(power->failure, sizeof(power->failure), "%s", failure != NULL ? failure : "");
    }
}

void control_power_queued(struct control *control, const char *node, uint64_t now_us)
{
    struct control_power *power = fsm_table_find(&control->powers, node);
    if (power != NULL) {
        power_queued(&power->clocks, now_us);
    }
}

bool control_is_queued(const struct control *control, const struct fsm_node *node)
{
    const struct control_power *power = fsm_table_find(&control->powers, node->name);
    return power != NULL && power->clocks.is_queued;
}

bool control_is_awake(const struct control *control, const struct fsm_node *node)
{
    const struct control_power *power = fsm_table_find(&control->powers, node->name);
    return node->sleep == PROTO_SLEEP_NONE || (power != NULL && power->verdict.state == POWER_AWAKE);
}

bool control_may_wake(const struct control *control, const struct fsm_node *node)
{
    const struct control_power *power =
        node->sleep != PROTO_SLEEP_NONE ? fsm_table_find(&control->powers, node->name) : NULL;
    return power != NULL && control->has_power_program && !power->has_replicas &&
           !power_is_passed_over(&control->power, &power->clocks, control->stepped_us);
}

void control_power_ask(const struct control *control, const struct fsm_node *node, struct place_node *to)
{
    to->has_auto_power = node->power == PROTO_POWER_AUTO;
    to->price_hour = node->price_hour;
    if (control_may_wake(control, node)) {
        const struct control_power *power = fsm_table_find(&control->powers, node->name);
        to->down = false;
        to->is_unheard = control_node(control, node->name) == NULL;
        to->sleep = node->sleep == PROTO_SLEEP_WAKING  ? PLACE_WAKING
                    : node->sleep == PROTO_SLEEP_STUCK ? PLACE_STUCK
                                                       : PLACE_ASLEEP;
        to->boot_us = power_left_us(&power->clocks, node->boot_ms * 1000, control->stepped_us);
    }
}

const char *control_sleep_name(const struct fsm_node *node)
{
    static const char *const names[] = {NULL, "asleep", "waking", "stuck"};
    return names[node->sleep];
}

bool control_power_warns(const struct control *control, const struct fsm *fsm, const struct fsm_node *node,
                         char reason[CONTROL_POWER_REASON_BYTES])
{
    const struct control_power *power = fsm_table_find(&control->powers, node->name);
    const char *other = power != NULL ? hosts(control, fsm, node) : NULL;
    const size_t size = CONTROL_POWER_REASON_BYTES;
    reason[0] = '\0';
    if (power == NULL) {
        return false;
    }
    if (!control->has_power_program) {
        snprintf(reason, size, "its power is not switched: the leading coordinator has no --power-program");
    } else if (node->sleep == PROTO_SLEEP_STUCK) {
        snprintf(reason, size, "did not wake, and is passed over: %s",
                 power->failure[0] != '\0' ? power->failure : "its agent has not reported; look at the machine");
    } else if (power->clocks.stayed_on) {
        snprintf(reason, size, "did not power off: %s",
                 power->failure[0] != '\0' ? power->failure : "its agent kept reporting");
    } else if (other != NULL) {
        snprintf(reason, size, "stays on: its machine also runs a %s", other);
    }
    return reason[0] != '\0';
}
