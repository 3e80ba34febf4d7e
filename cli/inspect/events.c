/* cli/inspect/events: `shoal events`: what happened to models, replicas and nodes, and why. */
#include "base/check.h"
#include "base/os/terminal.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/since.h"

enum { PAUSE_MS = 500, FOLLOWED_EVENTS = 10, NAME_MAX_BYTES = 128, TEXT_BYTES = 512 };

struct events_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *since;
    int64_t lines;
    bool follow, warnings;
    uint64_t since_s;
};

/* They only grow, so that later rows line up with those on the screen. */
struct widths {
    int name, node;
};

static const char *cell(struct bytes text, char out[TEXT_BYTES])
{
    (void)bytes_to_text(out, TEXT_BYTES, text);
    terminal_clean_line(out);
    return text.length > 0 ? out : "-";
}

static struct bytes node_of(const struct proto_event *event)
{
    return event->nodes_count > 0 ? event->nodes[0].name : (struct bytes){0};
}

static struct bytes name_of(const struct proto_event *event)
{
    return event->replica.length > 0 ? event->replica : event->model.length > 0 ? event->model : node_of(event);
}

static void print_rows(const struct proto_events *found, bool has_head, struct widths *widths)
{
    for (size_t i = 0; i < found->events_count; i++) {
        widths->name = MAX_OF(widths->name, (int)name_of(&found->events[i]).length);
        widths->node = MAX_OF(widths->node, (int)node_of(&found->events[i]).length);
    }
    if (has_head) {
        printf("%-20s  %-*s  %-*s  %-11s  REASON\n", "TIME", widths->name, "NAME", widths->node, "NODE", "EVENT");
    }
    for (size_t i = 0; i < found->events_count; i++) {
        const struct proto_event *event = &found->events[i];
        const bool is_red = event->is_warning && terminal_has_colour(stdout);
        char texts[5][TEXT_BYTES];
        printf("%s  %-*s  %-*s  %s%-11s%s  %s\n", utc_text(event->wall_s, texts[0]), widths->name,
               cell(name_of(event), texts[1]), widths->node, cell(node_of(event), texts[2]), is_red ? "\033[31m" : "",
               cell(event->kind, texts[3]), is_red ? "\033[0m" : "", cell(event->reason, texts[4]));
    }
}

static struct json_writer *write_event(struct json_writer *json, const struct proto_event *event)
{
    json_begin_object(json, NULL);
    json_add_count(json, "sequence", event->sequence);
    json_add_time(json, "time", event->wall_s);
    json_add_bytes(json, "event", event->kind);
    json_add_bool(json, "warning", event->is_warning);
    json_add_optional(json, "model", event->model);
    json_add_optional(json, "replica", event->replica);
    json_output_names(json, "nodes", event->nodes, event->nodes_count);
    json_add_bytes(json, "reason", event->reason);
    json_end(json);
    return json;
}

static void print_json(const struct proto_events *found, bool as_lines)
{
    struct json_writer *list = json_output_list();
    for (size_t i = 0; i < found->events_count; i++) {
        if (as_lines) {
            json_output_print(write_event(json_output_new(JSON_COMPACT), &found->events[i]), stdout);
        } else {
            json_output_line(list);
            (void)write_event(list, &found->events[i]);
        }
    }
    json_output_print(list, as_lines ? NULL : stdout);
}

static enum status show(struct manage *manage, struct error *error)
{
    const struct events_options *options = (const void *)manage->options;
    const char *name = manage->words_count > 0 ? manage->words[0] : "";
    const uint64_t count = options->follow && options->since == NULL ? FOLLOWED_EVENTS : UINT32_MAX;
    struct proto_events_ask ask = {.since_s = options->since_s,
                                   .about = bytes_of_text(name),
                                   .count = options->lines >= 0 ? (uint64_t)options->lines : count,
                                   .only_warnings = options->warnings};
    struct widths widths = {4, 4};
    enum status status =
        name[0] != '\0' ? manage_check_name("model, replica or node", name, NAME_MAX_BYTES, error) : STATUS_OK;
    while (status == STATUS_OK || (status == STATUS_UNREACHABLE && ask.from != 0)) {
        const struct proto_events *found;
        const bool was_answered = status == STATUS_OK;
        if ((status = OPERATOR_ASK(manage->channel, &ask, (uint64_t)(options->manage.timeout_s * 1000), &found,
                                   error)) != STATUS_OK) {
            fputs(was_answered && status == STATUS_UNREACHABLE && ask.from != 0 ? "shoal events: waiting for a leader\n"
                                                                                : "",
                  stderr);
            continue;
        }
        if (found->is_unknown && ask.from == 0) {
            return error_set(error, STATUS_NOT_FOUND,
                             "there is no model, replica or node %s: `shoal status` lists them", name);
        }
        if (options->manage.output == MANAGE_JSON) {
            print_json(found, options->follow);
        } else {
            print_rows(found, ask.from == 0, &widths);
        }
        if (!options->follow || fflush(stdout) != 0) {
            break;
        }
        ask.from = found->next;
        ask.count = UINT32_MAX;
        operator_rest(manage->channel, PAUSE_MS);
    }
    return status;
}

int command_events(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"follow", 'f', OPTS_FLAG, offsetof(struct events_options, follow), NULL, 0, 0, NULL, NULL,
         "Keep printing new events; as JSON, one object a line"},
        {"lines", 'n', OPTS_INT, offsetof(struct events_options, lines), NULL, 0, 1e9, NULL, "N",
         "Only the last N events (default: all; 10 with --follow)"},
        {"since", 0, OPTS_TEXT, offsetof(struct events_options, since), NULL, 0, 0, NULL, "TIME",
         "Only events from this time on: 10m, 2027-03-01 or 2027-03-01T09:30:00Z"},
        {"warnings", 0, OPTS_FLAG, offsetof(struct events_options, warnings), NULL, 0, 0, NULL, NULL,
         "Only crashes, failures, rollbacks and other trouble"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {
        .usage = "shoal events [options] [NAME]",
        .summary = "Shows what happened to models, replicas and nodes, and why, oldest first.",
        .details =
            "NAME is a model or a node, each with its replicas, or one replica (model/1). The cluster keeps the last\n"
            "4,096 events, and at most 100 of each replica, model and node.",
        .examples = "  shoal events --warnings --since 1h\n"
                    "  shoal events chat -f",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    struct events_options options = {.lines = -1};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    return since_read(options.since, &options.since_s, &error) == STATUS_OK
               ? manage_perform(&manage, show)
               : command_fail_usage(manage.command, &error);
}
