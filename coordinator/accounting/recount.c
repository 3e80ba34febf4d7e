/* coordinator/accounting/recount.c: see recount.h. */
#include "coordinator/accounting/recount.h"

#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/accounting/usage.h"
#include "coordinator/state/fsm_rules.h"
#include "proto/allowance.h"

enum { PAGE_BYTES_MAX = 4 << 20, HOUR_S = 3600 };

void recount_free(struct recount *recount)
{
    for (size_t i = 0; i < recount->budgets.count; i++) {
        mem_free((void *)recount->budgets.items[i].owner.data);
    }
    ARRAY_FREE(&recount->budgets);
    map_free(&recount->by_owner);
    *recount = (struct recount){0};
}

/* False: no budget is uncounted. */
static bool begin_pass(struct recount *recount, const struct fsm *fsm)
{
    recount->ask.from_hour = fsm->hour;
    for (size_t i = 0; i < fsm->budgets.count && recount->budgets.count < RECOUNT_BUDGETS_MAX; i++) {
        const struct fsm_budget *budget = FSM_AT(fsm->budgets, fsm_budget, i);
        if (!budget->is_uncounted) {
            continue;
        }
        const uint64_t window = purse_window(budget->kind, fsm->hour);
        const uint64_t first_hour = window > 0 ? purse_window_end_s(budget->kind, window - 1) / HOUR_S : 0;
        recount->ask.from_hour = MIN_OF(recount->ask.from_hour, first_hour);
        *ARRAY_PUSH(&recount->budgets) = (struct proto_budget_usage){
            .owner = bytes_of_text(mem_strdup(budget->owner)), .kind = budget->kind, .window = window};
    }
    map_free(&recount->by_owner);
    map_init(&recount->by_owner, RECOUNT_BUDGETS_MAX);
    for (size_t i = 0; i < recount->budgets.count; i++) {
        struct proto_budget_usage *budget = &recount->budgets.items[i];
        if (map_get(&recount->by_owner, budget->owner) == NULL) {
            CHECK(map_put(&recount->by_owner, budget->owner, budget) == STATUS_OK);
        }
    }
    return recount->budgets.count > 0;
}

/* An owner's budgets are neighbours, since the state sorts them by name. */
static void add_for(struct recount *recount, struct bytes owner, const struct proto_usage_row *row)
{
    const struct proto_budget_usage *end = recount->budgets.items + recount->budgets.count;
    struct proto_budget_usage *budget = map_get(&recount->by_owner, owner);
    for (; budget != NULL && budget < end && bytes_equal(budget->owner, owner); budget++) {
        const enum purse_kind kind = (enum purse_kind)budget->kind;
        const uint64_t tokens = saturating_add(row->input_tokens, row->output_tokens);
        if (purse_window(kind, row->hour) == budget->window) {
            budget->used = saturating_add(budget->used, purse_is_of_tokens(kind) ? tokens : row->amount);
        }
    }
}

static void add_row(struct recount *recount, const struct proto_usage_row *row)
{
    char tenant[FSM_OWNER_MAX + 1];
    char key[FSM_OWNER_MAX + 1];
    char allowance[ALLOWANCE_NAME_BYTES];
    FSM_SET(tenant, row->tenant);
    FSM_SET(key, row->key);
    const struct fsm_owner owners[] = {fsm_owner_of_tenant(tenant), fsm_owner_of_key(key)};
    for (size_t i = 0; i < COUNT_OF(owners); i++) {
        add_for(recount, bytes_of_text(owners[i].text), row);
        add_for(recount, allowance_name(bytes_of_text(owners[i].text), row->model, allowance), row);
    }
    add_for(recount, allowance_name(BYTES_LITERAL(ALLOWANCE_OF_ALL), row->model, allowance), row);
}

/* Reads as `shoal cost` does, so the two agree also if a file is damaged. False: that was the last page. */
static bool add_page(struct recount *recount, const struct fsm *fsm, struct segments *segments)
{
    struct buf frame;
    struct arena arena;
    struct proto_message page;
    struct error error;
    buf_init(&frame, PAGE_BYTES_MAX);
    arena_init(&arena, PAGE_BYTES_MAX);
    CHECK(usage_answer(fsm, segments, &recount->ask, &frame, &error) == STATUS_OK &&
          proto_decode(buf_bytes(&frame), &arena, &page, &error) == STATUS_OK);
    for (size_t i = 0; i < page.any.usage.rows_count; i++) {
        add_row(recount, &page.any.usage.rows[i]);
    }
    if (page.any.usage.missing.length > 0) {
        LOG_W("budgets", "usage_missing", "detail=%s",
              log_quoted(bytes_to_text(error.text, sizeof(error.text), page.any.usage.missing)));
    }
    recount->ask.after = page.any.usage.next;
    arena_free(&arena);
    buf_free(&frame);
    return recount->ask.after != 0;
}

bool recount_step(struct recount *recount, const struct fsm *fsm, struct segments *segments, struct buf *command)
{
    if (recount->budgets.count == 0) {
        const bool can_count = fsm->hour != 0 && fsm->purses_count < fsm_purses_max(fsm);
        if (!can_count || recount->idle_index == fsm->wanted_index) {
            return false;
        }
        if (!begin_pass(recount, fsm)) {
            recount->idle_index = fsm->wanted_index;
            return false;
        }
    }
    if (add_page(recount, fsm, segments)) {
        return false;
    }
    const struct proto_cmd_budgets_count count = {.budgets = recount->budgets.items,
                                                  .budgets_count = recount->budgets.count};
    const enum status status = proto_encode(command, PROTO_CMD_BUDGETS_COUNT, &count, &(struct error){0});
    recount_free(recount);
    return status == STATUS_OK;
}
