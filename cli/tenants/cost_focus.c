/* cli/tenants/cost_focus.c: see cost_focus.h. Columns are in the order of the alphabet, our own (x_) behind them. */
#include "cli/tenants/cost_focus.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "cli/common/money.h"
#include "cli/common/times.h"

enum source {
    TEXT,    /* always the same one */
    NOTHING, /* null */
    AMOUNT,  /* all four costs: nothing is discounted, and nothing paid ahead */
    CURRENCY,
    TENANT,
    KEY,
    KEY_NAME,
    MODEL,
    PERIOD_BEGIN, /* of the billing period, a month */
    PERIOD_END,
    CHARGE_BEGIN, /* of the day that was used */
    CHARGE_END,
    TOKENS,
    REQUESTS,
    INPUT,
    CACHED,
    OUTPUT
};

static const struct column {
    const char *name;
    enum source source;
    const char *text;
} columns[] = {
    {"BilledCost", AMOUNT, NULL},
    {"BillingAccountId", TENANT, NULL},
    {"BillingAccountName", TENANT, NULL},
    {"BillingCurrency", CURRENCY, NULL},
    {"BillingPeriodEnd", PERIOD_END, NULL},
    {"BillingPeriodStart", PERIOD_BEGIN, NULL},
    {"ChargeCategory", TEXT, "Usage"},
    {"ChargeClass", NOTHING, NULL}, /* no correction */
    {"ChargeDescription", TEXT, "Tokens of a language model"},
    {"ChargeFrequency", TEXT, "Usage-Based"},
    {"ChargePeriodEnd", CHARGE_END, NULL},
    {"ChargePeriodStart", CHARGE_BEGIN, NULL},
    {"ConsumedQuantity", TOKENS, NULL},
    {"ConsumedUnit", TEXT, "Tokens"},
    {"ContractedCost", AMOUNT, NULL},
    {"EffectiveCost", AMOUNT, NULL},
    {"InvoiceIssuerName", TEXT, "shoal"},
    {"ListCost", AMOUNT, NULL},
    {"PricingQuantity", TOKENS, NULL},
    {"PricingUnit", TEXT, "Tokens"},
    {"ProviderName", TEXT, "shoal"},
    {"PublisherName", TEXT, "shoal"},
    {"ResourceId", MODEL, NULL},
    {"ResourceName", NOTHING, NULL}, /* its id is the only name that it has */
    {"ResourceType", TEXT, "Model"},
    {"ServiceCategory", TEXT, "AI and Machine Learning"},
    {"ServiceName", TEXT, "shoal"},
    {"ServiceSubcategory", TEXT, "Generative AI"},
    {"SubAccountId", KEY, NULL},
    {"SubAccountName", KEY_NAME, NULL},
    {"x_CachedInputTokens", CACHED, NULL},
    {"x_InputTokens", INPUT, NULL},
    {"x_OutputTokens", OUTPUT, NULL},
    {"x_Requests", REQUESTS, NULL},
};

void cost_focus_head(struct csv *csv)
{
    for (size_t i = 0; i < COUNT_OF(columns); i++) {
        csv_text(csv, bytes_of_text(columns[i].name));
    }
    csv_end_row(csv);
}

static void add_count(struct csv *csv, uint64_t count)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRIu64, count);
    csv_number(csv, text);
}

static void add_time(struct csv *csv, uint64_t seconds)
{
    char text[TIMES_BYTES];
    csv_text(csv, bytes_of_text(times_write(seconds, text)));
}

static void add_number(struct csv *csv, const struct cost_numbers *sum, enum source source)
{
    char amount[MONEY_BYTES];
    switch (source) {
    case AMOUNT:
        csv_number(csv, money_write(sum->amount, 0, amount));
        break;
    case TOKENS:
        add_count(csv, sum->input_tokens + sum->output_tokens);
        break;
    case REQUESTS:
        add_count(csv, sum->requests);
        break;
    case INPUT:
        add_count(csv, sum->input_tokens);
        break;
    case CACHED:
        add_count(csv, sum->cached_tokens);
        break;
    default:
        add_count(csv, sum->output_tokens);
        break;
    }
}

void cost_focus_row(struct csv *csv, const struct cost_row *row, struct bytes label, const char *currency)
{
    const struct bytes key = row->names[COST_KEY];
    struct bytes tenant = row->names[COST_TENANT];
    tenant = tenant.length > 0 ? tenant : BYTES_LITERAL("(others)"); /* a charge must have an account */
    for (size_t i = 0; i < COUNT_OF(columns); i++) {
        switch (columns[i].source) {
        case TEXT:
            csv_text(csv, bytes_of_text(columns[i].text));
            break;
        case NOTHING:
            csv_text(csv, (struct bytes){0});
            break;
        case CURRENCY:
            csv_text(csv, bytes_of_text(currency));
            break;
        case TENANT:
            csv_text(csv, tenant);
            break;
        case KEY:
            csv_text(csv, key);
            break;
        case KEY_NAME: /* must not be null where there is an id */
            csv_text(csv, label.length > 0 ? label : key);
            break;
        case MODEL:
            csv_text(csv, row->names[COST_MODEL]);
            break;
        case PERIOD_BEGIN:
            add_time(csv, cost_begin(COST_MONTH, row->begin_s));
            break;
        case PERIOD_END:
            add_time(csv, cost_next(COST_MONTH, row->begin_s));
            break;
        case CHARGE_BEGIN:
            add_time(csv, row->begin_s);
            break;
        case CHARGE_END:
            add_time(csv, cost_next(COST_DAY, row->begin_s));
            break;
        default:
            add_number(csv, &row->sum, columns[i].source);
            break;
        }
    }
    csv_end_row(csv);
}
