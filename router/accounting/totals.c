/* totals: see totals.h. */
#include "router/accounting/totals.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/input/money.h"
#include "base/json/json.h"
#include "base/mem.h"

enum { KEY_BYTES = sizeof(((struct total *)0)->tenant) + sizeof(((struct total *)0)->model) };

void totals_init(struct totals *totals)
{
    *totals = (struct totals){.list = mem_new_array(struct total, TOTALS_MAX + 1)};
    map_init(&totals->by_name, TOTALS_MAX);
    struct total *others = &totals->list[TOTALS_MAX];
    (void)format_into(others->tenant, sizeof(others->tenant), "other");
    (void)format_into(others->model, sizeof(others->model), "other");
}

void totals_free(struct totals *totals)
{
    map_free(&totals->by_name);
    mem_free(totals->list);
}

static struct bytes key_of(const char *tenant, const char *model, char out[KEY_BYTES])
{
    const int length = format_into(out, KEY_BYTES, "%s\n%s", tenant, model);
    CHECK(length > 0 && length < KEY_BYTES);
    return bytes_of(out, (size_t)length);
}

static void clear(struct totals *totals, struct total *total)
{
    char key[KEY_BYTES];
    CHECK(total->state == TOTAL_RETIRED);
    (void)map_remove(&totals->by_name, key_of(total->tenant, total->model, key));
    *total = (struct total){0};
}

/* A free place, or else the one that was retired first. */
static struct total *take_place(struct totals *totals)
{
    struct total *oldest = NULL;
    for (struct total *total = totals->list; total < totals->list + TOTALS_MAX; total++) {
        if (total->state == TOTAL_FREE) {
            return total;
        }
        if (total->state == TOTAL_RETIRED && (oldest == NULL || total->retired_us < oldest->retired_us)) {
            oldest = total;
        }
    }
    CHECK(oldest != NULL);
    clear(totals, oldest);
    return oldest;
}

struct total *totals_of(struct totals *totals, const char *tenant, const char *model)
{
    char name[KEY_BYTES];
    const struct bytes key = key_of(tenant, model, name);
    struct total *total = map_get(&totals->by_name, key);
    if (total == NULL && totals->count == TOTALS_MAX) {
        return &totals->list[TOTALS_MAX];
    }
    if (total == NULL) {
        total = take_place(totals);
        (void)format_into(total->tenant, sizeof(total->tenant), "%s", tenant);
        (void)format_into(total->model, sizeof(total->model), "%s", model);
        CHECK(map_put(&totals->by_name, key, total) == STATUS_OK);
    }
    totals->count += total->state != TOTAL_LIVE;
    totals->was_full |= totals->count == TOTALS_MAX;
    total->state = TOTAL_LIVE;
    return total;
}

void totals_retire(struct totals *totals, struct total *total, uint64_t now_us)
{
    if (total->state == TOTAL_LIVE) {
        total->state = TOTAL_RETIRED;
        total->retired_us = now_us;
        totals->count--;
    }
    if (total->input + total->output == 0 || now_us - total->retired_us >= TOTALS_RETIRED_US) {
        clear(totals, total);
    }
}

/* As the text format wants a label's value. */
static void print_label(struct buf *out, const char *name, const char *value)
{
    buf_printf(out, "%s=\"", name);
    for (const char *at = value; *at != 0; at++) {
        if (*at == '\n') {
            buf_append_text(out, "\\n");
            continue;
        }
        if (*at == '"' || *at == '\\') {
            buf_append_u8(out, '\\');
        }
        buf_append_u8(out, (uint8_t)*at);
    }
    buf_append_u8(out, '"');
}

/* Up to the closing brace. */
static void print_head(struct buf *out, const char *name, const struct total *total)
{
    buf_printf(out, "%s{", name);
    print_label(out, "tenant", total->tenant);
    buf_append_u8(out, ',');
    print_label(out, "model", total->model);
}

static void print_tokens(struct buf *out, const struct total *total, const char *type, uint64_t value)
{
    print_head(out, "shoal_tokens_total", total);
    buf_printf(out, ",type=\"%s\"} %" PRIu64 "\n", type, value);
}

/* The last one, of all others, once there may be such. */
static bool is_shown(const struct totals *totals, size_t i)
{
    return i < TOTALS_MAX ? totals->list[i].state != TOTAL_FREE : totals->was_full;
}

void totals_print(const struct totals *totals, struct buf *out)
{
    buf_append_text(
        out, "# HELP shoal_tokens_total tokens used by tenants, as reported in responses; cached is included in input\n"
             "# TYPE shoal_tokens_total counter\n");
    for (size_t i = 0; i <= TOTALS_MAX; i++) {
        const struct total *total = &totals->list[i];
        if (is_shown(totals, i)) {
            print_tokens(out, total, "input", total->input);
            print_tokens(out, total, "cached", total->cached);
            print_tokens(out, total, "output", total->output);
        }
    }
    buf_append_text(out, "# HELP shoal_pinned_token_seconds_total pinned tokens times the seconds that were charged\n"
                         "# TYPE shoal_pinned_token_seconds_total counter\n");
    for (size_t i = 0; i <= TOTALS_MAX; i++) {
        if (is_shown(totals, i)) {
            print_head(out, "shoal_pinned_token_seconds_total", &totals->list[i]);
            buf_printf(out, "} %" PRIu64 "\n", totals->list[i].pinned_hours * 3600);
        }
    }
    buf_append_text(out, "# HELP shoal_cost_total cost of these tokens, in the currency of the prices\n"
                         "# TYPE shoal_cost_total counter\n");
    for (size_t i = 0; i <= TOTALS_MAX; i++) {
        if (is_shown(totals, i)) {
            print_head(out, "shoal_cost_total", &totals->list[i]);
            buf_append_text(out, "} ");
            json_write_number(out, (double)totals->list[i].amount / MONEY_UNIT);
            buf_append_u8(out, '\n');
        }
    }
}
