/* cli/tenants/budget: `shoal budget`: what a tenant or a key may use in a day, in a month or altogether. The coordinators hand the
 * money out to the routers, which spend it without asking; so what is lost with a router stays held until somebody who
 * knows says that it won't come back. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/input/url.h"
#include "base/input/value.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/tenants/budget_view.h"
#include "cli/tenants/owner.h"
#include "cli/tenants/price.h"

enum { LEDGER_BYTES = 16, WHAT_BYTES = 400 };

struct budget_options {
    struct manage_options manage; /* the first, as its rows want it */
    struct owner_options whose;
    const char *accept, *alert_url;
    const char *limits[BUDGET_KINDS]; /* as they were typed; NULL: not this one */
    bool removed[BUDGET_KINDS];
    uint64_t amounts[BUDGET_KINDS]; /* what `limits` say */
    const char *grace, *tokens_grace;
    bool awaited;
    uint64_t accepted;
    uint8_t ledger[LEDGER_BYTES];
};

/* clang-format off */
#define TENANT {"tenant", 't', OPTS_TEXT, offsetof(struct budget_options, whose.tenant), NULL, 0, 0, NULL, "TENANT", "Tenant that the budget applies to"}
#define KEY {"key", 'k', OPTS_TEXT, offsetof(struct budget_options, whose.key), NULL, 0, 0, NULL, "ID", "Or a single key, by its id or label in `shoal key ls`"}
#define MODEL {"model", 'm', OPTS_TEXT, offsetof(struct budget_options, whose.model), NULL, 0, 0, NULL, "MODEL", "Only for its use of this model; without a tenant or a key, for all tenants together"}
#define LIMIT(name, kind, value, help) \
    {name, 0, OPTS_TEXT, offsetof(struct budget_options, limits[kind]), NULL, 0, 0, NULL, value, help}
#define REMOVED(name, kind, help) \
    {name, 0, OPTS_FLAG, offsetof(struct budget_options, removed[kind]), NULL, 0, 0, NULL, NULL, help}
/* clang-format on */

/* A command's own check of its words, before it looks for a cluster. */
typedef enum status check_options(const struct manage *manage, struct budget_options *options, struct error *error);

static int run(const struct opts *opts, int argc, char **argv, check_options *check, manage_act *act)
{
    struct budget_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, opts, argc, argv, &options, &exit_code))
        return exit_code;
    if (check(&manage, &options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, act);
}

static enum status find_owner(struct manage *manage, struct owner *owner, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    return owner_find(manage, &options->whose, owner, error);
}

/* The owner's budgets as they are, one for each kind; those that there aren't have no owner. */
static enum status find_budgets(struct manage *manage, const char *owner, struct proto_budget_report out[BUDGET_KINDS],
                                struct error *error)
{
    const struct proto_budgets *budgets;
    const enum status status = operator_budgets(manage->channel, owner, manage_ms_left(manage), &budgets, error);
    memset(out, 0, BUDGET_KINDS * sizeof(*out));
    for (size_t i = 0; status == STATUS_OK && i < budgets->budgets_count; i++) {
        if (bytes_equal(budgets->budgets[i].owner, bytes_of_text(owner)))
            out[budgets->budgets[i].kind] = budgets->budgets[i];
    }
    return status;
}

static bool is_there(const struct proto_budget_report *budget)
{
    return budget->owner.length > 0;
}

/* Set. */

static const char no_alerts[] = "none";

static enum status check_alert_url(const char *url, struct error *error)
{
    const char *fault = url != NULL && strcmp(url, no_alerts) != 0 ? url_fault(bytes_of_text(url)) : NULL;
    return fault == NULL
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "--alert-url must be a URL such as https://alerts.example.com/shoal, or none: %.200s %s",
                           url, fault);
}

static enum status read_amount(const char *option, const char *text, bool of_tokens, uint64_t *out, struct error *error)
{
    if (!of_tokens)
        return money_read_amount(option, text, out, error);
    return value_count(text, out)
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "%s must be a number of tokens such as 20M, 200k or 5000, not %s",
                           option, text);
}

/* --grace is in the unit of the owner's budgets, which are not known yet. */
static enum status check_grace(const struct budget_options *options, struct error *error)
{
    uint64_t amount;
    if (options->grace != NULL && !value_count(options->grace, &amount) &&
        read_amount("--grace", options->grace, false, &amount, error) != STATUS_OK)
        return STATUS_INVALID;
    return options->tokens_grace != NULL ? read_amount("--tokens-grace", options->tokens_grace, true, &amount, error)
                                         : STATUS_OK;
}

static enum status check_set(const struct manage *manage, struct budget_options *options, struct error *error)
{
    (void)manage;
    bool is_any = options->grace != NULL || options->tokens_grace != NULL;
    enum status status = check_alert_url(options->alert_url, error);
    if (status == STATUS_OK && options->alert_url != NULL && options->whose.model != NULL)
        status = error_set(error, STATUS_INVALID,
                           "--alert-url applies to all budgets of a tenant or a key: leave out --model");
    if (status == STATUS_OK)
        status = check_grace(options, error);
    for (size_t kind = 0; kind < BUDGET_KINDS && status == STATUS_OK; kind++) {
        char option[32];
        const char *text = options->limits[kind];
        snprintf(option, sizeof(option), "--%s", budget_name(kind));
        is_any = is_any || text != NULL;
        if (text != NULL)
            status = read_amount(option, text, kind >= PROTO_BUDGET_DAY_TOKENS, &options->amounts[kind], error);
    }
    if (status == STATUS_OK)
        status = owner_check(&options->whose, "budget", options->alert_url != NULL && !is_any, error);
    return status == STATUS_OK && !is_any && options->alert_url == NULL
               ? error_set(error, STATUS_INVALID, "pass a limit, such as --month 500; see --help")
               : status;
}

/* What routers use or hold out of contact can't be taken from them by a lower limit. */
static enum status confirm_lower(struct manage *manage, const struct budget_options *options, const char *owner,
                                 const struct proto_budget_report now[BUDGET_KINDS], struct error *error)
{
    char what[BUDGET_KINDS * (OWNER_BYTES + WHAT_BYTES)] = "";
    for (size_t kind = 0, used = 0; kind < BUDGET_KINDS; kind++) {
        char limit[2 * MONEY_BYTES], spent[MONEY_BYTES], held[MONEY_BYTES];
        if (options->limits[kind] == NULL || !is_there(&now[kind]) ||
            options->amounts[kind] >= now[kind].spent + now[kind].held - now[kind].standing)
            continue;
        snprintf(what + used, sizeof(what) - used,
                 "%sFor %s, %s is already spent, and routers may spend %s more from their leases: %s is less.",
                 used > 0 ? " " : "", owner, budget_amount(kind, now[kind].spent, spent),
                 budget_amount(kind, now[kind].held, held), budget_phrase(kind, options->amounts[kind], limit));
        used = strlen(what);
    }
    return what[0] != '\0' ? manage_confirm(manage, what, error) : STATUS_OK;
}

static enum status put(struct manage *manage, const struct owner *owner, size_t kind, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    char phrase[2 * MONEY_BYTES];
    const struct proto_cmd_budget_put command = {
        .owner = bytes_of_text(owner->holder), .model = owner->model, .kind = kind, .limit = options->amounts[kind]};
    const enum status status = manage_propose(manage, PROTO_CMD_BUDGET_PUT, &command, error);
    if (status == STATUS_OK)
        fprintf(stderr, "%s may use %s\n", owner->name, budget_phrase(kind, options->amounts[kind], phrase));
    else
        error_prefix(error, "--%s", budget_name(kind));
    return status;
}

/* Of the owner's budgets, or of all that have no address of their own. */
static enum status put_alert(struct manage *manage, const char *owner, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    const bool is_none = strcmp(options->alert_url, no_alerts) == 0;
    const struct proto_cmd_alert_put command = {
        .alert = {.owner = bytes_of_text(owner), .url = bytes_of_text(is_none ? "" : options->alert_url)}};
    const enum status status = manage_propose(manage, PROTO_CMD_ALERT_PUT, &command, error);
    if (status == STATUS_OK)
        fprintf(stderr, "budgets of %s: %.*s%s\n", owner[0] != '\0' ? owner : "everybody",
                is_none ? 0 : (int)url_host_length(options->alert_url), options->alert_url,
                is_none ? "no alert URL of their own" : " is notified when 50, 80 and 100 % are used");
    return status;
}

/* Money is spent only where tokens have a price. */
static void tell_of_prices(struct manage *manage)
{
    const struct proto_wanted *wanted;
    if (manage_wanted_without_keys(manage, &wanted, NULL) == STATUS_OK)
        price_warn_of_unpriced(wanted, NULL);
}

static bool sets_money(const struct budget_options *options)
{
    bool is_money = false;
    for (size_t kind = 0; kind < PROTO_BUDGET_DAY_TOKENS; kind++)
        is_money = is_money || options->limits[kind] != NULL;
    return is_money;
}

/* The commands for --grace and --tokens-grace; those without an owner are not wanted. An owner that has only token budgets
 * takes --grace as tokens. */
static enum status plan_grace(const struct budget_options *options, const struct owner *owner,
                              const struct proto_budget_report now[BUDGET_KINDS], struct proto_cmd_grace_put out[2],
                              struct error *error)
{
    bool has[2] = {false, false}; /* budgets of money, of tokens */
    for (size_t kind = 0; kind < BUDGET_KINDS; kind++)
        has[kind >= PROTO_BUDGET_DAY_TOKENS] |= options->limits[kind] != NULL || is_there(&now[kind]);
    const char *const names[2] = {"--grace", "--tokens-grace"}, *const texts[2] = {options->grace,
                                                                                   options->tokens_grace};
    enum status status = STATUS_OK;
    for (size_t i = 0; i < 2 && status == STATUS_OK; i++) {
        const bool of_tokens = i == 1 || (!has[0] && has[1] && options->tokens_grace == NULL);
        out[i] = (struct proto_cmd_grace_put){.owner = bytes_of_text(texts[i] != NULL ? owner->holder : ""),
                                              .model = owner->model,
                                              .of_tokens = of_tokens};
        status = texts[i] != NULL ? read_amount(names[i], texts[i], of_tokens, &out[i].amount, error) : STATUS_OK;
        if (status == STATUS_OK && out[i].amount > 0 && !has[of_tokens])
            status = error_set(error, STATUS_NOT_FOUND, "%s has no %s budget for %s to apply to: pass one, such as %s",
                               owner->name, of_tokens ? "token" : "money", names[i],
                               of_tokens ? "--tokens-day 20M" : "--month 500");
    }
    return status;
}

static enum status put_grace(struct manage *manage, const char *owner, const struct proto_cmd_grace_put *command,
                             struct error *error)
{
    char amount[MONEY_BYTES];
    const enum status status = manage_propose(manage, PROTO_CMD_GRACE_PUT, command, error);
    if (status == STATUS_OK)
        fprintf(stderr, "%s may exceed each %s budget by %s%s while no leader responds\n", owner,
                command->of_tokens ? "token" : "money",
                budget_amount(command->of_tokens ? PROTO_BUDGET_DAY_TOKENS : PROTO_BUDGET_DAY, command->amount, amount),
                command->of_tokens ? " tokens" : "");
    return status;
}

/* A limit holds once the leader has counted the period's earlier usage, and has recalled the standing shares that exceed it. */
static enum status await_limits(struct manage *manage, const char *owner, struct proto_budget_report now[BUDGET_KINDS],
                                struct error *error)
{
    for (;; manage_pause(manage)) {
        const char *why = NULL;
        const enum status status = find_budgets(manage, owner, now, error);
        for (size_t kind = 0; kind < BUDGET_KINDS; kind++) {
            if (now[kind].is_uncounted)
                why = "the earlier usage is still being counted";
            else if (now[kind].standing > 0 && now[kind].spent + now[kind].held > now[kind].limit)
                why = "routers still hold more than it allows";
        }
        if (status != STATUS_OK || why == NULL)
            return status;
        if (manage_is_late(manage))
            return error_set(error, STATUS_TIMEOUT, "the limit is set, but %s; `shoal budget show` has the amount",
                             why);
    }
}

static void tell_of_earlier_usage(const char *owner, const struct proto_budget_report *budget)
{
    char spent[2 * MONEY_BYTES];
    if (budget->spent > 0)
        fprintf(stderr, "%s has already used %s%s of --%s%s\n", owner,
                budget_amount(budget->kind, budget->spent, spent),
                budget->kind >= PROTO_BUDGET_DAY_TOKENS ? " tokens" : "", budget_name(budget->kind),
                budget->spent >= budget->limit
                    ? ", so its requests are refused from now on; a higher limit serves them again"
                    : "");
}

/* Routers hear of a grace amount, of a budget when it is new, and of its limit never. New ones come last, since the wait is for the last. */
static enum status set(struct manage *manage, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    struct owner whose;
    const char *const owner = whose.name;
    struct proto_budget_report now[BUDGET_KINDS];
    struct proto_cmd_grace_put grace[2];
    bool is_known[BUDGET_KINDS], is_new = false, is_lower = false;
    enum status status = find_owner(manage, &whose, error);
    if (status == STATUS_OK)
        status = find_budgets(manage, owner, now, error);
    if (status == STATUS_OK)
        status = plan_grace(options, &whose, now, grace, error);
    if (status == STATUS_OK)
        status = confirm_lower(manage, options, owner, now, error);
    if (status == STATUS_OK && options->alert_url != NULL)
        status = put_alert(manage, owner, error);
    for (size_t kind = 0; kind < BUDGET_KINDS && status == STATUS_OK; kind++) {
        is_known[kind] = is_there(&now[kind]);
        if (options->limits[kind] != NULL && is_known[kind]) {
            is_lower = is_lower || options->amounts[kind] < now[kind].limit;
            status = put(manage, &whose, kind, error);
        }
    }
    for (size_t i = 0; i < COUNT_OF(grace) && status == STATUS_OK; i++) {
        if (grace[i].owner.length > 0) {
            status = put_grace(manage, owner, &grace[i], error);
            is_new = true;
        }
    }
    for (size_t kind = 0; kind < BUDGET_KINDS && status == STATUS_OK; kind++) {
        if (options->limits[kind] != NULL && !is_known[kind]) {
            status = put(manage, &whose, kind, error);
            is_new = is_lower = true;
        }
    }
    if (status == STATUS_OK && is_lower)
        status = await_limits(manage, owner, now, error);
    for (size_t kind = 0; kind < BUDGET_KINDS && status == STATUS_OK; kind++) {
        if (options->limits[kind] != NULL && !is_known[kind])
            tell_of_earlier_usage(owner, &now[kind]);
    }
    if (status == STATUS_OK && sets_money(options))
        tell_of_prices(manage);
    return status == STATUS_OK && is_new ? manage_tell_routers(manage, error) : status;
}

static int budget_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        TENANT,
        KEY,
        MODEL,
        LIMIT("month", PROTO_BUDGET_MONTH, "AMOUNT", "Spending limit per month"),
        LIMIT("day", PROTO_BUDGET_DAY, "AMOUNT", "Spending limit per day"),
        LIMIT("total", PROTO_BUDGET_TOTAL, "AMOUNT", "Total spending limit"),
        LIMIT("tokens-month", PROTO_BUDGET_MONTH_TOKENS, "TOKENS",
              "Token limit per month, input plus output: 20M, 200k"),
        LIMIT("tokens-day", PROTO_BUDGET_DAY_TOKENS, "TOKENS", "Token limit per day"),
        LIMIT("tokens-total", PROTO_BUDGET_TOTAL_TOKENS, "TOKENS", "Total token limit"),
        {"grace", 0, OPTS_TEXT, offsetof(struct budget_options, grace), NULL, 0, 0, NULL, "AMOUNT",
         "Amount by which each spending limit may be exceeded while no leader responds; tokens, if there are only "
         "token limits"},
        {"tokens-grace", 0, OPTS_TEXT, offsetof(struct budget_options, tokens_grace), NULL, 0, 0, NULL, "TOKENS",
         "Tokens by which each token limit may be exceeded while no leader responds"},
        {"alert-url", 0, OPTS_TEXT, offsetof(struct budget_options, alert_url), NULL, 0, 0, NULL, "URL",
         "Webhook to POST to at 50, 80 and 100 % of a budget; none: no alerts"},
        MANAGE_DIR,
        MANAGE_YES,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal budget set --tenant TENANT|--key ID [options]",
        .summary = "Sets budgets for a tenant or a key. Budgets that you omit are unchanged.",
        .details =
            "AMOUNT is in the currency of `shoal price`. Days and months are in UTC. A new budget counts what\n"
            "was already used in its day or month, and a total one all recorded usage.\n"
            "If several budgets apply, all are enforced. Without a tenant or key, --alert-url sets the default\n"
            "for those that have none of their own.\n"
            "\n"
            "Without a leader, routers serve from their standing shares and then refuse, so nothing is overspent.\n"
            "A grace amount keeps them serving for that much more; 0 removes it.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal budget set --tenant search --month 500\n"
                    "  shoal budget set --tenant search --grace 20\n"
                    "  shoal budget set --tenant search --model qwen3-235b --month 100\n"
                    "  shoal budget set --key 9f2c41d07ab3 --tokens-day 20M",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, check_set, set);
}

/* Show. */

static enum status check_show(const struct manage *manage, struct budget_options *options, struct error *error)
{
    (void)manage;
    return owner_check(&options->whose, "budget", true, error);
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    struct owner whose;
    const char *const owner = whose.name;
    const struct proto_budgets *budgets;
    enum status status = find_owner(manage, &whose, error);
    if (status == STATUS_OK)
        status = operator_budgets(manage->channel, owner, manage_ms_left(manage), &budgets, error);
    if (status == STATUS_OK) {
        budget_view_list(budgets, manage->options->output == MANAGE_JSON, terminal_columns(stdout, 0), stdout);
        if (budgets->budgets_count == 0 && manage->options->output != MANAGE_JSON)
            fprintf(stderr, "There is no budget%s%s; to set one: shoal budget set --%s --month 500\n",
                    owner[0] != '\0' ? " for " : "", owner, options->whose.key != NULL ? "key ID" : "tenant NAME");
        bool is_money = false;
        for (size_t i = 0; i < budgets->budgets_count; i++)
            is_money = is_money || budgets->budgets[i].kind < PROTO_BUDGET_DAY_TOKENS;
        if (is_money && fflush(stdout) == 0)
            tell_of_prices(manage);
    }
    return status;
}

static int budget_show(int argc, char **argv)
{
    static const struct opts_entry entries[] = {TENANT, KEY, MODEL, MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {
        .usage = "shoal budget show [options]",
        .summary = "Shows all budgets, or those of a tenant or a key.",
        .details =
            "LEFT is the remaining budget, and HELD the part of it that is leased to routers. Unresponsive routers\n"
            "that hold a lease are listed below the table.",
        .examples = "  shoal budget show --tenant search",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, check_show, show);
}

/* Remove. */

static enum status check_remove(const struct manage *manage, struct budget_options *options, struct error *error)
{
    (void)manage;
    bool is_any = false;
    for (size_t kind = 0; kind < BUDGET_KINDS; kind++)
        is_any = is_any || options->removed[kind];
    const enum status status = owner_check(&options->whose, "budget", false, error);
    return status == STATUS_OK && !is_any
               ? error_set(error, STATUS_INVALID, "pass the budget to remove, such as --month; see --help")
               : status;
}

static enum status remove_budgets(struct manage *manage, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    struct owner whose;
    const char *const owner = whose.name;
    char what[OWNER_BYTES + BUDGET_KINDS * WHAT_BYTES];
    struct proto_budget_report now[BUDGET_KINDS];
    size_t used = 0;
    enum status status = find_owner(manage, &whose, error);
    if (status == STATUS_OK)
        status = find_budgets(manage, owner, now, error);
    snprintf(what, sizeof(what), "%s will no longer be limited to ", owner);
    for (size_t kind = 0; kind < BUDGET_KINDS && status == STATUS_OK; kind++) {
        char phrase[2 * MONEY_BYTES];
        if (!options->removed[kind])
            continue;
        if (!is_there(&now[kind]))
            return error_set(error, STATUS_NOT_FOUND, "%s has no budget --%s; `shoal budget show` lists them", owner,
                             budget_name(kind));
        const size_t length = strlen(what);
        snprintf(what + length, sizeof(what) - length, "%s%s", used++ > 0 ? ", " : "",
                 budget_phrase(kind, now[kind].limit, phrase));
    }
    const size_t length = strlen(what);
    snprintf(what + length, sizeof(what) - length, ".");
    if (status == STATUS_OK)
        status = manage_confirm(manage, what, error);
    for (size_t kind = 0; kind < BUDGET_KINDS && status == STATUS_OK; kind++) {
        const struct proto_cmd_budget_remove command = {
            .owner = bytes_of_text(whose.holder), .model = whose.model, .kind = kind};
        if (options->removed[kind])
            status = manage_propose(manage, PROTO_CMD_BUDGET_REMOVE, &command, error);
    }
    if (status == STATUS_OK && (status = manage_tell_routers(manage, error)) == STATUS_OK)
        fprintf(stderr, "%s\n", what);
    return status;
}

static int budget_remove(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        TENANT,
        KEY,
        MODEL,
        REMOVED("month", PROTO_BUDGET_MONTH, "Spending limit per month"),
        REMOVED("day", PROTO_BUDGET_DAY, "Spending limit per day"),
        REMOVED("total", PROTO_BUDGET_TOTAL, "Total spending limit"),
        REMOVED("tokens-month", PROTO_BUDGET_MONTH_TOKENS, "Token limit per month"),
        REMOVED("tokens-day", PROTO_BUDGET_DAY_TOKENS, "Token limit per day"),
        REMOVED("tokens-total", PROTO_BUDGET_TOTAL_TOKENS, "Total token limit"),
        MANAGE_DIR,
        MANAGE_YES,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal budget remove --tenant TENANT|--key ID [options]",
                                     .summary = "Removes the given budgets from a tenant or a key.",
                                     .details = "If a budget is set again, all usage of its period counts.\n"
                                                "\n" COMMAND_EXIT_CODES,
                                     .examples = "  shoal budget remove --tenant search --month",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    return run(&opts, argc, argv, check_remove, remove_budgets);
}

/* Release. */

static enum status check_release(const struct manage *manage, struct budget_options *options, struct error *error)
{
    if (options->awaited == (manage->words_count > 0))
        return error_set(error, STATUS_INVALID, "pass either a LEDGER from `shoal budget show`, or --awaited");
    if (!options->awaited && crypto_unhex(options->ledger, sizeof(options->ledger), manage->words[0]) != STATUS_OK)
        return error_set(error, STATUS_INVALID, "LEDGER must be 32 hexadecimal digits from `shoal budget show`, not %s",
                         manage->words[0]);
    return options->accept != NULL ? money_read_amount("--accept", options->accept, &options->accepted, error)
                                   : STATUS_OK;
}

/* "1.50 and 2000 tokens"; returns `out`. */
static const char *write_held(const struct budget_held *held, char out[WHAT_BYTES])
{
    char money[MONEY_BYTES];
    const int length = snprintf(out, WHAT_BYTES, "%s", money_write(held->money, 0, money));
    if (held->tokens > 0)
        snprintf(out + length, WHAT_BYTES - (size_t)length, " and %" PRIu64 " tokens", held->tokens);
    return out;
}

/* The operator repeats the amount, or accepts any with --yes. `risk` says when it would be overspent. */
static enum status check_accepted(const struct manage *manage, const char *risk, const struct budget_held *held,
                                  struct error *error)
{
    char amount[WHAT_BYTES], money[MONEY_BYTES];
    const struct budget_options *options = (const void *)manage->options;
    if (options->accept != NULL ? options->accepted >= held->money : options->manage.yes) {
        return STATUS_OK;
    }
    (void)error_set(error, STATUS_CANCELLED,
                    "%s, budgets may be overspent by %s. Nothing was done: pass --accept %s to confirm", risk,
                    write_held(held, amount), money_write(held->money, 0, money));
    return manage_unconfirmed(manage, error);
}

static enum status release_one(struct manage *manage, const struct proto_budgets *budgets, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    const struct bytes ledger = bytes_of(options->ledger, sizeof(options->ledger));
    struct budget_held held;
    char text[WHAT_BYTES];
    if (!budget_held_by(budgets, ledger, &held))
        return error_set(error, STATUS_NOT_FOUND,
                         "no budget has a lease for this ledger; `shoal budget show -o json` lists them");
    const int name_length = (int)held.router.length;
    const char *name = (const char *)held.router.data;
    if (held.silent_ms < BUDGET_SILENT_MS)
        return error_set(error, STATUS_INVALID,
                         "router %.*s is using this ledger, and returns its leases automatically", name_length, name);
    snprintf(text, sizeof(text), "If router %.*s is still running somewhere", name_length, name);
    const struct proto_cmd_ledger_release command = {.ledger = ledger,
                                                     .accepted = MAX_OF(options->accepted, held.money)};
    enum status status = check_accepted(manage, text, &held, error);
    if (status == STATUS_OK &&
        (status = manage_propose(manage, PROTO_CMD_LEDGER_RELEASE, &command, error)) == STATUS_OK)
        fprintf(stderr, "released %s; this ledger is permanently closed\n", write_held(&held, text));
    return status;
}

/* The leader refuses a ledger that it hears, and all of them just after its election. Both pass in a moment: the ledger
 * reports, or its silence counts. */
static enum status release_awaited(struct manage *manage, const struct proto_budgets *budgets, struct error *error)
{
    enum status status = STATUS_OK;
    if (budgets->awaited_count == 0)
        fprintf(stderr, "No router is awaited: there is nothing to release\n");
    while (status == STATUS_OK && budgets->awaited_count > 0) {
        const struct proto_awaited_ledger *awaited = &budgets->awaited[0];
        uint8_t ledger[LEDGER_BYTES] = {0};
        char router[WHAT_BYTES / 4], risk[WHAT_BYTES];
        struct budget_held held;
        memcpy(ledger, awaited->ledger.data, MIN_OF(awaited->ledger.length, sizeof(ledger)));
        snprintf(router, sizeof(router), "%.*s", (int)awaited->router.length, (const char *)awaited->router.data);
        snprintf(risk, sizeof(risk), "What %s%s spent since the backup is not known. At worst", router,
                 budgets->awaited_count > 1 ? " and others" : "");
        (void)budget_held_by(budgets, awaited->ledger, &held);
        const struct proto_cmd_ledger_release command = {.ledger = bytes_of(ledger, sizeof(ledger)),
                                                         .accepted = held.money};
        if ((status = check_accepted(manage, risk, &held, error)) != STATUS_OK)
            return status;
        status = manage_propose(manage, PROTO_CMD_LEDGER_RELEASE, &command, error);
        const bool passes = (status == STATUS_BUSY || status == STATUS_UNREACHABLE) && !manage_is_late(manage);
        if (status == STATUS_OK)
            fprintf(stderr, "released the ledger of %s; budgets no longer wait for it\n", router);
        else if (passes)
            manage_pause(manage);
        if (status == STATUS_OK || passes)
            status = operator_budgets(manage->channel, "", manage_ms_left(manage), &budgets, error);
    }
    return status;
}

static enum status release(struct manage *manage, struct error *error)
{
    const struct budget_options *options = (const void *)manage->options;
    const struct proto_budgets *budgets;
    const enum status status = operator_budgets(manage->channel, "", manage_ms_left(manage), &budgets, error);
    return status == STATUS_OK ? (options->awaited ? release_awaited : release_one)(manage, budgets, error) : status;
}

static int budget_release(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"accept", 0, OPTS_TEXT, offsetof(struct budget_options, accept), NULL, 0, 0, NULL, "AMOUNT",
         "Overspending to accept in case the router is still running; without it, the command only shows the amount"},
        {"awaited", 0, OPTS_FLAG, offsetof(struct budget_options, awaited), NULL, 0, 0, NULL, NULL,
         "Release all ledgers that have not reported since a restore"},
        MANAGE_DIR,
        MANAGE_YES,
        MANAGE_DO_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal budget release [options] LEDGER|--awaited",
        .summary = "Releases the budget leases of a lost router.",
        .details =
            "A ledger is a router's usage journal. A router that is killed resumes its ledger automatically. If its "
            "machine loses power or is gone,\n"
            "it starts a new one, and the old ledger's leases stay held until the end of the day or month, or until\n"
            "you release them. `shoal budget show` lists such ledgers.\n"
            "\n"
            "After a restore, no leases are granted until every ledger in the backup has reported or is released.\n"
            "--yes accepts any amount.\n"
            "\n" COMMAND_EXIT_CODES,
        .examples = "  shoal budget release 5d1e7c0a9b3f4e62a8c4d2f01b7e9a36 --accept 1.50\n"
                    "  shoal budget release --awaited --accept 500",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    return run(&opts, argc, argv, check_release, release);
}

const struct command budget_commands[] = {
    {"set", "Set budgets for a tenant or a key", budget_set},
    {"show", "Show spent and remaining budgets", budget_show},
    {"remove", "Remove budgets", budget_remove},
    {"release", "Release a lost router's budget leases", budget_release},
    {NULL, NULL, NULL},
};
