/* problems/status_problems.c: see status_problems.h. */
#include "problems/status_problems.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/input/value.h"
#include "base/map.h"
#include "base/os/quote.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "problems/disk_space.h"
#include "problems/status_models.h"
#include "proto/clocks.h"
#include "proto/levels.h"

enum { TEXT_BYTES = 512, LINE_BYTES = 8192, NAMED_MAX = 3, LATE_ONE_IN = 100 /* targets are for 99 % */ };
enum { UNDELIVERED_S = 10, TOKEN_ID_BYTES = 6 };
enum { CRITICAL_ONE_IN = 10 }; /* a tenant or a model with more failed requests is failing */
enum { LEFT_LEAST = 60 };      /* people stop a few answers */

#define TEXT(bytes)  bytes_to_text((char[TEXT_BYTES]){0}, TEXT_BYTES, bytes)
#define COUNT(count) amounts_count(count, (char[AMOUNTS_COUNT_BYTES]){0})

enum { KV_FULL_PERMILLE = 850 }; /* a preempted stream leaves its blocks free */

enum kind {
    COORDINATOR,
    ROUTER,
    NODE,
    OUTAGE,
    CRASH,
    REPLICA,
    UNSERVED,
    BLOCK,
    QUARANTINE,
    FAILED,
    LEFT,
    LATE,
    BATCH,
    PULL,
    KV_CACHE,
    MODEL,
    USAGE,
    TABLE,
    JOIN_TOKEN,
    ISSUER,
    SUSPENSION,
    PARTIAL_BLOCK,
    CLUSTER
};

/* Without a noun, the text is a sentence that has the name in it. */
static const struct problem_kind kinds[] = {[COORDINATOR] = {"coordinator", "Coordinator", true},
                                            [ROUTER] = {"router", "Router", true},
                                            [NODE] = {"node", "Node", true},
                                            [OUTAGE] = {"outage", "Model", false},
                                            [CRASH] = {"crash", "Replica", true},
                                            [REPLICA] = {"replica", "Replica", true},
                                            [UNSERVED] = {"unserved", NULL, false},
                                            [BLOCK] = {"blocked_key", NULL, false},
                                            [QUARANTINE] = {"quarantine", NULL, false},
                                            [FAILED] = {"failed_requests", NULL, false},
                                            [LEFT] = {"clients_left", NULL, false},
                                            [LATE] = {"late_requests", "Model", false},
                                            [BATCH] = {"stalled_batch", "Model", false},
                                            [PULL] = {"kv_transfer", "Replica", true},
                                            [KV_CACHE] = {"kv_cache", "Replica", false},
                                            [MODEL] = {"model", "Model", false},
                                            [USAGE] = {"undelivered_usage", "Router", true},
                                            [TABLE] = {"table", NULL, false},
                                            [JOIN_TOKEN] = {"join_token", NULL, false},
                                            [ISSUER] = {"issuer", NULL, false},
                                            [SUSPENSION] = {"suspended_keys", NULL, false},
                                            [PARTIAL_BLOCK] = {"partial_block", NULL, false},
                                            [CLUSTER] = {"cluster", NULL, false}};

struct search {
    const struct proto_status *status;
    struct status_models models;
    struct status_problems found;
    struct map groups;
    struct problem_rules rules;
    size_t findings;
    struct bytes absent; /* a node or router that does not report */
    size_t absent_count;
    bool spans_hosts; /* some node has an address other than loopback */
};

struct finding {
    enum kind kind;
    struct bytes name;
    const char *next;  /* a last @ stands for the name */
    const char *group; /* findings of one kind and group are one problem; NULL: those with the same text */
    uint64_t weight;
    bool is_critical;
};

PRINTF_LIKE(3, 4) static void add(struct search *search, struct finding finding, const char *format, ...)
{
    char text[4 * TEXT_BYTES], key[sizeof(text) + 16];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    snprintf(key, sizeof(key), "%d %s", (int)finding.kind, finding.group != NULL ? finding.group : text);
    struct status_problem *problem = map_get(&search->groups, bytes_of_text(key));
    if (problem == NULL) {
        problem = *ARRAY_PUSH(&search->found) = mem_new(struct status_problem);
        CHECK(map_put(&search->groups, bytes_of_text(key), problem) == STATUS_OK);
        problem->kind = &kinds[finding.kind];
        buf_init(&problem->text, LINE_BYTES);
        buf_init(&problem->next, LINE_BYTES);
        buf_append_text(&problem->text, text);
        buf_printf(&problem->next, "shoal %.*s", (int)strcspn(finding.next, "@"), finding.next);
        if (strchr(finding.next, '@') != NULL) {
            quote_word(&problem->next, TEXT(finding.name));
        }
    }
    ARRAY_PUSH(&problem->names)->name = finding.name;
    problem->weight += 1 + finding.weight;
    problem->is_critical |= finding.is_critical;
    search->findings++;
    problem->differs |= strcmp(buf_text(&problem->text), text) != 0;
}

#define ABOUT(...) ((struct finding){.kind = __VA_ARGS__})

bool status_problems_is_bad(struct bytes state)
{
    return value_choice("failed|lost|unreachable|sick|down|silent|unfit|suspect|twice|stuck", TEXT(state)) >= 0;
}

static const char *colon(struct bytes reason)
{
    return reason.length > 0 ? ": " : "";
}

static bool is_loopback(struct bytes host)
{
    return bytes_starts_with(host, BYTES_LITERAL("127.")) || bytes_is(host, "::1");
}

static bool spans_hosts(const struct proto_status *status)
{
    bool spans = false;
    for (size_t i = 0; i < status->rows_count && !spans; i++) {
        const struct proto_status_row *row = &status->rows[i];
        spans = bytes_is(row->role, "node") && row->address.length > 0 && !is_loopback(row->address);
    }
    return spans;
}

static void check_member(struct search *search, const struct proto_status_row *row)
{
    const enum kind kind = bytes_is(row->role, "node") ? NODE : bytes_is(row->role, "router") ? ROUTER : COORDINATOR;
    const struct disk_space space = disk_space_judge(row);
    if (status_problems_is_bad(row->state)) { /* a silent member can't send its log */
        const char *next = kind == COORDINATOR             ? "coordinator ls"
                           : kind == ROUTER                ? "status -o wide"
                           : bytes_is(row->state, "unfit") ? "doctor"
                                                           : "events @";
        add(search, ABOUT(kind, row->name, next, TEXT(row->state), UINT32_MAX, !bytes_is(row->state, "suspect")),
            "%s%s%s", TEXT(row->state), colon(row->reason), TEXT(row->reason));
    } else if (row->reason.length > 0) {
        add(search, ABOUT(kind, row->name, kind == NODE ? "node show @" : "logs -n 50 @"), "%s", TEXT(row->reason));
    }
    if (kind != COORDINATOR && value_choice("down|silent|suspect", TEXT(row->state)) >= 0) {
        search->absent = row->name;
        search->absent_count++;
    }
    if (kind == NODE && search->spans_hosts && is_loopback(row->address)) {
        add(search, ABOUT(NODE, row->name, "node ls"),
            "other hosts can't reach its loopback address; give its agent another --host");
    }
    if (row->wrong_clock_s != 0) {
        add(search, ABOUT(kind, row->name, "doctor --all", "clock", .is_critical = true),
            "the clock shows %s, but the cluster's time is %s; check the time servers",
            utc_text(row->wrong_clock_s, (char[UTC_BYTES]){0}), utc_text(search->status->wall_s, (char[UTC_BYTES]){0}));
    }
    if (row->undelivered_s >= UNDELIVERED_S) {
        add(search, ABOUT(USAGE, row->name, "logs -n 50 @", "", .is_critical = true),
            "its usage has not been counted for %s s, so `shoal cost` lacks it. Keep the router's state folder until "
            "it is; the leader logs the cause as usage_not_counted",
            COUNT(row->undelivered_s));
    }
    if (space.level >= DISK_SPACE_LOW) {
        add(search, ABOUT(kind, row->name, "doctor", .is_critical = space.level == DISK_SPACE_FULL), "%s; %s",
            space.found, space.advice);
    }
}

static void check_replica(struct search *search, const struct proto_status_row *row)
{
    const struct status_model *model = status_models_find(&search->models, row->model);
    const struct proto_resting *resting = status_models_resting(search->status, row->model);
    const struct proto_replica_life *life = &row->life;
    const uint64_t now_s = search->status->wall_s, weight = model != NULL && model->is_down ? UINT32_MAX : 0;
    const bool has_failed = bytes_is(row->state, "failed"), is_lost = bytes_is(row->state, "lost");
    const bool is_pending = bytes_is(row->state, "pending");
    const bool has_crashed =
        life->restarts > 0 && life->last_exit_s + STATUS_CRASH_S > now_s && !is_lost && !is_pending;
    char group[2 * TEXT_BYTES], age[32];
    snprintf(group, sizeof(group), "%s %s", TEXT(row->state), is_lost ? "" : TEXT(row->model));
    if (has_crashed) {
        add(search,
            ABOUT(CRASH, row->name, "logs --previous @", TEXT(row->model), weight + life->restarts, life->restarts > 1),
            "crashed %s time%s, last %s ago: %s", COUNT(life->restarts), life->restarts == 1 ? "" : "s",
            amounts_age(life->last_exit_s, now_s, age), TEXT(has_failed ? row->reason : life->last_exit));
    }
    if (is_lost || bytes_is(row->state, "unreachable") || bytes_is(row->state, "sick") ||
        (has_failed && !has_crashed)) {
        add(search, ABOUT(REPLICA, row->name, "events @", group, weight, true), "%s%s%s", TEXT(row->state),
            colon(row->reason), TEXT(row->reason));
    } else if (is_pending && row->reason.length > 0 && (resting == NULL || !resting->is_background)) {
        add(search, ABOUT(REPLICA, row->name, "node ls", NULL, weight), "pending: %s", TEXT(row->reason));
    } else if (row->sickness.length > 0 && model != NULL && model->suspects == model->replicas && model->replicas > 2) {
        if (row == model->first_suspect) {
            add(search, ABOUT(MODEL, row->model, "status @"), "all replicas are in doubt, and serve on; %s is %s",
                TEXT(row->name), TEXT(row->reason));
        }
    } else if (bytes_is(row->state, "ready") && row->reason.length > 0 &&
               !bytes_starts_with(row->reason, BYTES_LITERAL("note: "))) {
        add(search, ABOUT(REPLICA, row->name, "logs -n 50 @"), "%s", TEXT(row->reason));
    }
    if (row->kv_permille >= KV_FULL_PERMILLE && row->waiting > 0) {
        add(search, ABOUT(KV_CACHE, row->name, "capacity --help", TEXT(row->model)),
            "the KV cache is full, so streams wait or pause; add replicas or memory if that lasts");
    }
    if (row->host_tokens > 0 && row->host_tokens <= row->pool_tokens && row->warm_tokens > row->pool_tokens / 2) {
        add(search, ABOUT(KV_CACHE, row->name, "advise", TEXT(row->model)),
            "its host memory holds fewer tokens than its GPUs, so it saves no work; raise --kv-host-memory");
    }
    if (row->pull_trouble.length > 0) {
        add(search, ABOUT(PULL, row->name, "logs -n 50 @", TEXT(row->model)), "KV transfer: %s",
            TEXT(row->pull_trouble));
    }
}

static int by_tenant_and_end(const void *left, const void *right)
{
    const struct proto_request_count *a = left, *b = right;
    const int order = bytes_compare(a->tenant, b->tenant);
    return order != 0               ? order
           : a->status != b->status ? array_compare_u64(&a->status, &b->status)
                                    : bytes_compare(a->code, b->code);
}

static bool is_failure(const struct search *search, const struct proto_request_count *count)
{
    return status_models_class(count) == REQUESTS_5XX ||
           (status_models_class(count) == REQUESTS_4XX && (count->tenant.length > 0 || !search->rules.ignores_keyless));
}

static bool is_failing(const struct status_model *model)
{
    const uint64_t failed = model != NULL ? model->ended[REQUESTS_4XX] + model->ended[REQUESTS_5XX] : 0;
    return failed > 0 && failed > (failed + model->ended[REQUESTS_OK] + model->ended[REQUESTS_LATE]) / CRITICAL_ONE_IN;
}

static void check_tenant(struct search *search, struct proto_request_count *counts, size_t count)
{
    const struct bytes tenant = counts[0].tenant;
    uint64_t all = 0, failed = 0, left = 0, named = 0;
    bool has_failing_model = false;
    struct buf ends;
    buf_init(&ends, LINE_BYTES);
    qsort(counts, count, sizeof(*counts), status_models_by_count);
    for (const struct proto_request_count *one = counts; one < counts + count; one++) {
        const bool has_failed = is_failure(search, one);
        has_failing_model |= has_failed && is_failing(status_models_find(&search->models, one->model));
        all += one->count;
        left += status_models_class(one) == REQUESTS_CANCELLED ? one->count : 0;
        failed += has_failed ? one->count : 0;
        if (has_failed && one->count > 0 && named++ < NAMED_MAX) {
            buf_printf(&ends, "%s%" PRIu64 "%s%s (%s)", named > 1 ? ", " : "", one->status,
                       one->code.length > 0 ? " " : "", TEXT(one->code), COUNT(one->count));
        }
    }
    if (has_failing_model || failed > all * search->rules.tolerated_percent / 100) {
        add(search,
            ABOUT(FAILED, tenant, tenant.length > 0 ? "requests --failed --tenant @" : "requests --failed", NULL,
                  failed, has_failing_model || failed > all / CRITICAL_ONE_IN),
            "%s%s: %s of %s requests failed in the last 5 min: %s%s", tenant.length > 0 ? "Tenant " : "Unknown tenants",
            TEXT(tenant), COUNT(failed), COUNT(all), buf_text(&ends), named > NAMED_MAX ? " and others" : "");
    }
    if (left >= LEFT_LEAST && left > all / 2 && tenant.length > 0) {
        add(search, ABOUT(LEFT, tenant, "requests --tenant @", NULL, left),
            "Tenant %s: clients left %s of %s requests in the last 5 min; their timeout may be too "
            "short",
            TEXT(tenant), COUNT(left), COUNT(all));
    }
    buf_free(&ends);
}

static void check_requests(struct search *search)
{
    const size_t count = search->status->request_counts_count;
    struct proto_request_count *counts = status_models_sort_counts(search->status, by_tenant_and_end);
    for (size_t i = 1, first = 0; i <= count; i++) {
        if (i == count || !bytes_equal(counts[i].tenant, counts[first].tenant)) {
            check_tenant(search, counts + first, i - first);
            first = i;
        } else if (by_tenant_and_end(&counts[i - 1], &counts[i]) == 0) { /* of another model */
            counts[i].count += counts[i - 1].count;
            counts[i - 1].count = 0;
        }
    }
    mem_free(counts);
    for (size_t i = 0; i < search->status->unserved_count; i++) {
        const struct proto_unserved *one = &search->status->unserved[i];
        add(search, ABOUT(UNSERVED, one->tenant, "node ls", NULL, !one->is_idle, !one->is_idle),
            "Tenant %s can't use %s within %s: %s", TEXT(one->tenant),
            one->model.length > 0 ? TEXT(one->model) : "any model", TEXT(one->within), TEXT(one->reason));
    }
    for (size_t i = 0; i < search->status->blocked_keys_count; i++) {
        const struct proto_key_block *one = &search->status->blocked_keys[i];
        add(search, ABOUT(BLOCK, one->key, "key unblock @", .is_critical = true),
            "Key %s of tenant %s keeps crashing replicas of %s, and is %s for another %" PRIu64 " min", TEXT(one->key),
            TEXT(one->tenant), TEXT(one->model), one->is_refused ? "refused there" : "confined to a third of them",
            (one->left_ms + 59999) / 60000);
    }
    for (size_t i = 0; i < search->status->quarantined_count; i++) {
        const struct proto_suspect *one = &search->status->quarantined[i];
        add(search, ABOUT(QUARANTINE, one->model, "logs --previous @"),
            "Request %s of tenant %s crashed replicas of %s, and is quarantined%s for another %" PRIu64 " min",
            TEXT(one->request_id), TEXT(one->tenant), TEXT(one->model), one->place != 0 ? " on one node" : "",
            (one->left_ms + 59999) / 60000);
    }
}

static void check_models(struct search *search, const struct proto_status *status)
{
    for (size_t i = 0; i < search->models.count; i++) {
        const struct status_model *model = &search->models.items[i];
        const uint64_t late = model->ended[REQUESTS_LATE], served = late + model->ended[REQUESTS_OK];
        if (model->is_down && model->base.length == 0) {
            add(search, ABOUT(OUTAGE, model->name, "events @", .is_critical = true), "no replica is ready");
        }
        if (late > served / LATE_ONE_IN) {
            add(search, ABOUT(LATE, model->name, "requests --slow --model @", TEXT(model->name), late),
                "%s of %s responses missed their TTFT target in the last 5 min", COUNT(late), COUNT(served));
        }
    }
    for (size_t i = 0; i < status->scalings_count; i++) {
        const struct proto_scaling *one = &status->scalings[i];
        if (one->needed > one->replicas_max && one->held.length > 0) {
            add(search, ABOUT(MODEL, one->model, "model show @"), "%s", TEXT(one->held));
        }
    }
    for (size_t i = 0; i < status->rollouts_count; i++) {
        const struct proto_rollout *one = &status->rollouts[i];
        if (one->is_held && !one->is_paused) {
            add(search, ABOUT(MODEL, one->model, "deploy status @"), "rollout held: %s", TEXT(one->waits_for));
        }
    }
    for (size_t i = 0; i < status->withdrawals_count; i++) {
        const struct proto_withdrawal *one = &status->withdrawals[i];
        if (one->is_latest) {
            add(search, ABOUT(MODEL, one->model, "events @"), "change %" PRIu64 " was withdrawn: %s", one->version,
                TEXT(one->reason));
        }
    }
    for (size_t i = 0; i < status->idle_flags_count; i++) {
        if (status->idle_flags[i].unsettled.length > 0) {
            add(search, ABOUT(MODEL, status->idle_flags[i].model, "model show @"), "needs a decision: %s",
                TEXT(status->idle_flags[i].unsettled));
            continue;
        }
        add(search, ABOUT(MODEL, status->idle_flags[i].model, "model show @"),
            "has engine arguments without effect: %s; to translate them, give all its arguments to `shoal model set` "
            "after --",
            TEXT(status->idle_flags[i].flags));
    }
    for (size_t i = 0; i < status->scalings_count; i++) {
        if (status->scalings[i].lacks_zone) {
            add(search, ABOUT(MODEL, status->scalings[i].model, "model show @"),
                "does not follow its schedule, since the leader lacks that time zone; install tzdata on the "
                "coordinators");
        }
    }
    for (size_t i = 0; i < status->demotions_count; i++) {
        const struct proto_demotion *one = &status->demotions[i];
        add(search, ABOUT(MODEL, one->model, "model show @"), "keeps 1 %% of its weight until %s: it is %s",
            utc_text(one->until_s, (char[UTC_BYTES]){0}), TEXT(one->reason));
    }
    for (size_t i = 0; i < status->adapters_count; i++) {
        const struct proto_adapter_status *one = &status->adapters[i];
        if (one->reason.length > 0) {
            add(search, ABOUT(MODEL, one->model, "model show @"), "%s", TEXT(one->reason));
        }
        if (one->lacks_price) {
            add(search, ABOUT(MODEL, one->model, "price ls"),
                "no price, although the base has one, so money budgets do not apply; use `shoal price set`");
        }
    }
}

/* A refused peer never gets to say its name, and may be a stranger. So its key matters only while a member is missing,
 * or in a cluster that was restored, which does not know the members that joined after its backup. */
static void check_refusals(struct search *search, const struct proto_status *status)
{
    for (size_t i = 0; status->refused_keys_count > 0 && i < status->routers_count; i++) {
        size_t row = 0;
        while (row < status->rows_count && !bytes_equal(status->rows[row].name, status->routers[i].name)) {
            row++;
        }
        search->absent = row == status->rows_count ? status->routers[i].name : search->absent;
        search->absent_count += row == status->rows_count;
    }
    for (size_t i = 0; search->absent_count > 0 && i < status->refused_keys_count; i++) {
        add(search, ABOUT(CLUSTER, .next = "member ls", .is_critical = true),
            "The coordinators refuse the key '%s', while %s%s missing. If a member's own log shows that key, as after "
            "a "
            "restore, run the command given there",
            TEXT(status->refused_keys[i].name), TEXT(search->absent),
            search->absent_count > 1 ? " and others are" : " is");
    }
    for (size_t i = 0; search->absent_count == 0 && status->incarnation > 1 && i < status->refused_keys_count; i++) {
        add(search, ABOUT(CLUSTER, .next = "member ls"),
            "The coordinators refuse the key '%s'. If a host joined after the backup that this cluster was restored "
            "from, "
            "run the command in its log, or Ansible's site",
            TEXT(status->refused_keys[i].name));
    }
}

static void check_cluster(struct search *search, const struct proto_status *status)
{
    for (size_t i = 0; i < status->awaited_count; i++) {
        add(search, ABOUT(ROUTER, status->awaited[i].name, "budget show", NULL, UINT32_MAX, true),
            "no usage reported since the restore, so requests under a budget get 503. If the usage journal is lost, "
            "`shoal budget release --awaited` serves without knowing what was spent since the backup");
    }
    for (size_t i = 0; i < status->silent_holders_count; i++) {
        const struct proto_awaited_ledger *one = &status->silent_holders[i];
        char id[TEXT_BYTES];
        crypto_hex(id, one->ledger.data, one->ledger.length);
        add(search, ABOUT(ROUTER, one->router, "budget show"),
            "a silent usage journal holds part of a budget, which tenants can't spend. If the router has rebooted or "
            "is gone, `shoal budget release %s` frees it",
            id);
    }
    if (clocks_is_hour_ahead(status->hour, status->wall_s)) {
        add(search, ABOUT(CLUSTER, .next = "coordinator reset-time", .is_critical = true),
            "The cluster has followed its clocks to %s, but they have gone back since. No budget renews before then",
            utc_text(status->hour * 3600, (char[UTC_BYTES]){0}));
    }
    if (status->lacks_spare.length > 0) {
        add(search, ABOUT(CLUSTER, .next = "node ls"), "The other nodes have no spare capacity for the loss of %s",
            TEXT(status->lacks_spare));
    }
    for (size_t i = 0; i < status->outdated_count; i++) {
        const struct proto_outdated_member *member = &status->outdated[i];
        struct error why;
        if (proto_check_floor("it", member->level, "install " PROTO_LEVEL_VERSION " there, and restart it", &why) !=
            STATUS_OK) {
            add(search,
                member->is_router ? ABOUT(ROUTER, member->name, "member ls", .is_critical = true)
                                  : ABOUT(NODE, member->name, "member ls", .is_critical = true),
                "gets no updates, because %s", why.text);
        }
    }
    if (status->level_held_by.length > 0) {
        add(search, ABOUT(CLUSTER, .next = "member ls"),
            "The upgrade is not finished, so the format level stays at %" PRIu64 ": %s", status->level,
            TEXT(status->level_held_by));
    }
}

static void check_people(struct search *search, const struct proto_status *status)
{
    for (size_t i = 0; i < status->issuer_faults_count; i++) {
        const struct proto_issuer_fault *one = &status->issuer_faults[i];
        add(search, ABOUT(ISSUER, one->name, "export", .is_critical = !one->has_keys),
            "The leader can't fetch the signing keys of issuer %s, so %s: %s", TEXT(one->name),
            one->has_keys ? "the last ones stay in use" : "its tokens get 503", TEXT(one->reason));
    }
    for (size_t i = 0; i < status->suspensions_count; i++) {
        const struct proto_suspension *one = &status->suspensions[i];
        add(search, ABOUT(SUSPENSION, one->tenant, "key ls --tenant @", .weight = one->keys),
            "Tenant %s has %s suspended personal key%s, since %s is no longer a member: add it again, or revoke %s",
            TEXT(one->tenant), COUNT(one->keys), one->keys == 1 ? "" : "s", TEXT(one->group),
            one->keys == 1 ? "the key" : "the keys");
    }
    for (size_t i = 0; i < status->partial_blocks_count; i++) {
        const struct proto_partial_block *one = &status->partial_blocks[i];
        add(search, ABOUT(PARTIAL_BLOCK, one->person, "person block --also OID @"),
            "The block of %s may miss their tokens: look up their oid at the provider", TEXT(one->label));
    }
}

static void check_batches(struct search *search, const struct proto_status *status)
{
    for (size_t i = 0; i < status->stalled_batches_count; i++) {
        const struct proto_stalled_batch *one = &status->stalled_batches[i];
        add(search, ABOUT(BATCH, one->model, "status @", .weight = one->stalled_s),
            "a batch of tenant %s has made no progress for %s min: %s", TEXT(one->tenant), COUNT(one->stalled_s / 60),
            TEXT(one->id));
    }
}

static void check_ageing(struct search *search, const struct proto_status *status)
{
    for (size_t i = 0; i < status->tables_count; i++) {
        const struct proto_table_fill *one = &status->tables[i];
        add(search, ABOUT(TABLE, one->name, TEXT(one->next), .is_critical = one->used >= one->capacity),
            "The cluster has %s of at most %s %s. %s", COUNT(one->used), COUNT(one->capacity), TEXT(one->what),
            TEXT(one->remedy));
    }
    for (size_t i = 0; i < status->ending_tokens_count; i++) {
        const struct proto_token *one = &status->ending_tokens[i];
        char id[2 * TOKEN_ID_BYTES + 1];
        crypto_hex(id, one->key.data, MIN_OF(one->key.length, (size_t)TOKEN_ID_BYTES));
        add(search, ABOUT(JOIN_TOKEN, .next = "token ls"),
            "Join token %s, last used by %s, %s at %s. Give its hosts a new one from `shoal token create`, then run "
            "`shoal token remove %s`",
            id, TEXT(one->used_by), one->expires_s <= status->wall_s ? "expired" : "expires",
            utc_text(one->expires_s, (char[UTC_BYTES]){0}), id);
    }
}

/* Puts "Nodes n1, n2, n3 and 97 more: " before the text. */
static void finish(struct status_problem *problem, const char *flags)
{
    const size_t count = problem->names.count;
    struct buf line;
    buf_init(&line, LINE_BYTES);
    if (problem->kind->noun != NULL) {
        buf_printf(&line, "%s%s", problem->kind->noun, count > 1 ? "s" : "");
        for (size_t i = 0; i < count && i < NAMED_MAX; i++) {
            buf_printf(&line, "%s %s", i > 0 ? "," : "", TEXT(problem->names.items[i].name));
        }
        if (count > NAMED_MAX) {
            buf_printf(&line, " and %s more", COUNT(count - NAMED_MAX));
        }
        buf_append_text(&line, ": ");
    }
    problem->subject_length = line.length;
    buf_append_text(&line, buf_text(&problem->text));
    if (problem->differs) {
        buf_printf(&line, " (details are of %s)", TEXT(problem->names.items[0].name));
    }
    terminal_clean_line((char *)line.data);
    buf_free(&problem->text);
    problem->text = line;
    buf_append_text(&problem->next, flags);
}

static int by_urgency(const void *left, const void *right)
{
    const struct status_problem *a = *(struct status_problem *const *)left, *b = *(struct status_problem *const *)right;
    return a->kind != b->kind       ? (int)(a->kind - b->kind)
           : a->weight != b->weight ? array_compare_u64(&b->weight, &a->weight)
                                    : strcmp(buf_text(&a->text), buf_text(&b->text));
}

struct status_problems status_problems_of(const struct proto_status *status, struct problem_rules rules)
{
    struct search search = {
        .status = status, .models = status_models_of(status), .rules = rules, .spans_hosts = spans_hosts(status)};
    search.found.is_row_named = mem_new_array(bool, status->rows_count + 1);
    map_init(&search.groups, UINT32_MAX); /* the status's own limits bound it */
    for (size_t i = 0; i < status->rows_count; i++) {
        const size_t findings = search.findings;
        if (bytes_is(status->rows[i].role, "replica")) {
            check_replica(&search, &status->rows[i]);
        } else if (!bytes_is(status->rows[i].role, "stage")) {
            check_member(&search, &status->rows[i]);
        }
        search.found.is_row_named[i] = search.findings > findings;
    }
    check_requests(&search);
    check_models(&search, status);
    check_refusals(&search, status);
    check_batches(&search, status);
    check_cluster(&search, status);
    check_ageing(&search, status);
    check_people(&search, status);
    for (size_t i = 0; i < search.found.count; i++) {
        finish(search.found.items[i], rules.flags != NULL ? rules.flags : "");
    }
    if (search.found.count > 0) {
        qsort(search.found.items, search.found.count, sizeof(void *), by_urgency);
    }
    map_free(&search.groups);
    mem_free(search.models.items);
    return search.found;
}

void status_problems_free(struct status_problems *problems)
{
    for (size_t i = 0; i < problems->count; i++) {
        ARRAY_FREE(&problems->items[i]->names);
        buf_free(&problems->items[i]->text);
        buf_free(&problems->items[i]->next);
        mem_free(problems->items[i]);
    }
    mem_free(problems->is_row_named);
    ARRAY_FREE(problems);
}
