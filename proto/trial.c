/* proto/trial.c: see trial.h. */
#include "proto/trial.h"

#define AT(field) offsetof(struct proto_view_model, field)

bool trial_runs_alike(const struct proto_view_model *a, const struct proto_view_model *b)
{
    bool is_alike = !settings_change_weights(a, b);
    for (size_t i = 0; i < settings_count && is_alike; i++) {
        is_alike = (settings[i].effect & SETTING_RESTARTS_ENGINES) == 0 || setting_equal(&settings[i], a, b);
    }
    return is_alike;
}

/* Some settings restart nothing, but describe the new weights or what they need, and would break the old ones. */
static bool is_of_version(const struct setting *setting)
{
    return (setting->effect & (SETTING_RESTARTS_ENGINES | SETTING_FETCH)) != 0 || setting->offset == AT(tool_format) ||
           setting->offset == AT(reasoning_format) || setting->offset == AT(memory_mib) || setting->offset == AT(on) ||
           setting->offset == AT(embedding_pipeline);
}

static bool counts_replicas(const struct setting *setting)
{
    return (setting->effect & (SETTING_SCALE | SETTING_ROLES)) != 0 || setting->offset == AT(keeps_room);
}

void trial_keep_settings(struct proto_view_model *fallback, const struct proto_view_model *tried)
{
    const bool has_other_replicas = (settings_effects(fallback, tried) & SETTING_RELAYOUT) != 0 ||
                                    settings_are_attached(fallback) || settings_are_attached(tried);
    for (size_t i = 0; i < settings_count; i++) {
        if (!is_of_version(&settings[i]) && !(has_other_replicas && counts_replicas(&settings[i]))) {
            setting_copy(&settings[i], fallback, tried);
        }
    }
}
