/* cli/inspect/requests: `shoal requests`: asks each router for its recent requests (proto/relay.h), and merges them by time. */
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "base/utf8.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/since.h"
#include "cli/inspect/requests_view.h"

enum { ARENA_BYTES = 1 << 30, QUESTION_BYTES_MAX = 1024 };

struct requests_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *tenant, *model, *since;
    int64_t lines;
    struct proto_requests_ask ask;
};

struct found {
    struct arena arena;
    ARRAY(struct proto_request_record) records;
    uint64_t complete_since_us;
    uint64_t cut_us; /* a router left out some that came before this; 0: none did */
};

static enum status ask_router(struct manage *manage, const struct proto_relay_ask *ask, struct found *found,
                              struct error *error)
{
    struct bytes frame;
    struct proto_message answer;
    const enum status status =
        operator_relay(manage->channel, ask, (uint64_t)(manage->options->timeout_s * 1000), &frame, error);
    if (status != STATUS_OK) {
        return status;
    }
    frame.data = arena_dup(&found->arena, frame.data, frame.length);
    if (frame.data == NULL || proto_decode(frame, &found->arena, &answer, NULL) != STATUS_OK ||
        answer.opcode != PROTO_REQUESTS) {
        return error_set(error, STATUS_INVALID, "the response of %.*s can't be read", (int)ask->name.length,
                         (const char *)ask->name.data);
    }
    const struct proto_requests *told = &answer.any.requests;
    for (size_t i = 0; i < told->requests_count; i++) {
        *ARRAY_PUSH(&found->records) = told->requests[i];
    }
    if (told->has_more && told->requests_count > 0) {
        found->cut_us = MAX_OF(found->cut_us, told->requests[told->requests_count - 1].came_us);
    }
    found->complete_since_us = MAX_OF(found->complete_since_us, told->complete_since_us);
    return STATUS_OK;
}

/* The leader refuses at once for a router that is silent or too old. */
static enum status ask_routers(struct manage *manage, struct bytes question, struct found *found, struct error *error)
{
    const struct proto_status *cluster;
    const enum status status = manage_status(manage, &cluster, error);
    if (status != STATUS_OK) {
        return status;
    }
    ARRAY(const char *) names = {0};
    size_t answers = 0;
    for (size_t i = 0; i < cluster->routers_count; i++) { /* the next question overwrites `cluster` */
        const struct bytes name = cluster->routers[i].name;
        *ARRAY_PUSH(&names) = arena_strndup(&found->arena, (const char *)name.data, name.length);
    }
    for (size_t i = 0; i < names.count && names.items[i] != NULL; i++) {
        const struct proto_relay_ask ask = {
            .role = PROTO_MEMBER_ROUTER, .name = bytes_of_text(names.items[i]), .question = question};
        if (ask_router(manage, &ask, found, error) == STATUS_OK) {
            answers++;
        } else {
            terminal_clean_line(error->text);
            terminal_say("shoal requests", error->text);
        }
    }
    ARRAY_FREE(&names);
    return answers > 0 ? STATUS_OK : error_set(error, STATUS_UNREACHABLE, "no router responded: see `shoal status`");
}

static int oldest_first(const void *left, const void *right)
{
    const struct proto_request_record *a = left, *b = right;
    return array_compare_u64(&a->came_us, &b->came_us);
}

static enum status print(const struct manage *manage, const struct proto_requests_ask *ask, struct found *found,
                         struct error *error)
{
    struct proto_request_record *records = found->records.items;
    size_t count = found->records.count;
    char since[UTC_BYTES];
    (void)utc_text(found->complete_since_us / 1000000, since);
    if (count == 0 && ask->id.length > 0) {
        return error_set(
            error, STATUS_NOT_FOUND,
            "no router has a request with the x-request-id %s; for one before %s, search the routers' logs",
            manage->words[0], since);
    }
    if (count > 0) {
        qsort(records, count, sizeof(*records), oldest_first);
    }
    for (; count > 0 && (count > ask->count || records->came_us < found->cut_us); count--) {
        records++;
    }
    if (manage->options->output == MANAGE_JSON) {
        requests_view_json(records, count);
    } else if (ask->id.length == 0) {
        requests_view_table(records, count);
    } else {
        for (size_t i = 0; i < count; i++) { /* a client may use an ID again */
            fputs(i > 0 ? "\n---\n\n" : "", stdout);
            requests_view_story(&records[i], manage->dir);
        }
    }
    (void)fflush(stdout);
    if (found->cut_us != 0 || count < found->records.count) {
        fprintf(stderr, "shoal requests: these are the last %zu; for others, %suse a filter\n", count,
                count == ask->count ? "raise -n or " : "");
    } else if ((count == 0 || ask->since_us != 0) && ask->since_us < found->complete_since_us) {
        fprintf(stderr, "shoal requests: the routers' records are complete since %s\n", since);
    }
    return STATUS_OK;
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct requests_options *options = (const void *)manage->options;
    struct found found = {0};
    struct buf question;
    arena_init(&found.arena, ARENA_BYTES);
    buf_init(&question, QUESTION_BYTES_MAX);
    enum status status = proto_encode(&question, PROTO_REQUESTS_ASK, &options->ask, error);
    status = status == STATUS_OK ? ask_routers(manage, buf_bytes(&question), &found, error) : status;
    status = status == STATUS_OK ? print(manage, &options->ask, &found, error) : status;
    buf_free(&question);
    ARRAY_FREE(&found.records);
    arena_free(&found.arena);
    return status;
}

static bool take(const char *what, const char *text, size_t bytes_max, struct bytes *out, struct error *error)
{
    *out = bytes_of_text(text != NULL ? text : "");
    return text == NULL || (out->length > 0 && out->length <= bytes_max && utf8_valid(*out)) ||
           error_set(error, STATUS_INVALID, "%s must be 1 to %zu bytes of UTF-8", what, bytes_max) == STATUS_OK;
}

#define AT(field) offsetof(struct requests_options, field)

int command_requests(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"failed", 0, OPTS_FLAG, AT(ask.only_failed), NULL, 0, 0, NULL, NULL,
         "Only those with a status of 400 or above"},
        {"slow", 0, OPTS_FLAG, AT(ask.only_slow), NULL, 0, 0, NULL, NULL, "Only those that missed their TTFT target"},
        {"tenant", 0, OPTS_TEXT, AT(tenant), NULL, 0, 0, NULL, "TENANT", "Only this tenant's"},
        {"model", 0, OPTS_TEXT, AT(model), NULL, 0, 0, NULL, "NAME", "Only this model's"},
        {"since", 0, OPTS_TEXT, AT(since), NULL, 0, 0, NULL, "TIME",
         "Only from this time on: 10m, 2027-03-01 or 2027-03-01T09:30:00Z"},
        {"lines", 'n', OPTS_INT, AT(lines), "20", 1, 1000, NULL, "N", "Only the last N requests"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_TIMEOUT("3", "How long to wait for a leader, and for each router"),
    };
    static const struct opts opts = {
        .usage = "shoal requests [options] [REQUEST-ID]",
        .summary = "Lists the recent and open requests of all routers, oldest first, or explains one.",
        .details = "REQUEST-ID is the x-request-id header. Status 499 means that the client left. Routers keep no\n"
                   "prompts or responses for this, and forget their requests when they restart.",
        .examples = "  shoal requests --failed --tenant search\n"
                    "  shoal requests --slow --model chat --since 10m\n"
                    "  shoal requests req_5f0c2a9d41b7e386",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    struct requests_options options = {0};
    struct manage manage;
    struct error error = {0};
    uint64_t since_s = 0;
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (!take("the request's ID", manage.words_count > 0 ? manage.words[0] : NULL, 128, &options.ask.id, &error) ||
        !take("--tenant", options.tenant, 64, &options.ask.tenant, &error) ||
        !take("--model", options.model, 96, &options.ask.model, &error) ||
        since_read(options.since, &since_s, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    options.ask.since_us = since_s * 1000000;
    options.ask.count = (uint64_t)options.lines;
    return manage_perform(&manage, show);
}
