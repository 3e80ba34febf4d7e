/* coordinator/control/control_quality.c: routing by quality. Where an alias has it switched on, each of its models is tested
 * against the others (signals.h), and one that is shown to be worse is demoted for a day. Every test starts again daily, so
 * that a long good record can't hide a decline for ever. */
#include "base/check.h"
#include "base/format.h"
#include "coordinator/control/control.h"
#include "proto/settings.h"

enum { DAY_S = 86400 };

static const struct proto_view_model *model_at(const struct fsm *fsm, size_t position)
{
    return FSM_AT(fsm->models, fsm_model, position)->spec;
}

static bool is_in_good_standing(const struct proto_view_model *model, struct bytes alias)
{
    return settings_names_have(model->aliases, model->aliases_count, alias) &&
           !settings_names_have(model->demoted, model->demoted_count, alias);
}

/* The alias is routed by quality, and has another model to take this one's traffic. */
static bool may_be_demoted(const struct fsm *fsm, const struct proto_view_model *model, struct bytes alias)
{
    bool is_compared = false, has_other = false;
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct proto_view_model *other = model_at(fsm, i);
        is_compared |= settings_names_have(other->quality_aliases, other->quality_aliases_count, alias);
        has_other |= other != model && is_in_good_standing(other, alias);
    }
    return is_compared && has_other && settings_names_have(model->aliases, model->aliases_count, alias);
}

static bool propose(const struct proto_view_model *model, struct proto_cmd_model_demote demote,
                    struct control_commands *commands)
{
    struct control_command *command = control_add_command(commands, PROTO_CMD_MODEL_DEMOTE);
    if (command != NULL) {
        demote.name = model->name;
        demote.version = model->version;
        command->any.cmd_model_demote = demote;
    }
    return command != NULL;
}

static void restore(struct control *control, const struct fsm *fsm, const struct proto_view_model *model,
                    struct control_commands *commands)
{
    bool is_over = control->time_s >= model->demoted_until_s;
    for (size_t i = 0; i < model->demoted_count; i++) {
        is_over |= !may_be_demoted(fsm, model, model->demoted[i].name);
        signals_restart(&control->signals, model->name, model->demoted[i].name, model->version, UINT64_MAX);
    }
    if (is_over) {
        (void)propose(model, (struct proto_cmd_model_demote){.reason = BYTES_LITERAL("its demotion is over")},
                      commands);
    }
}

/* True: it proposed a demotion. */
static bool judge(struct control *control, const struct fsm *fsm, const struct proto_view_model *model,
                  struct bytes alias, uint64_t now_us, struct control_commands *commands)
{
    const uint64_t day_ago_us = now_us - MIN_OF(now_us, (uint64_t)DAY_S * 1000000);
    /* On trial, most of the model's answers are still its old version's. */
    signals_restart(&control->signals, model->name, alias, model->version, model->on_trial ? UINT64_MAX : day_ago_us);
    const struct sequential_finding finding =
        sequential_judge(signals_test(&control->signals, model->name, alias, model->version));
    if (finding.result != SEQUENTIAL_WORSE || !may_be_demoted(fsm, model, alias)) {
        return false;
    }
    char counts[160];
    sequential_describe(&finding, counts, sizeof(counts));
    (void)format_into(commands->demotion, sizeof(commands->demotion), "worse than the other models of %.*s in %s",
                      (int)alias.length, (const char *)alias.data, counts);
    return propose(model,
                   (struct proto_cmd_model_demote){
                       .alias = alias, .until_s = control->time_s + DAY_S, .reason = bytes_of_text(commands->demotion)},
                   commands);
}

void control_step_quality(struct control *control, const struct fsm *fsm, uint64_t now_us,
                          struct control_commands *commands)
{
    bool has_demoted = false; /* one in a step, or all models of an alias could be at once */
    for (size_t i = 0; control->time_s != 0 && i < fsm->models.count; i++) {
        const struct proto_view_model *model = model_at(fsm, i);
        if (model->demoted_count > 0) {
            restore(control, fsm, model, commands);
        }
        for (size_t j = 0; control->signals.comparisons.count > 0 && j < model->aliases_count && !has_demoted; j++) {
            has_demoted = judge(control, fsm, model, model->aliases[j].name, now_us, commands);
        }
    }
}

void control_tell_demotions(const struct fsm *fsm, struct arena *arena, struct proto_status *status)
{
    status->demotions = arena_alloc_array(arena, fsm->models.count + 1, sizeof(*status->demotions));
    for (size_t i = 0; status->demotions != NULL && i < fsm->models.count; i++) {
        const struct proto_view_model *model = model_at(fsm, i);
        if (model->demoted_count > 0) {
            status->demotions[status->demotions_count++] =
                (struct proto_demotion){model->name, model->demoted_until_s, model->demoted_reason};
        }
    }
}
