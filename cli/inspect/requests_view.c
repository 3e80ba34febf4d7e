/* requests_view: see requests_view.h. */
#include "cli/inspect/requests_view.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/format.h"
#include "base/input/money.h"
#include "base/mem.h"
#include "base/os/quote.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "cli/client/home.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"

enum { TEXT_BYTES = 1024, NOTABLE_US = 500, LONG_GAP_US = 2000000 };

/* Each lasts until the end of its block. */
#define ROOM       ((char[TEXT_BYTES]){0})
#define TEXT(text) ((text).length > 0 ? bytes_to_text(ROOM, TEXT_BYTES, text) : "-")
#define TIME(us)   duration(us, ROOM)

/* By the gate that refused a request, the place where a slow one waited longest, or the cause of a gap. */
static const struct place {
    const char *name, *meaning;
    const char
        *command; /* followed by the tenant if it ends with that option, or else by the model; NULL: none helps */
} places[] = {
    {"key", "", "key ls --tenant"},
    {"budget", "for a share of its budget from the leader", "budget show --tenant"},
    {"rate limit", "for a share of its limit from the leader", "limit show --tenant"},
    {"region", "for a replica in its tenant's region", "status"},
    {"wake", "for the model to start", "events"},
    {"tokenizer", "for the router to load the model's tokenizer", "status"},
    {"parse", "for the router to read the body", NULL},
    {"tokenize", "for the chat template and the tokenizer", NULL},
    {"router queue", "for a replica with a free slot", "status"},
    {"full caches", "for room in the KV caches, which other conversations fill", "status"},
    {"engine queue", "behind other requests on the replica", "status"},
    {"engine", "queued or in prefill on the replica", "status"},
    {"prefill", "for the replica to compute the prompt", "status"},
    {"equal request", "for an identical request, whose response it shares", "status"},
    {"quarantine", "", "events"},
    {"paused", "to make room for others", "status"},
    {"preempted", "the replica went on without it, probably for lack of KV memory", "status"},
    {"failover", "until another replica went on with it", "events"},
    {"moved", "until a replica had computed its context again", "status"},
    {"client", "its client did not read", NULL},
};

static struct place place_of(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(places); i++) {
        if (bytes_is(name, places[i].name)) {
            return places[i];
        }
    }
    return (struct place){.meaning = ""};
}

static const char *duration(uint64_t us, char out[TEXT_BYTES])
{
    const bool is_long = us >= 999500;
    snprintf(out, TEXT_BYTES, "%.*f %s", is_long || us < 9950, (double)us / (is_long ? 1e6 : 1e3),
             is_long ? "s" : "ms");
    return out;
}

static struct proto_request_wait longest_wait(const struct proto_request_record *one)
{
    struct proto_request_wait longest = {0};
    for (size_t i = 0; i < one->waits_count; i++) {
        longest = one->waits[i].took_us > longest.took_us ? one->waits[i] : longest;
    }
    return longest;
}

static const char *status_of(const struct proto_request_record *one, char out[TEXT_BYTES])
{
    snprintf(out, TEXT_BYTES, "%" PRIu64, one->status);
    return one->status != 0 ? out : "open";
}

void requests_view_table(const struct proto_request_record *records, size_t count)
{
    struct table *table = table_headed("TIME|ID|TENANT|MODEL|STATUS|#WAIT|#TTFT|#TOTAL|REASON");
    for (size_t i = 0; i < count; i++) {
        const struct proto_request_record *one = &records[i];
        const struct proto_request_wait wait = longest_wait(one);
        char reason[TEXT_BYTES];
        int length = one->is_slow
                         ? format_into(reason, sizeof(reason), "Slow: %s in %s. ", TIME(wait.took_us), TEXT(wait.at))
                         : 0;
        if (one->gap_us >= LONG_GAP_US) {
            length += format_into(reason + length, sizeof(reason) - (size_t)length, "Gap: %s (%s). ", TIME(one->gap_us),
                                  TEXT(one->gap_cause));
        }
        length -= length > 0 && one->reason.length == 0;
        (void)bytes_to_text(reason + length, sizeof(reason) - (size_t)length, one->reason);
        TABLE_ROW(table, utc_text(one->came_us / 1000000, ROOM), TEXT(one->id), TEXT(one->tenant), TEXT(one->model),
                  status_of(one, ROOM), one->wait_us > 0 ? TIME(one->wait_us) : "-",
                  one->ttft_us > 0 ? TIME(one->ttft_us) : "-", TIME(one->total_us), reason);
    }
    table->is_whole[0] = table->is_whole[4] = true;
    table_print_as(
        table, &(struct table_look){.width = terminal_columns(stdout, 0), .folds = true, .all_give_way = true}, stdout);
    table_free(table);
}

/* ---- one request */

PRINTF_LIKE(2, 3) static void line(const char *label, const char *format, ...)
{
    char text[4 * TEXT_BYTES];
    va_list args;
    va_start(args, format);
    (void)format_into_v(text, sizeof(text), format, args);
    va_end(args);
    terminal_clean_line(text);
    printf("%-10s %s\n", label, text);
}

static void print_next(const struct proto_request_record *one, const char *dir)
{
    const char *command = place_of(one->gate.length == 0 && one->is_slow ? longest_wait(one).at : one->gate).command;
    if (command == NULL && one->gap_us >= LONG_GAP_US) {
        command = place_of(one->gap_cause).command;
    }
    if (bytes_starts_with(one->code, BYTES_LITERAL("engine_"))) {
        command = "logs";
    } else if (one->failovers > 0) {
        command = "events";
    } else if (one->status >= 500 || bytes_is(one->code, "model_not_found")) {
        command = "status";
    } else if (command == NULL) {
        return;
    }
    const char *option = strstr(command, " --tenant");
    const struct bytes name = option != NULL ? one->tenant : one->model;
    struct buf words;
    buf_init(&words, TEXT_BYTES);
    buf_append(&words, command, option != NULL && name.length == 0 ? (size_t)(option - command) : strlen(command));
    if (name.length > 0) {
        buf_append_text(&words, " ");
        quote_word(&words, TEXT(name));
    }
    char *whole = home_command(dir, buf_text(&words));
    line("Next", "%s", whole);
    mem_free(whole);
    buf_free(&words);
}

static void print_verdict(const struct proto_request_record *one, const char *dir)
{
    const struct proto_request_wait wait = longest_wait(one);
    line("Status", "%s%s%s%s%s%s", status_of(one, ROOM), one->code.length > 0 ? " " : "",
         bytes_to_text(ROOM, TEXT_BYTES, one->code), one->gate.length > 0 ? ", refused by the " : "",
         bytes_to_text(ROOM, TEXT_BYTES, one->gate), one->gate.length > 0 ? " check" : "");
    if (one->reason.length > 0) {
        line("Reason", "%s", TEXT(one->reason));
    }
    if (one->is_slow) {
        line("Slow", "It missed its TTFT target, and spent %s in %s.", TIME(wait.took_us), TEXT(wait.at));
    }
    print_next(one, dir);
}

void requests_view_story(const struct proto_request_record *one, const char *dir)
{
    print_verdict(one, dir);
    putchar('\n');
    line("Request", "%s, %s", TEXT(one->id), TEXT(one->path));
    line("Arrived", "%s at router %s", utc_text(one->came_us / 1000000, ROOM), TEXT(one->router));
    if (one->tenant.length > 0) {
        line("Tenant", "%s, key %s", TEXT(one->tenant), TEXT(one->key));
    }
    if (one->alias.length > 0) {
        line("Alias", "%s", TEXT(one->alias));
    }
    if (one->user.length > 0) {
        line("User", "%s", TEXT(one->user));
    }
    if (one->model.length > 0) {
        line("Model", "%s", TEXT(one->model));
    }
    for (size_t i = 0, shown = 0; i < one->waits_count; i++) {
        if (one->waits[i].took_us < NOTABLE_US) {
            continue;
        }
        line(shown++ == 0 ? "Waited" : "", "%-7s  %-13s  %s", TIME(one->waits[i].took_us), TEXT(one->waits[i].at),
             place_of(one->waits[i].at).meaning);
    }
    if (one->wait_us > 0) {
        line("Slot", "it waited %s for one, in all", TIME(one->wait_us));
    }
    for (size_t i = 0; i < one->attempts_count; i++) {
        const struct proto_request_attempt *attempt = &one->attempts[i];
        line("Replica", "%s after %s, %s", TEXT(attempt->replica), TIME(attempt->at_us), TEXT(attempt->chosen));
        if (attempt->left.length > 0) {
            line("", "left it: %s", TEXT(attempt->left));
        }
    }
    if (one->failovers > 0) {
        line("Failovers", "%" PRIu64, one->failovers);
    }
    if (one->paused_us > 0) {
        line("Paused", "%s, to make room for a higher tier or for somebody who held less", TIME(one->paused_us));
    }
    if (one->gap_us > 0 && bytes_is(one->gap_cause, "engine")) {
        line("Gap", "at most %s between tokens, in the engine", TIME(one->gap_us));
    } else if (one->gap_us > 0) {
        line("Gap", "%s without a token (%s): %s", TIME(one->gap_us), TEXT(one->gap_cause),
             place_of(one->gap_cause).meaning);
    }
    line("Took", "%s%s%s%s", TIME(one->total_us), one->status == 0 ? " so far" : "",
         one->ttft_us > 0 ? ", first token after " : "", one->ttft_us > 0 ? TIME(one->ttft_us) : "");
    if (one->prompt_tokens > 0) {
        line("Tokens", "%" PRIu64 " prompt (%" PRIu64 " cached), %" PRIu64 " output", one->prompt_tokens,
             one->cached_tokens, one->output_tokens);
        line("Cost", "%s", money_write(one->cost, 2, ROOM));
    }
}

/* ---- JSON */

static void add_way(struct json_writer *json, const struct proto_request_record *one)
{
    json_begin_array(json, "waits");
    for (size_t i = 0; i < one->waits_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "at", one->waits[i].at);
        json_add_count(json, "took_us", one->waits[i].took_us);
        json_end(json);
    }
    json_end(json);
    json_begin_array(json, "attempts");
    for (size_t i = 0; i < one->attempts_count; i++) {
        json_begin_object(json, NULL);
        json_add_bytes(json, "replica", one->attempts[i].replica);
        json_add_count(json, "at_us", one->attempts[i].at_us);
        json_add_bytes(json, "chosen", one->attempts[i].chosen);
        json_add_optional(json, "left", one->attempts[i].left);
        json_end(json);
    }
    json_end(json);
    json_add_count(json, "failovers", one->failovers);
    json_add_count(json, "paused_us", one->paused_us);
    json_output_nonzero(json, "wait_us", one->wait_us);
    json_add_count(json, "gap_us", one->gap_us);
    json_add_optional(json, "gap_cause", one->gap_cause);
}

void requests_view_json(const struct proto_request_record *records, size_t count)
{
    struct json_writer *json = json_output_list();
    for (size_t i = 0; i < count; i++) {
        const struct proto_request_record *one = &records[i];
        json_output_line(json);
        json_begin_object(json, NULL);
        json_add_bytes(json, "id", one->id);
        json_add_time(json, "time", one->came_us / 1000000);
        json_add_bytes(json, "router", one->router);
        json_add_optional(json, "tenant", one->tenant);
        json_add_optional(json, "key", one->key);
        json_output_if_any(json, "user", one->user);
        json_output_if_any(json, "alias", one->alias);
        json_add_optional(json, "model", one->model);
        json_add_optional(json, "path", one->path);
        json_output_nonzero(json, "status", one->status);
        json_add_optional(json, "code", one->code);
        json_add_optional(json, "gate", one->gate);
        json_add_optional(json, "reason", one->reason);
        json_add_bool(json, "slow", one->is_slow);
        add_way(json, one);
        json_output_nonzero(json, "ttft_us", one->ttft_us);
        json_add_count(json, "total_us", one->total_us);
        json_add_count(json, "prompt_tokens", one->prompt_tokens);
        json_add_count(json, "cached_tokens", one->cached_tokens);
        json_add_count(json, "output_tokens", one->output_tokens);
        json_add_text(json, "cost", money_write(one->cost, 2, ROOM));
        json_end(json);
    }
    json_output_print(json, stdout);
}
