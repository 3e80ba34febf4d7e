/* cli/tenants/price: `shoal price`: what the tokens of each model cost. A request pays the prices that it was admitted with. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/input/value.h"
#include "base/os/terminal.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "cli/tenants/price.h"
#include "operate/money.h"
#include "proto/passed.h"
#include "proto/provider_price.h"
#include "proto/settings.h"

enum { PRICES_OUTPUT_MAX = 1 << 20 };

struct prices {
    uint64_t input, cached, output; /* of a token; UINT64_MAX: as it is, here and below */
    uint64_t pinned;                /* of a token-hour */
    uint64_t batch_discount;        /* in percent */
    uint64_t write, long_input, long_output, long_tokens;
};

struct price_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *input, *cached, *output, *pinned, *minute, *batch_discount;
    const char *write, *long_input, *long_output, *long_after;
    struct prices prices; /* what these say */
};

static enum status read_one(const char *option, const char *text, uint64_t *price, struct error *error)
{
    uint64_t amount;
    *price = UINT64_MAX;
    const enum status status = text != NULL ? money_read(option, text, &amount, error) : STATUS_OK;
    if (text != NULL && status == STATUS_OK) {
        *price = amount / MONEY_PRICED_TOKENS;
    }
    return status;
}

static enum status read_discount(const char *text, uint64_t *percent, struct error *error)
{
    char *end = NULL;
    *percent = text != NULL ? strtoull(text, &end, 10) : UINT64_MAX;
    if (text != NULL && (end == text || *percent > 100 || (strcmp(end, "") != 0 && strcmp(end, "%") != 0))) {
        return error_set(error, STATUS_INVALID, "--batch-discount takes a whole percentage, such as 50%%, not '%s'",
                         text);
    }
    return STATUS_OK;
}

static enum status read_minute(struct price_options *options, struct error *error)
{
    if (options->input != NULL) {
        return error_set(error, STATUS_INVALID,
                         "give --minute or --input, not both: a minute of audio counts as %d input tokens",
                         PASSED_MINUTE_TOKENS);
    }
    const enum status status = read_one("--minute", options->minute, &options->prices.input, error);
    options->prices.input *= MONEY_PRICED_TOKENS / PASSED_MINUTE_TOKENS;
    return status == STATUS_OK && options->prices.input > UINT64_C(4000000000)
               ? error_set(error, STATUS_INVALID, "--minute may be at most 400")
               : status;
}

static enum status read_prices(struct price_options *options, struct error *error)
{
    struct prices *prices = &options->prices;
    const struct {
        const char *option, *text;
        uint64_t *price;
    } rows[] = {{"--input", options->input, &prices->input},
                {"--cached", options->cached, &prices->cached},
                {"--output", options->output, &prices->output},
                {"--pinned", options->pinned, &prices->pinned},
                {"--cache-write", options->write, &prices->write},
                {"--long-input", options->long_input, &prices->long_input},
                {"--long-output", options->long_output, &prices->long_output}};
    bool is_any = options->minute != NULL || options->batch_discount != NULL || options->long_after != NULL;
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        is_any |= rows[i].text != NULL;
        if (read_one(rows[i].option, rows[i].text, rows[i].price, error) != STATUS_OK) {
            return error->status;
        }
    }
    if (!is_any) {
        return error_set(error, STATUS_INVALID, "pass a price, such as --input 0.15 --output 0.60; see --help");
    }
    prices->long_tokens = UINT64_MAX;
    if (options->long_after != NULL && !value_count(options->long_after, &prices->long_tokens)) {
        return error_set(error, STATUS_INVALID, "--long-after takes a number of tokens, such as 200k, not '%s'",
                         options->long_after);
    }
    const enum status status = options->minute != NULL ? read_minute(options, error) : STATUS_OK;
    return status == STATUS_OK ? read_discount(options->batch_discount, &prices->batch_discount, error) : status;
}

bool price_is_any(const struct proto_wanted *wanted)
{
    bool is_any = false;
    for (size_t i = 0; i < wanted->models_count; i++) {
        is_any = is_any || settings_have_price(&wanted->models[i]) || wanted->models[i].price_pinned != 0;
    }
    return is_any;
}

static bool has_money_budgets(const struct proto_wanted *wanted)
{
    uint64_t budgets = 0;
    for (size_t i = 0; i < wanted->tenants_count; i++) {
        budgets |= wanted->tenants[i].budgets;
    }
    for (size_t i = 0; i < wanted->keys_count; i++) {
        budgets |= wanted->keys[i].budgets;
    }
    return (budgets & ((1U << PROTO_BUDGET_DAY_TOKENS) - 1)) != 0;
}

void price_warn_of_unpriced(const struct proto_wanted *wanted, const char *only)
{
    struct buf text;
    size_t count = 0;
    buf_init(&text, PRICES_OUTPUT_MAX);
    for (size_t i = 0; i < wanted->models_count; i++) {
        const struct proto_view_model *model = &wanted->models[i];
        if (settings_have_price(model) || (only != NULL && !bytes_is(model->name, only))) {
            continue;
        }
        if (settings_are_of_provider(model)) {
            fprintf(stderr,
                    "Model %.*s serves nobody until it has its provider's prices, and a tenant consents:\n"
                    "  shoal price set %.*s --input PRICE --output PRICE\n  shoal tenant set TENANT --providers on\n",
                    (int)model->name.length, (const char *)model->name.data, (int)model->name.length,
                    (const char *)model->name.data);
        } else {
            buf_append_text(&text, count++ > 0 ? ", " : "");
            buf_append_bytes(&text, model->name);
        }
    }
    if (count > 0 && (only == NULL || has_money_budgets(wanted))) {
        fprintf(stderr,
                "%s%s %s no price, so money budgets do not limit %s; to set one: shoal price set %s --input 0.15 "
                "--output 0.60\n",
                count > 1 ? "Models " : "Model ", buf_text(&text), count > 1 ? "have" : "has",
                count > 1 ? "them" : "it", count > 1 ? "MODEL" : buf_text(&text));
    }
    buf_free(&text);
}

static void take(uint64_t *setting, uint64_t given)
{
    *setting = given != UINT64_MAX ? given : *setting;
}

/* Cached input is never free by an oversight: until it has a price, it costs what other input does. */
static void apply(const struct prices *prices, struct proto_view_model *model)
{
    const bool follows = prices->cached == UINT64_MAX && (model->cached_follows || !settings_have_price(model));
    take(&model->price_input, prices->input);
    take(&model->price_output, prices->output);
    take(&model->price_pinned, prices->pinned);
    take(&model->batch_discount, prices->batch_discount);
    take(&model->price_write, prices->write);
    take(&model->long_tokens, prices->long_tokens);
    take(&model->long_input, prices->long_input);
    take(&model->long_output, prices->long_output);
    model->price_cached = prices->cached != UINT64_MAX ? prices->cached
                          : follows                    ? model->price_input
                                                       : model->price_cached;
    model->cached_follows = follows && settings_have_price(model);
}

static const char *write_price(uint64_t price, char out[MONEY_BYTES])
{
    return money_write(price * MONEY_PRICED_TOKENS, 0, out);
}

static void say(const char *name, const struct proto_view_model *model)
{
    char input[MONEY_BYTES], cached[MONEY_BYTES], output[MONEY_BYTES];
    fprintf(stderr, "a million tokens of %s cost %s input, %s cached input, %s output\n", name,
            write_price(model->price_input, input), write_price(model->price_cached, cached),
            write_price(model->price_output, output));
    if (model->price_cached > model->price_input) {
        fprintf(stderr, "Warning: cached input costs more than other input; --cached changes that\n");
    }
    if (model->price_pinned != 0) {
        fprintf(stderr, "pinning a million tokens for an hour costs %s\n", write_price(model->price_pinned, input));
    }
    const struct provider_price price = provider_price_of(model);
    if (model->price_write != 0) {
        fprintf(stderr, "writing a million tokens to its cache costs %s\n", write_price(model->price_write, input));
    }
    if (model->long_tokens != 0) {
        fprintf(stderr, "requests with more than %llu input tokens pay %s input, %s cached input, %s output\n",
                (unsigned long long)model->long_tokens, write_price(price.high.input, input),
                write_price(price.high.cached, cached), write_price(price.high.output, output));
    }
    if (model->batch_discount != 0) {
        fprintf(stderr, "batches pay %u%% less\n", (unsigned)model->batch_discount);
    }
}

/* Proposes the prices for the model as it was read, so that others who change it meanwhile keep what is theirs. */
static enum status set(struct manage *manage, struct error *error)
{
    const struct price_options *options = (const void *)manage->options;
    const char *name = manage->words[0];
    struct proto_cmd_model_put command;
    enum status status;
    do {
        const struct proto_wanted *wanted;
        if ((status = manage_wanted(manage, &wanted, error)) != STATUS_OK) {
            return status;
        }
        const struct proto_view_model *model = NULL;
        model = manage_find_model(wanted, bytes_of_text(name));
        if (model == NULL) {
            return manage_unknown("model", name, wanted->models, sizeof(wanted->models[0]), wanted->models_count,
                                  error);
        }
        command = (struct proto_cmd_model_put){.model = *model, .expected_index = model->changed_index};
        command.model.changed_index = 0; /* the coordinators' to say */
        apply(&options->prices, &command.model);
        if (settings_check_hosted(&command.model, error) != STATUS_OK) {
            return error->status;
        }
        status = manage_propose(manage, PROTO_CMD_MODEL_PUT, &command, error);
    } while (status == STATUS_CONFLICT && !manage_is_late(manage));
    if (status == STATUS_OK && (status = manage_tell_routers(manage, error)) == STATUS_OK) {
        say(name, &command.model);
        if (options->minute != NULL) {
            fprintf(stderr, "a minute of audio counts as %d input tokens, and costs %s\n", PASSED_MINUTE_TOKENS,
                    options->minute);
        }
    }
    return status;
}

static int price_set(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"input", 0, OPTS_TEXT, offsetof(struct price_options, input), NULL, 0, 0, NULL, "PRICE",
         "Price per million input tokens"},
        {"cached", 0, OPTS_TEXT, offsetof(struct price_options, cached), NULL, 0, 0, NULL, "PRICE",
         "Price per million input tokens served from the prefix cache (until you give it, it follows --input)"},
        {"output", 0, OPTS_TEXT, offsetof(struct price_options, output), NULL, 0, 0, NULL, "PRICE",
         "Price per million output tokens"},
        {"pinned", 0, OPTS_TEXT, offsetof(struct price_options, pinned), NULL, 0, 0, NULL, "PRICE",
         "Price per million tokens that stay pinned in the prefix cache for an hour (initial default: 0)"},
        {"minute", 0, OPTS_TEXT, offsetof(struct price_options, minute), NULL, 0, 0, NULL, "PRICE",
         "Price per minute of transcribed audio, which counts as 1,000 input tokens; in place of --input"},
        {"batch-discount", 0, OPTS_TEXT, offsetof(struct price_options, batch_discount), NULL, 0, 0, NULL, "PERCENT",
         "Discount on these prices for the lines of batches, such as 50% (initial default: none)"},
        {"cache-write", 0, OPTS_TEXT, offsetof(struct price_options, write), NULL, 0, 0, NULL, "PRICE",
         "A provider's price per million input tokens that it writes to its cache (initial default: as --input)"},
        {"long-after", 0, OPTS_TEXT, offsetof(struct price_options, long_after), NULL, 0, 0, NULL, "TOKENS",
         "Input tokens beyond which a provider has the next two prices for the whole request, such as 200k"},
        {"long-input", 0, OPTS_TEXT, offsetof(struct price_options, long_input), NULL, 0, 0, NULL, "PRICE",
         "Price per million input tokens of such a request; the prices of its cache rise by the same factor"},
        {"long-output", 0, OPTS_TEXT, offsetof(struct price_options, long_output), NULL, 0, 0, NULL, "PRICE",
         "Price per million output tokens of such a request"},
        MANAGE_DIR,
        MANAGE_TOLD_TIMEOUT,
    };
    static const struct opts opts = {.usage = "shoal price set [options] MODEL",
                                     .summary = "Sets a model's token prices. Prices that you omit are unchanged.",
                                     .details =
                                         "PRICE is a number with at most four decimals, in a currency of your choice.\n"
                                         "Running requests keep the prices that they started with.\n"
                                         "\n" COMMAND_EXIT_CODES,
                                     .examples = "  shoal price set small --input 0.15 --output 0.60",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_min = 1,
                                     .positional_max = 1};
    struct price_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (read_prices(&options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    return manage_perform(&manage, set);
}

static void show_json(const struct proto_wanted *wanted)
{
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < wanted->models_count; i++) {
        const struct proto_view_model *model = &wanted->models[i];
        char price[MONEY_BYTES];
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_optional(json, "model", model->name);
        if (model->batch_discount != 0) {
            json_add_count(json, "batch_discount", model->batch_discount);
        }
        if (model->price_pinned != 0) {
            json_add_text(json, "pinned", write_price(model->price_pinned, price));
        }
        json_add_text(json, "input", settings_have_price(model) ? write_price(model->price_input, price) : NULL);
        json_add_text(json, "cached", settings_have_price(model) ? write_price(model->price_cached, price) : NULL);
        json_add_text(json, "output", settings_have_price(model) ? write_price(model->price_output, price) : NULL);
        json_end(json);
    }
    json_output_print(json, stdout);
}

/* The last two columns are there only if some model uses them. */
static void show_table(const struct proto_wanted *wanted)
{
    bool has_discounts = false, has_pins = false;
    for (size_t i = 0; i < wanted->models_count; i++) {
        has_discounts = has_discounts || wanted->models[i].batch_discount != 0;
        has_pins = has_pins || wanted->models[i].price_pinned != 0;
    }
    const char *const head[] = {"MODEL", "INPUT", "CACHED", "OUTPUT", has_pins ? "PINNED/H" : "BATCH", "BATCH"};
    struct table *table = table_new(COUNT_OF(head) - !has_discounts - !has_pins);
    for (size_t i = 1; i < COUNT_OF(head); i++) {
        table->is_number[i] = true;
    }
    table_add(table, head);
    for (size_t i = 0; i < wanted->models_count; i++) {
        const struct proto_view_model *model = &wanted->models[i];
        char input[MONEY_BYTES] = "-", cached[MONEY_BYTES] = "-", output[MONEY_BYTES] = "-";
        if (settings_have_price(model)) {
            (void)money_write(model->price_input * MONEY_PRICED_TOKENS, 4, input);
            (void)money_write(model->price_cached * MONEY_PRICED_TOKENS, 4, cached);
            (void)money_write(model->price_output * MONEY_PRICED_TOKENS, 4, output);
        }
        char pinned[MONEY_BYTES] = "-";
        if (model->price_pinned != 0) {
            (void)money_write(model->price_pinned * MONEY_PRICED_TOKENS, 4, pinned);
        }
        const char *batch =
            model->batch_discount != 0 ? table_cell(table, "-%u%%", (unsigned)model->batch_discount) : "-";
        TABLE_ROW(table, table_bytes(table, model->name, ""), input, cached, output, has_pins ? pinned : batch, batch);
    }
    const struct table_look look = {.width = terminal_columns(stdout, 0)};
    table_print_as(table, &look, stdout);
    table_free(table);
}

static enum status list_prices(struct manage *manage, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = manage_wanted(manage, &wanted, error);
    if (status == STATUS_OK) {
        (manage->options->output == MANAGE_JSON ? show_json : show_table)(wanted);
    }
    return status;
}

static int price_ls(int argc, char **argv)
{
    static const struct opts_entry entries[] = {MANAGE_DIR, MANAGE_OUTPUT, MANAGE_ASK_TIMEOUT};
    static const struct opts opts = {.usage = "shoal price ls [options]",
                                     .summary = "Lists each model's prices per million tokens.",
                                     .examples = "  shoal price ls",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct manage_options options = {0};
    return manage_run(&opts, argc, argv, &options, list_prices);
}

const struct command price_commands[] = {
    {"set", "Set a model's token prices", price_set},
    {"ls", "List prices", price_ls},
    {NULL, NULL, NULL},
};
