/* coordinator/accounting/alerts.c: see alerts.h. */
#include "coordinator/accounting/alerts.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/input/money.h"
#include "base/json/writer.h"
#include "coordinator/state/fsm_table.h"

enum { SECOND_US = 1000000, PAUSE_MAX_US = 600 * SECOND_US, TOLD_AGAIN_US = 5 * SECOND_US, TRY_KEPT_S = 86400 };

struct alerts_try {
    char name[FSM_NAME_MAX + 1]; /* the window's, and the mark */
    unsigned count;              /* how often it went out */
    bool is_settled;             /* the log did not have it yet, at the last look */
    uint64_t next_us;
};

void alerts_free(struct alerts *alerts)
{
    fsm_table_free(&alerts->tries);
    *alerts = (struct alerts){0};
}

/* ---- which --------------------------------------------------------------------------------------------------------- */

static void name_try(char name[FSM_NAME_MAX + 1], const char *owner, enum purse_kind kind, uint64_t window,
                     unsigned mark)
{
    (void)snprintf(name, FSM_NAME_MAX + 1, "%s %d %llu %u", owner, (int)kind, (unsigned long long)window, mark);
}

static unsigned count_of(const struct alerts_try *one)
{
    return one != NULL ? one->count : 0;
}

/* Picks the due alert with the fewest attempts. False: none is due. */
static bool choose(const struct alerts *alerts, const struct fsm *fsm, uint64_t now_us,
                   const struct fsm_window **window, unsigned *mark, struct alerts_try **before)
{
    bool found = false;
    for (size_t i = 0; i < fsm->windows.count; i++) {
        const struct fsm_window *one = FSM_AT(fsm->windows, fsm_window, i);
        for (unsigned j = 0; j < PURSE_MARKS && one->untold != 0; j++) {
            char name[FSM_NAME_MAX + 1];
            name_try(name, one->owner, one->kind, one->window, j);
            struct alerts_try *tried = fsm_table_find(&alerts->tries, name);
            if ((one->untold >> j & 1) != 0 && (tried == NULL || now_us >= tried->next_us) &&
                (!found || count_of(tried) < count_of(*before))) {
                found = true;
                *window = one;
                *mark = j;
                *before = tried;
            }
        }
    }
    return found;
}

/* An attempt that has been due for a day is of an alert that was sent, or whose window has gone. */
static void forget_old_tries(struct alerts *alerts, uint64_t now_us)
{
    for (size_t i = alerts->tries.count; i-- > 0;) {
        const struct alerts_try *tried = FSM_AT(alerts->tries, alerts_try, i);
        if (tried->next_us + (uint64_t)TRY_KEPT_S * SECOND_US < now_us) {
            fsm_table_remove(&alerts->tries, tried->name);
        }
    }
}

bool alerts_next(struct alerts *alerts, const struct fsm *fsm, uint64_t now_us, struct alerts_event *out)
{
    const struct fsm_window *window = NULL;
    struct alerts_try *tried = NULL;
    unsigned mark = 0;
    if (fsm->untold == 0) {
        fsm_table_free(&alerts->tries);
        return false;
    }
    if (now_us < alerts->look_us) {
        return false;
    }
    if (!choose(alerts, fsm, now_us, &window, &mark, &tried)) {
        forget_old_tries(alerts, now_us);
        alerts->look_us = now_us + ALERTS_LOOK_US;
        return false;
    }
    const struct fsm_budget *budget = fsm_budget(fsm, bytes_of_text(window->owner), window->kind);
    const char *url = fsm_alert_url(fsm, bytes_of_text(window->owner));
    const bool is_settled = tried != NULL && tried->is_settled;
    *out = (struct alerts_event){.kind = window->kind,
                                 .window = window->window,
                                 .spent = window->spent,
                                 .limit = budget != NULL ? budget->limit : 0,
                                 .mark = mark,
                                 .is_first = tried == NULL};
    FSM_SET(out->owner, bytes_of_text(window->owner));
    const struct fsm_allowance *allowance = fsm_allowance(fsm, window->owner);
    FSM_SET(out->holder, bytes_of_text(allowance != NULL ? allowance->owner : ""));
    FSM_SET(out->model, bytes_of_text(allowance != NULL ? allowance->model : ""));
    FSM_SET(out->url, bytes_of_text(url != NULL && budget != NULL && !is_settled ? url : ""));
    if (tried == NULL) {
        char name[FSM_NAME_MAX + 1];
        name_try(name, window->owner, window->kind, window->window, mark);
        tried = fsm_table_put(&alerts->tries, name, sizeof(*tried));
    }
    tried->next_us = now_us + TOLD_AGAIN_US; /* until alerts_posted says more */
    return true;
}

bool alerts_posted(struct alerts *alerts, const struct alerts_event *event, bool taken, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    name_try(name, event->owner, event->kind, event->window, event->mark);
    struct alerts_try *tried = fsm_table_find(&alerts->tries, name);
    if (tried == NULL) {
        return taken; /* from an earlier term as leader */
    }
    const uint64_t pause_us = (uint64_t)SECOND_US << tried->count;
    tried->next_us = now_us + MIN_OF(pause_us, (uint64_t)PAUSE_MAX_US);
    tried->count++;
    tried->is_settled = taken || tried->count == ALERTS_TRIES;
    return tried->is_settled;
}

/* ---- words --------------------------------------------------------------------------------------------------------- */

void alerts_told(const struct alerts_event *event, struct buf *out)
{
    const struct proto_cmd_budget_told command = {.owner = bytes_of_text(event->owner),
                                                  .kind = event->kind,
                                                  .window = event->window,
                                                  .percent = purse_mark_percent(event->mark),
                                                  .limit = event->limit};
    struct error error;
    const enum status status = proto_encode(out, PROTO_CMD_BUDGET_TOLD, &command, &error);
    CHECK(status == STATUS_OK);
}

static const char *write_amount(enum purse_kind kind, uint64_t amount, char out[MONEY_BYTES])
{
    if (!purse_is_of_tokens(kind)) {
        return money_write(amount, 0, out);
    }
    (void)snprintf(out, MONEY_BYTES, "%llu", (unsigned long long)amount);
    return out;
}

/* As `shoal budget show -o json` has them: money is text, since it is exact. */
static void add_amount(struct json_writer *json, const char *key, enum purse_kind kind, const char *amount)
{
    if (purse_is_of_tokens(kind)) {
        buf_append_text(json_add_raw(json, key), amount);
    } else {
        json_add_text(json, key, amount);
    }
}

void alerts_write(const struct alerts_event *event, struct buf *out)
{
    const bool is_tenants = strncmp(event->owner, "tenant/", 7) == 0;
    const char *name = strchr(event->owner, '/');
    const char *unit = purse_is_of_tokens(event->kind) ? " tokens" : "";
    char spent[MONEY_BYTES], limit[MONEY_BYTES], text[512];
    CHECK(name != NULL);
    (void)write_amount(event->kind, event->spent, spent);
    (void)write_amount(event->kind, event->limit, limit);
    (void)snprintf(text, sizeof(text), "%s %s has used %u %% of its budget \"%s\": %s of %s%s",
                   is_tenants ? "Tenant" : "Key", name + 1, purse_mark_percent(event->mark),
                   purse_kind_name(event->kind), spent, limit, unit);
    const uint64_t end_s = purse_window_end_s(event->kind, event->window);
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "event", "budget");
    json_add_text(&json, is_tenants ? "tenant" : "key",
                  event->model[0] != '\0' ? event->holder + (name + 1 - event->owner) : name + 1);
    if (event->model[0] != '\0') {
        json_add_text(&json, "model", event->model);
    }
    json_add_text(&json, "budget", purse_kind_name(event->kind));
    json_add_count(&json, "mark", purse_mark_percent(event->mark));
    add_amount(&json, "spent", event->kind, spent);
    add_amount(&json, "limit", event->kind, limit);
    json_add_time(&json, "renews", end_s != UINT64_MAX ? end_s : 0);
    json_add_text(&json, "text", text);
    json_end(&json);
}
