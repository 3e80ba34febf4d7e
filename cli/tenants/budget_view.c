/* cli/tenants/budget_view.c: see budget_view.h. */
#include "cli/tenants/budget_view.h"

#include <inttypes.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crypto.h"
#include "cli/common/json_member.h"
#include "cli/common/table.h"
#include "cli/common/times.h"
#include "sched/quota/purse.h"

enum {
    OUTPUT_MAX = 256 << 20,
    OWNER_BYTES = 81,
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
static void write_member(struct buf *out, const char *key, uint64_t kind, uint64_t amount)
{
    char text[MONEY_BYTES];
    const char *quote = purse_is_of_tokens((enum purse_kind)kind) ? "" : "\"";
    buf_printf(out, ", \"%s\": %s%s%s", key, quote, budget_amount(kind, amount, text), quote);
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

static void write_json(struct buf *out, const struct proto_budgets *budgets, const struct proto_budget_report *budget)
{
    buf_append_u8(out, '{');
    json_member_text(out, "owner", budget->owner);
    if (budget->model.length > 0) {
        buf_append_text(out, ", ");
        json_member_text(out, "model", budget->model);
    }
    buf_printf(out, ", \"budget\": \"%s\"", budget_name(budget->kind));
    write_member(out, "limit", budget->kind, budget->limit);
    write_member(out, "spent", budget->kind, budget->spent);
    write_member(out, "left", budget->kind, left_of(budget));
    write_member(out, "held", budget->kind, budget->held);
    write_member(out, "grace", budget->kind, budget->grace);
    buf_append_text(out, ", ");
    json_member_time(out, "renews", renews_s(budget));
    buf_append_text(out, ", ");
    json_member_text(out, "alert_url", alert_url(budgets, budget->model.length > 0 ? budget->holder : budget->owner));
    buf_append_text(out, ", \"routers\": [");
    for (size_t i = 0; i < budget->purses_count; i++) {
        const struct proto_purse_report *purse = &budget->purses[i];
        char ledger[2 * LEDGER_BYTES + 1];
        crypto_hex(ledger, purse->ledger.data, MIN_OF(purse->ledger.length, (size_t)LEDGER_BYTES));
        buf_append_text(out, i > 0 ? ", {" : "{");
        json_member_text(out, "router", purse->router);
        buf_printf(out, ", \"ledger\": \"%s\"", ledger);
        write_member(out, "spent", budget->kind, purse->spent);
        write_member(out, "held", budget->kind, held_by(purse));
        buf_printf(out, ", \"heard\": %s}", purse->silent_ms < BUDGET_SILENT_MS ? "true" : "false");
    }
    buf_append_text(out, "], \"awaited\": [");
    for (size_t i = 0; i < budgets->awaited_count; i++) {
        char ledger[2 * LEDGER_BYTES + 1];
        buf_append_text(out, i > 0 ? ", {" : "{");
        json_member_text(out, "router", budgets->awaited[i].router);
        buf_printf(out, ", \"ledger\": \"%s\"}", write_ledger(budgets->awaited[i].ledger, ledger));
    }
    buf_append_text(out, "]}");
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
    char owner[OWNER_BYTES], texts[COUNT_OF(amounts)][MONEY_BYTES], renews[TIMES_BYTES] = "never";
    snprintf(owner, sizeof(owner), "%.*s", (int)budget->owner.length, (const char *)budget->owner.data);
    for (size_t i = 0; i < COUNT_OF(amounts); i++)
        (void)write_amount(budget->kind, amounts[i], TABLE_DECIMALS, texts[i]);
    if (renews_s(budget) != 0) {
        (void)times_write(renews_s(budget), renews);
        renews[DATE_LENGTH] = '\0';
    }
    const char *const cells[] = {owner, budget_name(budget->kind), texts[0], texts[1], texts[2], texts[3], renews};
    table_add(table, cells);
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
    const char *const head[] = {"OWNER", "BUDGET", "LIMIT", "SPENT", "LEFT", "HELD", "RENEWS"};
    struct table *table = table_new(COUNT_OF(head));
    for (size_t i = 2; i < 6; i++)
        table->is_number[i] = true;
    table_add(table, head);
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
    struct buf out;
    buf_init(&out, OUTPUT_MAX);
    for (size_t i = 0; i < budgets->budgets_count; i++) {
        buf_append_text(&out, i > 0 ? ",\n " : "");
        write_json(&out, budgets, &budgets->budgets[i]);
    }
    fprintf(to, "[%s]\n", buf_text(&out));
    buf_free(&out);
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
