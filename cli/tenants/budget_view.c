/* cli/tenants/budget_view.c: see budget_view.h. */
#include "cli/tenants/budget_view.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/utc.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "sched/quota/purse.h"

enum {
    LEDGER_BYTES = 16,
    NOTE_BYTES = 1000,
    DATE_LENGTH = 10,
    MINUTE_MS = 60000,
    TABLE_DECIMALS = 4,
    TABLE_UNIT = 1000000 /* 10⁻⁴ */
};

static const char *const each[BUDGET_KINDS] = {"a day", "a month", "in total", "a day", "a month", "in total"};

const char *budget_name(uint64_t kind)
{
    return purse_kind_name((enum purse_kind)kind);
}

static const char *write_amount(uint64_t kind, uint64_t amount, size_t decimals, char out[MONEY_BYTES])
{
    if (!purse_is_of_tokens((enum purse_kind)kind))
        return money_write(amount, decimals, out);
    snprintf(out, MONEY_BYTES, "%" PRIu64, amount);
    return out;
}

const char *budget_amount(uint64_t kind, uint64_t amount, char out[MONEY_BYTES])
{
    return write_amount(kind, amount, 0, out);
}

const char *budget_phrase(uint64_t kind, uint64_t amount, char out[2 * MONEY_BYTES])
{
    char number[MONEY_BYTES];
    snprintf(out, 2 * MONEY_BYTES, "%s%s %s", budget_amount(kind, amount, number),
             purse_is_of_tokens((enum purse_kind)kind) ? " tokens" : "", each[kind]);
    return out;
}

static uint64_t held_by(const struct proto_purse_report *purse)
{
    return purse->ceiling > purse->spent ? purse->ceiling - purse->spent : 0;
}

static uint64_t left_of(const struct proto_budget_report *budget)
{
    return budget->limit > budget->spent ? budget->limit - budget->spent : 0;
}

/* 0: never. */
static uint64_t renews_s(const struct proto_budget_report *budget)
{
    const uint64_t end_s = purse_window_end_s((enum purse_kind)budget->kind, budget->window);
    return end_s != UINT64_MAX ? end_s : 0;
}

/* Money is text, since it is exact; tokens are numbers. */
static void write_member(struct json_writer *json, const char *key, uint64_t kind, uint64_t amount)
{
    char text[MONEY_BYTES];
    if (purse_is_of_tokens((enum purse_kind)kind)) {
        json_add_count(json, key, amount);
    } else {
        json_add_text(json, key, budget_amount(kind, amount, text));
    }
}

static const char *write_ledger(struct bytes ledger, char out[2 * LEDGER_BYTES + 1])
{
    crypto_hex(out, ledger.data, MIN_OF(ledger.length, (size_t)LEDGER_BYTES));
    return out;
}

/* Its owner's own address, or everybody's; empty: there is none. */
static struct bytes alert_url(const struct proto_budgets *budgets, struct bytes owner)
{
    struct bytes url = {0};
    for (size_t i = 0; i < budgets->alerts_count; i++) {
        const struct proto_budget_alert *alert = &budgets->alerts[i];
        if (bytes_equal(alert->owner, owner) || (alert->owner.length == 0 && url.length == 0))
            url = alert->url;
    }
    return url;
}

static void write_json(struct json_writer *json, const struct proto_budgets *budgets,
                       const struct proto_budget_report *budget)
{
    char ledger[2 * LEDGER_BYTES + 1];
    json_begin_object(json, NULL);
    json_add_optional(json, "owner", budget->owner);
    json_output_if_any(json, "model", budget->model);
    json_add_text(json, "budget", budget_name(budget->kind));
    write_member(json, "limit", budget->kind, budget->limit);
    write_member(json, "spent", budget->kind, budget->spent);
    write_member(json, "left", budget->kind, left_of(budget));
    write_member(json, "held", budget->kind, budget->held);
    write_member(json, "grace", budget->kind, budget->grace);
    json_add_time(json, "renews", renews_s(budget));
    json_add_optional(json, "alert_url", alert_url(budgets, budget->model.length > 0 ? budget->holder : budget->owner));
    json_begin_array(json, "routers");
    for (size_t i = 0; i < budget->purses_count; i++) {
        const struct proto_purse_report *purse = &budget->purses[i];
        json_begin_object(json, NULL);
        json_add_optional(json, "router", purse->router);
        json_add_text(json, "ledger", write_ledger(purse->ledger, ledger));
        write_member(json, "spent", budget->kind, purse->spent);
        write_member(json, "held", budget->kind, held_by(purse));
        json_add_bool(json, "heard", purse->silent_ms < BUDGET_SILENT_MS);
        json_end(json);
    }
    json_end(json);
    json_begin_array(json, "awaited");
    for (size_t i = 0; i < budgets->awaited_count; i++) {
        json_begin_object(json, NULL);
        json_add_optional(json, "router", budgets->awaited[i].router);
        json_add_text(json, "ledger", write_ledger(budgets->awaited[i].ledger, ledger));
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

/* For the table: to four decimals, upwards, so that what little was spent is seen. */
static uint64_t round_up(uint64_t kind, uint64_t amount)
{
    const uint64_t unit = purse_is_of_tokens((enum purse_kind)kind) ? 1 : TABLE_UNIT;
    return amount / unit * unit + (amount % unit > 0 ? unit : 0);
}

static void add_budget(struct table *table, const struct proto_budget_report *budget)
{
    const uint64_t spent = round_up(budget->kind, budget->spent);
    const uint64_t amounts[] = {budget->limit, spent, budget->limit > spent ? budget->limit - spent : 0,
                                round_up(budget->kind, budget->held)};
    char texts[COUNT_OF(amounts)][MONEY_BYTES], renews[UTC_BYTES] = "never";
    for (size_t i = 0; i < COUNT_OF(amounts); i++)
        (void)write_amount(budget->kind, amounts[i], TABLE_DECIMALS, texts[i]);
    if (renews_s(budget) != 0) {
        (void)utc_text(renews_s(budget), renews);
        renews[DATE_LENGTH] = '\0';
    }
    TABLE_ROW(table, table_bytes(table, budget->owner, ""), budget_name(budget->kind), texts[0], texts[1], texts[2],
              texts[3], renews);
}

/* Its grace, and what nobody else can use until its router is back, or an operator says that it won't be. */
static void add_note(struct table *table, const struct proto_budget_report *budget)
{
    char note[NOTE_BYTES] = "", grace[MONEY_BYTES];
    if (budget->grace > 0)
        snprintf(note, sizeof(note), "grace of %s while no leader responds",
                 budget_amount(budget->kind, budget->grace, grace));
    for (size_t i = 0, used = strlen(note); i < budget->purses_count && used < sizeof(note) / 2; i++) {
        const struct proto_purse_report *purse = &budget->purses[i];
        char amount[MONEY_BYTES], ledger[2 * LEDGER_BYTES + 1];
        if (purse->silent_ms < BUDGET_SILENT_MS || held_by(purse) == 0)
            continue;
        const bool in_minutes = purse->silent_ms >= 2 * MINUTE_MS;
        crypto_hex(ledger, purse->ledger.data, MIN_OF(purse->ledger.length, (size_t)LEDGER_BYTES));
        snprintf(note + used, sizeof(note) - used,
                 "%s%s held by a ledger of %.*s, silent for %" PRIu64 " %s: shoal budget release %s",
                 used > 0 ? "; " : "", budget_amount(budget->kind, held_by(purse), amount), (int)purse->router.length,
                 (const char *)purse->router.data, purse->silent_ms / (in_minutes ? MINUTE_MS : 1000),
                 in_minutes ? "min" : "s", ledger);
        used = strlen(note);
    }
    table_note(table, note);
}

/* After a restore the coordinators don't know what these were given since the backup. */
static void list_awaited(const struct proto_budgets *budgets, FILE *to)
{
    for (size_t i = 0; i < budgets->awaited_count; i++) {
        const struct proto_awaited_ledger *awaited = &budgets->awaited[i];
        char ledger[2 * LEDGER_BYTES + 1];
        fprintf(
            to,
            "%s%.*s has not reported its leases since the state was restored; if it is gone: shoal budget release %s\n",
            i == 0 ? "No new leases are granted on these budgets for now:\n" : "", (int)awaited->router.length,
            (const char *)awaited->router.data, write_ledger(awaited->ledger, ledger));
    }
}

static void list_table(const struct proto_budgets *budgets, size_t columns, FILE *to)
{
    struct table *table = table_headed("OWNER|BUDGET|#LIMIT|#SPENT|#LEFT|#HELD|RENEWS");
    for (size_t i = 0; i < budgets->budgets_count; i++) {
        add_budget(table, &budgets->budgets[i]);
        add_note(table, &budgets->budgets[i]);
    }
    const struct table_look look = {.width = columns};
    table_print_as(table, &look, to);
    table_free(table);
    list_awaited(budgets, to);
}

void budget_view_list(const struct proto_budgets *budgets, bool as_json, size_t columns, FILE *to)
{
    if (!as_json) {
        list_table(budgets, columns, to);
        return;
    }
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < budgets->budgets_count; i++) {
        json_output_line(json);
        write_json(json, budgets, &budgets->budgets[i]);
    }
    json_output_print(json, to);
}

bool budget_held_by(const struct proto_budgets *budgets, struct bytes ledger, struct budget_held *out)
{
    bool is_known = false;
    *out = (struct budget_held){0};
    for (size_t i = 0; i < budgets->awaited_count && !is_known; i++) {
        is_known = bytes_equal(budgets->awaited[i].ledger, ledger);
        out->router = budgets->awaited[i].router;
    }
    for (size_t i = 0; is_known && i < budgets->budgets_count; i++) { /* nobody knows: all of them */
        const struct proto_budget_report *budget = &budgets->budgets[i];
        uint64_t *sum = purse_is_of_tokens((enum purse_kind)budget->kind) ? &out->tokens : &out->money;
        *sum += MIN_OF(budget->limit, UINT64_MAX - *sum);
    }
    if (is_known) {
        out->silent_ms = UINT64_MAX;
        return true;
    }
    for (size_t i = 0; i < budgets->budgets_count; i++) {
        const struct proto_budget_report *budget = &budgets->budgets[i];
        for (size_t j = 0; j < budget->purses_count; j++) {
            const struct proto_purse_report *purse = &budget->purses[j];
            if (!bytes_equal(purse->ledger, ledger))
                continue;
            *(purse_is_of_tokens((enum purse_kind)budget->kind) ? &out->tokens : &out->money) += held_by(purse);
            out->silent_ms = purse->silent_ms;
            out->router = purse->router;
            is_known = true;
        }
    }
    return is_known;
}
