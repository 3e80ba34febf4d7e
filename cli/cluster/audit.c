/* cli/cluster/audit: `shoal audit`: who gave which command, and whether the record of that is intact. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/input/input.h"
#include "base/input/value.h"
#include "base/utc.h"
#include "cli/client/manage.h"
#include "cli/cluster/audit_json.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "cli/common/since.h"
#include "cli/common/table.h"

enum { WHO_MAX = 80 };

struct audit_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *since, *who, *head;
    int64_t after;
    bool verify, overflow;
    uint64_t since_s;
    uint64_t head_sequence; /* 0: no --head */
    uint8_t head_hash[AUDIT_HASH_BYTES];
};

typedef enum status take_entry(void *context, const struct proto_audit_entry *entry, struct error *error);

/* *last: the newest entry that the cluster has. Each page has the full timeout. */
static enum status fetch(struct manage *manage, take_entry *take, void *context, uint64_t *last, struct error *error)
{
    const struct audit_options *options = (const void *)manage->options;
    struct proto_audit_ask ask = {.after = (uint64_t)options->after,
                                  .since_s = options->since_s,
                                  .of_overflow = options->overflow,
                                  .who = bytes_of_text(options->who != NULL ? options->who : "")};
    do {
        const struct proto_audit *page;
        enum status status =
            operator_audit(manage->channel, &ask, (uint64_t)(options->manage.timeout_s * 1000), &page, error);
        for (size_t i = 0; status == STATUS_OK && i < page->entries_count; i++) {
            status = take(context, &page->entries[i], error);
        }
        if (status != STATUS_OK) {
            return status;
        }
        if (page->dropped > ask.after) {
            fprintf(stderr, "Entries up to %" PRIu64 " are no longer kept\n", page->dropped);
        }
        if (page->next == 0 && page->overflow > 0 && !options->overflow) {
            fprintf(stderr, "%" PRIu64 " more refusals are kept apart: see `shoal audit --overflow`\n", page->overflow);
        }
        *last = page->last;
        ask.after = page->next;
    } while (ask.after != 0);
    return STATUS_OK;
}

/* ---- showing ----------------------------------------------------------------------------------------------------- */

static enum status add_json(void *context, const struct proto_audit_entry *entry, struct error *error)
{
    struct json_writer *json = context;
    json_output_line(json);
    audit_json_write(entry, json);
    return json->out->overflow ? error_set(error, STATUS_LIMIT, "too many entries: pass --after or --since")
                               : STATUS_OK;
}

static enum status add_row(void *context, const struct proto_audit_entry *entry, struct error *error)
{
    (void)error;
    const struct proto_audit_note *note = &entry->note;
    struct table *table = context;
    TABLE_ROW(table, table_cell(table, "%" PRIu64, entry->sequence),
              entry->wall_s != 0 ? utc_text(entry->wall_s, (char[UTC_BYTES]){0}) : "-",
              table_bytes(table, entry->who, ""), table_bytes(table, note->action, ""),
              table_bytes(table, note->target, ""), table_bytes(table, note->status, ""));
    table_note(table, table_cell(table, "%s%s%s", table_bytes(table, note->detail, ""),
                                 note->detail.length > 0 && note->reason.length > 0 ? ": " : "",
                                 table_bytes(table, note->reason, "")));
    return STATUS_OK;
}

static enum status show_json(struct manage *manage, struct error *error)
{
    struct json_writer *json = json_output_list();
    uint64_t last;
    const enum status status = fetch(manage, add_json, json, &last, error);
    json_output_print(json, status == STATUS_OK ? stdout : NULL);
    return status;
}

static enum status show_table(struct manage *manage, struct error *error)
{
    struct table *table = table_headed("ENTRY|TIME|WHO|ACTION|TARGET|STATUS");
    uint64_t last;
    const enum status status = fetch(manage, add_row, table, &last, error);
    if (status == STATUS_OK) {
        table_print(table, stdout);
    }
    table_free(table);
    return status;
}

/* ---- verifying --------------------------------------------------------------------------------------------------- */

struct verifying {
    const struct audit_options *options;
    struct audit_chain chain;
};

static enum status verify_entry(void *context, const struct proto_audit_entry *entry, struct error *error)
{
    struct verifying *verifying = context;
    const uint64_t head = verifying->options->head_sequence;
    const enum status status = audit_follow(&verifying->chain, entry, error);
    if (status != STATUS_OK || head == 0 || (entry->sequence != head && entry->sequence - 1 != head) ||
        bytes_equal(entry->sequence == head ? entry->hash : entry->previous,
                    bytes_of(verifying->options->head_hash, AUDIT_HASH_BYTES))) {
        return status;
    }
    return error_set(error, STATUS_CORRUPT,
                     "entry %" PRIu64
                     " has another hash than --head: the log was rewritten, or restored from an older backup",
                     head);
}

/* last: the entry that the chain must reach; 0: not known. */
static enum status conclude(const struct verifying *verifying, uint64_t last, struct error *error)
{
    const struct audit_chain *chain = &verifying->chain;
    const uint64_t head = verifying->options->head_sequence;
    char hash[2 * AUDIT_HASH_BYTES + 1];
    if (MAX_OF(head, last) > chain->last) {
        return error_set(error, STATUS_CORRUPT,
                         "the log ends with entry %" PRIu64 ": those up to %" PRIu64 " are missing", chain->last,
                         MAX_OF(head, last));
    }
    if (head != 0 && head + 1 < chain->first) {
        return error_set(error, STATUS_NOT_FOUND,
                         "the log begins with entry %" PRIu64
                         ", after --head: pass a newer one, or the files with the entries between",
                         chain->first);
    }
    if (chain->last == 0) {
        return error_set(error, STATUS_NOT_FOUND, "there are no entries to verify");
    }
    crypto_hex(hash, chain->hash, sizeof(chain->hash));
    if (verifying->options->manage.output == MANAGE_JSON) {
        struct json_writer *json = json_output_object();
        json_add_count(json, "first", chain->first);
        json_add_count(json, "last", chain->last);
        json_add_printf(json, "head", "%" PRIu64 ":%s", chain->last, hash);
        json_output_print(json, stdout);
    } else {
        fprintf(stderr, "Entries %" PRIu64 " to %" PRIu64 " are intact. Keep this head elsewhere, for --head:\n",
                chain->first, chain->last);
        printf("%" PRIu64 ":%s\n", chain->last, hash);
    }
    return STATUS_OK;
}

static enum status verify_cluster(struct manage *manage, struct error *error)
{
    struct verifying verifying = {.options = (const void *)manage->options};
    uint64_t last = 0;
    const enum status status = fetch(manage, verify_entry, &verifying, &last, error);
    return status == STATUS_OK ? conclude(&verifying, last, error) : status;
}

static enum status verify_file(struct verifying *verifying, const char *path, struct error *error)
{
    struct buf text;
    struct json *list = NULL;
    buf_init(&text, JSON_LENGTH_MAX);
    enum status status = input_read(path, JSON_LENGTH_MAX, &text, error);
    const bool is_read = status == STATUS_OK;
    if (is_read && (status = json_parse(buf_bytes(&text), &list, error)) == STATUS_OK &&
        json_kind(list) != JSON_ARRAY) {
        status = error_set(error, STATUS_INVALID, "this is not the output of `shoal audit -o json`");
    }
    for (size_t i = 0; status == STATUS_OK && i < json_count(list); i++) {
        struct audit_parsed parsed;
        status = audit_json_read(json_at(list, i), &parsed)
                     ? verify_entry(verifying, &parsed.entry, error)
                     : error_set(error, STATUS_CORRUPT, "item %zu is not an entry of the audit log", i + 1);
    }
    if (is_read && status != STATUS_OK) {
        error_prefix(error, "%s", path);
    }
    json_free(list);
    buf_free(&text);
    return status;
}

static int verify_files(const struct manage *manage, const struct audit_options *options)
{
    struct verifying verifying = {.options = options};
    struct error error = {0};
    enum status status = crypto_init();
    for (size_t i = 0; i < manage->words_count && status == STATUS_OK; i++) {
        status = verify_file(&verifying, manage->words[i], &error);
    }
    status = status == STATUS_OK ? conclude(&verifying, 0, &error) : status;
    return status == STATUS_OK ? EXIT_OK : command_fail(manage->command, status, &error);
}

/* ---- the command ------------------------------------------------------------------------------------------------- */

static bool read_head(struct audit_options *options)
{
    char number[24];
    const size_t digits = strspn(options->head, "0123456789");
    return digits < sizeof(number) && options->head[digits] == ':' &&
           value_count(bytes_to_text(number, sizeof(number), bytes_of(options->head, digits)),
                       &options->head_sequence) &&
           options->head_sequence > 0 &&
           crypto_unhex(options->head_hash, AUDIT_HASH_BYTES, options->head + digits + 1) == STATUS_OK;
}

static enum status check(const struct manage *manage, struct audit_options *options, struct error *error)
{
    if (!options->verify && (options->head != NULL || manage->words_count > 0)) {
        return error_set(error, STATUS_INVALID, "--head and files need --verify");
    }
    if (options->verify && (options->since != NULL || options->who != NULL || options->after != 0)) {
        return error_set(error, STATUS_INVALID, "--verify checks all entries: leave out --since, --who and --after");
    }
    if (options->head != NULL && !read_head(options)) {
        return error_set(error, STATUS_INVALID, "--head must be NUMBER:HASH, as printed by `shoal audit --verify`");
    }
    if (options->who != NULL && strlen(options->who) > WHO_MAX) {
        return error_set(error, STATUS_INVALID, "--who must be a name from `shoal member ls`");
    }
    return since_read(options->since, &options->since_s, error);
}

int command_audit(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"since", 0, OPTS_TEXT, offsetof(struct audit_options, since), NULL, 0, 0, NULL, "TIME",
         "Only entries from this time on: 7d, 2027-03-01 or 2027-03-01T09:30:00Z"},
        {"who", 0, OPTS_TEXT, offsetof(struct audit_options, who), NULL, 0, 0, NULL, "NAME",
         "Only this operator's entries; coordinator: only the leader's own"},
        {"after", 0, OPTS_INT, offsetof(struct audit_options, after), "0", 0, 1e15, NULL, "ENTRY",
         "Only entries after this one, to continue an export"},
        {"overflow", 0, OPTS_FLAG, offsetof(struct audit_options, overflow), NULL, 0, 0, NULL, NULL,
         "Use the latest refusals that did not fit into the log, which are a chain of their own"},
        {"verify", 0, OPTS_FLAG, offsetof(struct audit_options, verify), NULL, 0, 0, NULL, NULL,
         "Check the hash chain of the cluster's log, or of exported files, and print its head"},
        {"head", 0, OPTS_TEXT, offsetof(struct audit_options, head), NULL, 0, 0, NULL, "HEAD",
         "With --verify: a head printed earlier, which the chain must contain"},
        MANAGE_DIR,
        MANAGE_OUTPUT,
        MANAGE_ASK_TIMEOUT,
    };
    static const struct opts opts = {.usage =
                                         "shoal audit [options]\n       shoal audit --verify [--head HEAD] [FILE...]",
                                     .summary = "Shows the audit log, oldest first: every operator's command, refused "
                                                "ones too, and the leader's own decisions.",
                                     .details = "Each entry has the hash of the one before it, so --verify finds a "
                                                "changed or missing entry. Only --head also "
                                                "finds a log that was cut short or rewritten as a whole. The cluster "
                                                "keeps the last 65,536 entries, or 16 MiB: "
                                                "export older ones with -o json.",
                                     .examples = "  shoal audit --since 7d --who bob\n"
                                                 "  shoal audit -o json > audit.json\n"
                                                 "  shoal audit --verify audit.json",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries),
                                     .positional_max = 65536};
    struct audit_options options = {0};
    struct manage manage;
    struct error error = {0};
    int exit_code;
    if (!manage_parse(&manage, &opts, argc, argv, &options, &exit_code)) {
        return exit_code;
    }
    if (check(&manage, &options, &error) != STATUS_OK) {
        return command_fail_usage(manage.command, &error);
    }
    if (manage.words_count > 0) {
        return verify_files(&manage, &options);
    }
    return manage_perform(&manage, options.verify                         ? verify_cluster
                                   : options.manage.output == MANAGE_JSON ? show_json
                                                                          : show_table);
}
