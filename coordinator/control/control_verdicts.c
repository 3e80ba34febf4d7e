/* coordinator/control/control_verdicts.c: see control_verdicts.h. */
#include "coordinator/control/control_verdicts.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/mem.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/state/fsm_table.h"
#include "proto/audit.h"

enum {
    REPORTED_US = 5000000,
    LINKS_US = 1000000,
    VERDICT_S = 600,
    CUT_OFF_MAX = 3 /* of a model's replicas */
};

/* One cause, as routers report it of one replica. */
struct symptom {
    uint64_t since_us, until_us; /* it has evidence */
    uint64_t proven_until_us;    /* which proves it */
    uint64_t upheld_until_us;    /* a router avoids the replica, if only because of the verdict */
    char evidence[FSM_EVIDENCE_MAX + 1];
};

struct findings {
    char name[FSM_NAME_MAX + 1];
    uint64_t epoch, until_us;
    struct symptom symptoms[SICKNESS_COUNT];
};

static void note(struct control *control, const struct proto_finding *finding, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    struct findings *all =
        fsm_table_put(&control->findings, bytes_to_text(name, sizeof(name), finding->replica), sizeof(*all));
    if (finding->epoch < all->epoch || finding->sickness >= SICKNESS_COUNT) {
        return;
    }
    if (finding->epoch > all->epoch) {
        memset(all->symptoms, 0, sizeof(all->symptoms));
    }
    struct symptom *symptom = &all->symptoms[finding->sickness];
    all->epoch = finding->epoch;
    all->until_us = now_us + REPORTED_US;
    symptom->upheld_until_us = finding->is_proven ? all->until_us : symptom->upheld_until_us;
    if (finding->evidence.length > 0 && (finding->is_proven || now_us >= symptom->proven_until_us)) {
        symptom->since_us = now_us < symptom->until_us ? symptom->since_us : now_us;
        symptom->until_us = all->until_us;
        symptom->proven_until_us = finding->is_proven ? all->until_us : 0;
        FSM_SET(symptom->evidence, finding->evidence);
    }
}

void control_take_findings(struct control *control, const struct proto_router_report *report, uint64_t now_us)
{
    for (size_t i = 0; control->leading && i < report->findings_count; i++) {
        note(control, &report->findings[i], now_us);
    }
}

/* [SICKNESS_COUNT] */
static const struct symptom *symptoms_of(const struct control *control, const struct fsm_replica *replica)
{
    static const struct findings none;
    const struct findings *all = fsm_table_find(&control->findings, replica->name);
    return (all != NULL && all->epoch == replica->epoch ? all : &none)->symptoms;
}

/* ---- one router's links ------------------------------------------------------------------------------------------ */

/* A replica that would serve those requests, if their router reaches none and none is starting. Otherwise NULL. */
static const struct fsm_replica *find_cut_off(const struct fsm *fsm, const struct control_router *router,
                                              const struct proto_request_count *requests)
{
    char name[FSM_NAME_MAX + 1];
    const struct fsm_tenant *tenant = fsm_tenant(fsm, bytes_to_text(name, sizeof(name), requests->tenant));
    const struct fsm_table replicas =
        fsm_replicas_of(fsm, fsm_host(fsm, bytes_to_text(name, sizeof(name), requests->model)));
    const struct fsm_replica *found = NULL;
    for (size_t i = 0; tenant != NULL && i < replicas.count; i++) {
        const struct fsm_replica *replica = replicas.items[i];
        const struct fsm_node *node = fsm_node(fsm, fsm_replica_node(replica));
        const bool runs = replica->state == PROTO_REPLICA_READY || replica->state == PROTO_REPLICA_PLACED;
        const struct fsm_model *version = fsm_replica_model(fsm, replica);
        const bool is_for_clients = runs && replica->retired_index == 0 && version != NULL && !version->spec->on_trial;
        if (is_for_clients && !control_is_ejected(replica) && node != NULL &&
            labels_allow(&node->labels, fsm_tenant_within(tenant))) {
            if (!control_misses(router, replica)) {
                return NULL;
            }
            found = replica->verdict.sickness == SICKNESS_NONE ? replica : found;
        }
    }
    return found;
}

/* Regions may be cut off from each other on purpose, so only links that clients have lately needed count. */
static void note_cut_off(struct control *control, const struct fsm *fsm, const struct control_router *router)
{
    size_t count;
    struct proto_request_count *rows = tally_tell(&router->tally, control->stepped_us, &count);
    for (size_t i = 0; i < count; i++) {
        const struct fsm_replica *replica =
            rows[i].status < 400 || rows[i].status >= 499 ? find_cut_off(fsm, router, &rows[i]) : NULL;
        char evidence[FSM_EVIDENCE_MAX + 1];
        if (replica != NULL && control_sight_of(control, replica) == SIGHT_REACHED) {
            (void)format_into(evidence, sizeof(evidence), "router %s can't reach it, and has clients for it",
                              router->name);
            note(control,
                 &(struct proto_finding){bytes_of_text(replica->name), replica->epoch, SICKNESS_CUT_OFF, true,
                                         bytes_of_text(evidence)},
                 control->stepped_us);
        }
    }
    mem_free(rows);
}

/* Whether a router misses that replica, and reaches the other one (NULL: any). */
static bool is_missed(const struct control *control, const struct fsm_replica *replica,
                      const struct fsm_replica *reached)
{
    bool is = false;
    for (size_t i = 0; i < control->routers.count && !is; i++) {
        const struct control_router *router = control->routers.items[i];
        is = control_hears(control, router) &&
             (control_misses(router, replica) || router->view_index < replica->epoch) &&
             (reached == NULL || !control_misses(router, reached));
    }
    return is;
}

bool control_is_relied_on(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica)
{
    const struct fsm_table siblings = fsm_replicas_of(fsm, replica->model);
    bool is = replica->verdict.sickness == SICKNESS_DISPUTED; /* it may be the sound one */
    for (size_t i = 0; replica->verdict.sickness == SICKNESS_CUT_OFF && i < siblings.count && !is; i++) {
        is = is_missed(control, siblings.items[i], replica);
    }
    return is;
}

/* ---- verdicts ---------------------------------------------------------------------------------------------------- */

/* Different requests have each killed engines on its node, and only there. Nothing else of their keys has succeeded. */
static bool frames_requests(const struct control *control, const struct fsm_replica *replica)
{
    const uint64_t place = hash_xx64(fsm_replica_node(replica), strlen(fsm_replica_node(replica)), 0) | 1;
    size_t count = 0;
    for (size_t i = 0; i < control->quarantine.count; i++) {
        const struct quarantine_entry *entry = &control->quarantine.items[i];
        count += entry->deaths == QUARANTINE_DEATHS && entry->place == place &&
                 entry->key_standing == QUARANTINE_KEY_UNSERVED && control->stepped_us < entry->until_us;
    }
    return count > 1;
}

/* Whether one more of its model's replicas may get that verdict. Those of this step count, too. */
static bool is_within_cap(const struct fsm *fsm, const struct fsm_replica *replica, enum sickness sickness,
                          const struct control_commands *commands)
{
    const struct fsm_table siblings = fsm_replicas_of(fsm, replica->model);
    size_t ready = 0, sick = 0;
    for (size_t i = 0; i < siblings.count; i++) {
        ready += FSM_AT(siblings, fsm_replica, i)->state == PROTO_REPLICA_READY;
        sick += FSM_AT(siblings, fsm_replica, i)->verdict.sickness == sickness;
    }
    for (size_t i = 0; i < commands->count; i++) {
        sick += commands->list[i].opcode == PROTO_CMD_REPLICA_VERDICT;
    }
    switch (sickness) {
    case SICKNESS_SLOW:
        return sick < ready / SICKNESS_SLOW_ONE_IN;
    case SICKNESS_CUT_OFF:
        return sick < CUT_OFF_MAX;
    case SICKNESS_DISPUTED: /* a dispute costs one more replica, even if that agrees with nobody */
        return sick == 0;
    default:
        return true;
    }
}

/* A dispute ends in the step that convicts a replica. Its reports would last for seconds, and bring a second substitute. */
static void forget_decided_dispute(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica)
{
    struct findings *all = fsm_table_find(&control->findings, replica->name);
    if (all == NULL || all->symptoms[SICKNESS_DISPUTED].until_us == 0) {
        return;
    }
    const struct fsm_table siblings = fsm_replicas_of(fsm, replica->model);
    for (size_t i = 0; i < siblings.count; i++) {
        if (control->stepped_us < symptoms_of(control, siblings.items[i])[SICKNESS_WRONG].proven_until_us) {
            all->symptoms[SICKNESS_DISPUTED] = (struct symptom){0};
        }
    }
}

static bool has_lasted(const struct symptom *symptom, uint64_t now_us)
{
    return now_us < symptom->until_us && symptom->until_us >= symptom->since_us + REPORTED_US + CONTROL_UNREACHABLE_US;
}

/* The verdict ends only after REPORTED_US without a miss. Its first evidence has expired by then, so a new verdict needs new evidence. */
static void uphold_cut_off(struct control *control, const struct fsm_replica *replica)
{
    if (replica->verdict.sickness == SICKNESS_CUT_OFF && is_missed(control, replica, NULL)) {
        const struct proto_finding finding = {.replica = bytes_of_text(replica->name),
                                              .epoch = replica->epoch,
                                              .sickness = SICKNESS_CUT_OFF,
                                              .is_proven = true};
        note(control, &finding, control->stepped_us);
    }
}

/* The evidence for that cause; NULL: there is none. A verdict needs less to stand than to be given. */
static const char *evidence_for(const struct control *control, const struct fsm_replica *replica,
                                enum sickness sickness, const struct symptom *symptoms)
{
    const struct symptom *own = &symptoms[sickness];
    const uint64_t now_us = control->stepped_us;
    const bool stands = replica->verdict.sickness == sickness;
    switch (sickness) {
    case SICKNESS_CRASHES:
        return control_keeps_crashing(control, replica) ? "its engine has crashed three times in ten minutes" : NULL;
    case SICKNESS_BAD_HOST:
        return control_keeps_crashing(control, replica) && (stands || frames_requests(control, replica))
                   ? "its engine crashes whatever the request"
                   : NULL;
    case SICKNESS_UNREACHABLE:
        return control_sight_of(control, replica) >= (stands ? SIGHT_MISSED : SIGHT_UNREACHABLE)
                   ? "no router reaches it"
                   : NULL;
    case SICKNESS_CUT_OFF:
        return (stands ? now_us < own->upheld_until_us : has_lasted(own, now_us) && is_missed(control, replica, NULL))
                   ? own->evidence
                   : NULL;
    case SICKNESS_WORSE:
        return stands ? "" : NULL;
    default:
        return now_us < (stands ? own->upheld_until_us : own->proven_until_us) ? own->evidence : NULL;
    }
}

void control_propose_verdict(const struct control *control, const struct fsm_replica *replica, enum sickness sickness,
                             const char *evidence, struct control_commands *commands)
{
    struct control_command *command = control_add_command(commands, PROTO_CMD_REPLICA_VERDICT);
    if (command != NULL) {
        FSM_SET(command->reason, audit_cut(bytes_of_text(evidence), FSM_EVIDENCE_MAX));
        command->any.cmd_replica_verdict =
            (struct proto_cmd_replica_verdict){.replica = bytes_of_text(replica->name),
                                               .epoch = replica->epoch,
                                               .sickness = sickness,
                                               .until_s = sickness != SICKNESS_NONE ? control->time_s + VERDICT_S : 0,
                                               .evidence = bytes_of_text(command->reason)};
    }
}

static void judge(struct control *control, const struct fsm *fsm, const struct fsm_replica *replica, bool is_informed,
                  struct control_commands *commands)
{
    const struct fsm_verdict *logged = &replica->verdict;
    const struct symptom *symptoms = symptoms_of(control, replica);
    const bool has_expired = logged->until_s != 0 && control->time_s >= logged->until_s;
    enum sickness worst = is_informed || has_expired ? SICKNESS_NONE : logged->sickness;
    const char *evidence = "";
    for (enum sickness cause = SICKNESS_NONE + 1; cause < SICKNESS_COUNT; cause++) {
        const struct sickness_rule *rule = &sickness_rules[cause];
        const bool is_overruled =
            logged->is_pardoned && (rule->is_found_by_routers || rule->use != SICKNESS_USE_ALWAYS);
        const bool counts = rule->severity > sickness_rules[worst].severity && !is_overruled;
        const char *found = counts ? evidence_for(control, replica, cause, symptoms) : NULL;
        if (found != NULL && (cause == logged->sickness || is_within_cap(fsm, replica, cause, commands))) {
            worst = cause;
            evidence = found;
        }
    }
    const bool is_due = is_informed && worst != SICKNESS_NONE && control->time_s + VERDICT_S / 2 >= logged->until_s;
    if (worst != logged->sickness || has_expired || is_due) {
        control_propose_verdict(control, replica, worst, worst == logged->sickness ? logged->evidence : evidence,
                                commands);
    }
    const bool blames_host =
        (sickness_rules[worst].is_found_by_routers && worst != SICKNESS_DISPUTED) || worst == SICKNESS_CUT_OFF;
    if (blames_host && replica->url[0] == '\0') {
        control_blame_host(control, fsm_replica_node(replica), PLACE_SICK);
    } else if (worst == SICKNESS_NONE && logged->sickness != SICKNESS_NONE) {
        control_clear_host(control, fsm_replica_node(replica), PLACE_SICK);
    }
}

void control_step_verdicts(struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    bool is_informed = false;
    for (size_t i = 0; i < control->routers.count; i++) {
        is_informed |= control->stepped_us < FSM_AT(control->routers, control_router, i)->heard_us + REPORTED_US / 2;
    }
    is_informed &= control->stepped_us >= control->leading_since_us + REPORTED_US;
    for (size_t i = control->findings.count; i-- > 0;) {
        if (control->stepped_us >= FSM_AT(control->findings, findings, i)->until_us) {
            fsm_table_remove(&control->findings, control->findings.items[i]);
        }
    }
    for (size_t i = 0; i < control->routers.count; i++) {
        struct control_router *router = control->routers.items[i];
        if (router->unreached_count > 0 && router->heard_us >= router->judged_us + LINKS_US) {
            router->judged_us = router->heard_us;
            note_cut_off(control, fsm, router);
        }
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        if (!FSM_AT(fsm->replicas, fsm_replica, i)->leaving) {
            forget_decided_dispute(control, fsm, fsm->replicas.items[i]);
            uphold_cut_off(control, fsm->replicas.items[i]);
            judge(control, fsm, fsm->replicas.items[i], is_informed, commands);
        }
    }
}

/* ---- for others -------------------------------------------------------------------------------------------------- */

struct fsm_verdict control_suspicion_of(const struct control *control, const struct fsm_replica *replica)
{
    const struct symptom *symptoms = symptoms_of(control, replica);
    struct fsm_verdict found = replica->verdict;
    for (enum sickness cause = 0; replica->verdict.sickness == SICKNESS_NONE && cause < SICKNESS_COUNT; cause++) {
        if (sickness_rules[cause].is_found_by_routers && control->stepped_us < symptoms[cause].until_us) {
            found.sickness = cause;
            memcpy(found.evidence, symptoms[cause].evidence, sizeof(found.evidence));
        }
    }
    return found;
}

void control_describe_verdict(const struct fsm_replica *replica, const struct fsm_verdict *verdict,
                              char out[PLACE_REASON_MAX + 1])
{
    struct buf gpus;
    buf_init(&gpus, PLACE_REASON_MAX);
    if (replica->stages[0].devices != 0) {
        buf_append_text(&gpus, ", ");
        control_name_devices(replica->stages[0].devices, &gpus);
    }
    (void)format_into(out, PLACE_REASON_MAX + 1, "%s on %s%s%s: %s", sickness_rules[verdict->sickness].name,
                      replica->url[0] != '\0' ? replica->url : fsm_replica_node(replica), buf_text(&gpus),
                      replica->stages_count > 1 ? " or a later stage" : "", verdict->evidence);
    buf_free(&gpus);
}

enum sickness_grade control_grade_of(const struct fsm_replica *replica)
{
    const struct sickness_rule *rule = &sickness_rules[replica->verdict.sickness];
    const bool is_attached = replica->url[0] != '\0'; /* a substitute would get the same server */
    return rule->is_found_by_routers && is_attached ? SICKNESS_SOUND : rule->grade;
}
