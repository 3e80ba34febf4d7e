/* operate/setting_fault.c: see setting_fault.h. */
#include "operate/setting_fault.h"

#include <stdio.h>

#include "base/input/value.h"
#include "base/os/zone.h"
#include "proto/foreign/abilities.h"
#include "proto/schedule.h"
#include "router/selection/defaults.h"
#include "sched/engine/pins.h"
#include "sched/labels.h"
#include "sched/release/rollout.h"

static const char *defaults_fault(struct bytes text)
{
    static char fault[ERROR_TEXT_MAX + 32];
    struct openai_error why;
    if (defaults_check(text, &why)) {
        return NULL;
    }
    (void)snprintf(fault, sizeof(fault), "can't be used. %s", why.message);
    return fault;
}

static const char *schedule_fault(struct bytes text)
{
    struct schedule schedule;
    const char *fault = schedule_read(text, &schedule);
    if (fault == NULL && !zone_offset(schedule.zone, 0, &(int32_t){0})) {
        return "must begin with a time zone that this machine has, such as Europe/Berlin; see /usr/share/zoneinfo";
    }
    return fault;
}

const char *setting_fault(const struct setting *setting, struct bytes text)
{
    uint32_t number;
    switch (setting->syntax) {
    case SETTING_LABEL:
        return labels_fault(text);
    case SETTING_LABEL_KEY:
        return labels_key_fault(text);
    case SETTING_SHARE:
        return rollout_read_share(text, &number);
    case SETTING_SHARE_OR_NONE:
        return pins_read_share(text, &number);
    case SETTING_SHARES:
        return rollout_plan(&(struct rollout){0}, false, (struct bytes){0}, text);
    case SETTING_DECIMAL:
        return rollout_read_decimal(text, &number);
    case SETTING_DATE:
        return value_instant((const char *)text.data, &(uint64_t){0}) ? NULL : "is not a date such as 2027-03-01";
    case SETTING_ABILITY:
        return setting_word_position(ABILITY_WORDS, text) >= 0
                   ? NULL
                   : "must be token-ids, resumption, kv-events, load or host-tier";
    case SETTING_SCHEDULE:
        return schedule_fault(text);
    case SETTING_REQUEST_FIELDS:
        return defaults_fault(text);
    default:
        return NULL;
    }
}
