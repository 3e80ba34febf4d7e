/* worker/proxy/proxy_abilities.c: see proxy_abilities.h. */
#include "worker/proxy/proxy_abilities.h"

#include <string.h>

/* `status` lists a problem among what needs attention, and a note only beside its replica. */
struct list_of_findings {
    struct proxy_abilities found;
    struct device_warning problems, notes;
};

static struct device_warning *lack(struct list_of_findings *list, enum proto_ability ability, bool is_problem)
{
    list->found.lacks |= ability;
    return is_problem ? &list->problems : &list->notes;
}

/* A server that was not started for token IDs is used as another kind, which can do less. */
static void judge_token_ids(const struct target *target, struct list_of_findings *list)
{
    if (target->has_fallen_back) {
        device_warn(lack(list, PROTO_ABILITY_TOKEN_IDS, true), "%s", target->advice);
    } else if (target->task == PASSED_NONE && target->kind->fallback != NULL) {
        list->found.has |= PROTO_ABILITY_TOKEN_IDS;
    }
}

static void judge_resumption(const struct chat_probes *probes, struct list_of_findings *list)
{
    const bool is_refused = strstr(probes->why_no_resume, RESUME_IDS_IGNORED) != NULL;
    if (probes->resumes != 0) {
        list->found.has |= PROTO_ABILITY_RESUMPTION;
    } else if (probes->why_no_resume[0] != '\0') {
        device_warn(lack(list, PROTO_ABILITY_RESUMPTION, is_refused), "its chats can't fail over or pause%s: %s",
                    is_refused ? "; start vLLM 0.36 or later with --enable-prompt-token-ids" : "",
                    probes->why_no_resume);
    }
}

static void judge_kv_events(const struct proxy *proxy, struct list_of_findings *list)
{
    const uint32_t block_tokens = proxy->target->facts.block_tokens;
    const bool are_asked_for = !proxy->config.is_attached && !proxy->config.lacks_events;
    if (proxy_has_kv_events(proxy)) {
        list->found.has |= PROTO_ABILITY_KV_EVENTS;
    } else if (proxy->events_fault.status != STATUS_OK) {
        device_warn(lack(list, PROTO_ABILITY_KV_EVENTS, true),
                    "shoal guesses what it has cached, since its KV events can't be read: %s",
                    proxy->events_fault.text);
    } else if (are_asked_for && block_tokens % KV_BLOCK_TOKENS != 0) {
        device_warn(lack(list, PROTO_ABILITY_KV_EVENTS, false),
                    "shoal guesses what it has cached, since its page size of %u is not a multiple of %d", block_tokens,
                    KV_BLOCK_TOKENS);
    }
}

static void judge_load(const struct proxy *proxy, struct list_of_findings *list)
{
    if (proxy->load_fault.status != STATUS_OK) {
        device_warn(lack(list, PROTO_ABILITY_LOAD, !proxy->target->lacks_load), "shoal guesses its load: %s",
                    proxy->load_fault.text);
    } else if (proxy_knows_intake(proxy)) {
        list->found.has |= PROTO_ABILITY_LOAD;
    }
}

static void judge_host_tier(const struct proxy *proxy, struct list_of_findings *list)
{
    if (proxy->target->facts.host_pools > 0) {
        list->found.has |= PROTO_ABILITY_HOST_TIER;
    } else if (proxy->config.has_host_tier && !proxy->target->embeds) {
        device_warn(lack(list, PROTO_ABILITY_HOST_TIER, false), "it does not report its prefix cache in host memory");
    }
}

struct proxy_abilities proxy_abilities(const struct proxy *proxy)
{
    const struct target *target = proxy->target;
    struct list_of_findings list = {0};
    if (target->probes.advice[0] != '\0') {
        device_warn(&list.problems, "%s", target->probes.advice);
    }
    if (proxy->hosted.account_fault.status != STATUS_OK) {
        device_warn(&list.problems, "it refuses requests: %s", proxy->hosted.account_fault.text);
    }
    judge_token_ids(target, &list);
    judge_kv_events(proxy, &list);
    if (proxy->config.is_attached && target->facts.harm_to_others != NULL) {
        device_warn(proxy->intake.speed.is_shared ? &list.problems : &list.notes, "%s", target->facts.harm_to_others);
    }
    judge_resumption(&target->probes, &list);
    judge_load(proxy, &list);
    judge_host_tier(proxy, &list);
    list.found.warning = list.problems;
    if (list.notes.text[0] != '\0') {
        device_warn(&list.found.warning, "%s%s", list.problems.text[0] == '\0' ? "note: " : "", list.notes.text);
    }
    return list.found;
}
