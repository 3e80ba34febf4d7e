/* cli/manifest/manifest_view.c: see manifest_view.h. */
#include "cli/manifest/manifest_view.h"

#include <string.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/os/terminal.h"
#include "cli/common/json_output.h"
#include "cli/common/table.h"
#include "cli/models/chat_template.h"

enum { OUTPUT_MAX = 256 << 20, NAME_BYTES = 320, KEPT_LINES_MAX = 20 /* of one kind; more are counted */ };

static const char *const fates[] = {[PROTO_FATE_STARTS] = "starts",
                                    [PROTO_FATE_MOVES] = "moves",
                                    [PROTO_FATE_RESTARTS] = "restarts",
                                    [PROTO_FATE_STOPS] = "stops",
                                    [PROTO_FATE_WAITS] = "pending"};

static const struct manifest_item *item_of(const struct manifest_change *change)
{
    return change->wanted != NULL ? change->wanted : change->present;
}

/* "key 1f2e3d4c5b6a (ci) of tenant search" */
static const char *describe(const struct manifest_change *change, char out[NAME_BYTES])
{
    const struct manifest_item *item = item_of(change);
    const bool is_gone = change->action == MANIFEST_REMOVE;
    const struct bytes label = (is_gone ? &change->present->record : &change->record)->key.label;
    const char *name = (const char *)item->name.data;
    if (item->kind != MANIFEST_KEY) {
        const bool is_alone = item->kind == MANIFEST_DEFAULTS;
        snprintf(out, NAME_BYTES, "%s%s%s", manifest_fields(item->kind)->name, is_alone ? "" : " ",
                 is_alone ? "" : name);
        return out;
    }
    snprintf(out, NAME_BYTES, "key %s%s%.*s%s of tenant %.*s", name, label.length > 0 ? " (" : "", (int)label.length,
             (const char *)label.data, label.length > 0 ? ")" : "", (int)item->owner.length,
             (const char *)item->owner.data);
    terminal_clean_line(out); /* it also goes into questions */
    return out;
}

void manifest_view_name(const struct manifest_change *change, struct buf *out)
{
    buf_append_text(out, describe(change, (char[NAME_BYTES]){0}));
}

/* ---- for people -------------------------------------------------------------------------------------------------- */

/* Texts come from others, and go to a terminal. */
static void print(struct buf *line, FILE *to)
{
    for (size_t i = 0; i < line->length; i++) {
        line->data[i] = line->data[i] < ' ' || line->data[i] == 0x7f ? '?' : line->data[i];
    }
    buf_append_u8(line, '\n');
    fputs(buf_text(line), to); /* one write, also to stderr */
}

/* A number that is 0 unless it is set does not mean "none allowed": it reads as in a file that unsets it. */
static void add_value(const struct setting *field, const struct manifest_record *record, struct buf *line)
{
    if (field->type == SETTING_NUMBER && setting_number(field, record) == 0 &&
        manifest_field_is_default(field, record)) {
        buf_append_text(line, "null");
    } else if (!chat_template_abridge(field, record, line)) {
        manifest_field_write(field, record, line);
    }
}

static void add_fields(const struct manifest_change *change, manifest_field_set which, bool with_before,
                       struct buf *line)
{
    const struct manifest_fields *fields = manifest_fields(item_of(change)->kind);
    const char *between = ": ";
    for (size_t i = 0; i < fields->count; i++) {
        char name[32];
        if ((which >> i & 1) == 0 || fields->list[i].type == SETTING_HASH) { /* the id has its first digits */
            continue;
        }
        buf_printf(line, "%s%s ", between, manifest_field_name(&fields->list[i], name));
        between = ", ";
        if (with_before) {
            add_value(&fields->list[i], &change->present->record, line);
            buf_append_text(line, " -> ");
        }
        add_value(&fields->list[i], &change->record, line);
    }
}

static void view_change(const struct manifest_change *change, FILE *to)
{
    char name[NAME_BYTES];
    struct buf line;
    buf_init(&line, OUTPUT_MAX);
    const char signs[] = {[MANIFEST_CREATE] = '+', [MANIFEST_CHANGE] = '~', [MANIFEST_REMOVE] = '-'};
    buf_printf(&line, "%c %s", signs[change->action], describe(change, name));
    if (change->action != MANIFEST_REMOVE) {
        add_fields(change, change->fields, change->action == MANIFEST_CHANGE, &line);
    }
    if (change->has_other_files) {
        buf_append_text(&line, change->fields != 0 ? ", other files" : ": other files");
    }
    buf_append_text(&line, change->fallback != NULL ? "; this aborts its version on trial" : "");
    if (change->is_moved) {
        buf_printf(&line, ", moved from tenant %.*s", (int)change->present->owner.length,
                   (const char *)change->present->owner.data);
    }
    print(&line, to);
    buf_free(&line);
}

/* What is there and not in the file: all of something, or fields of it. */
static void view_kept(const struct manifest_change *change, FILE *to)
{
    char name[NAME_BYTES];
    struct buf line;
    buf_init(&line, OUTPUT_MAX);
    buf_printf(&line, "  kept, not in the file: %s", describe(change, name));
    if (change->wanted != NULL || change->present->kind == MANIFEST_NODE) {
        add_fields(change, change->kept, false, &line);
    }
    print(&line, to);
    buf_free(&line);
}

static bool is_kept(const struct manifest_change *change)
{
    return change->kept != 0 || (change->action == MANIFEST_STAY && change->wanted == NULL);
}

static void view_kept_counts(const size_t kept[MANIFEST_KINDS], FILE *to)
{
    bool is_any = false;
    for (enum manifest_kind kind = 0; kind < MANIFEST_KINDS; kind++) {
        char count[AMOUNTS_COUNT_BYTES];
        if (kept[kind] > KEPT_LINES_MAX) {
            fprintf(to, "%s%s %ss",
                    is_any ? ", " : "  kept, not or not fully in the file: ", amounts_count(kept[kind], count),
                    manifest_fields(kind)->name);
            is_any = true;
        }
    }
    fputs(is_any ? " (`shoal plan -o json` lists them)\n" : "", to);
}

void manifest_view_changes(const struct manifest_changes *changes, FILE *to)
{
    char name[NAME_BYTES];
    size_t kept[MANIFEST_KINDS] = {0};
    for (size_t i = 0; i < changes->count; i++) {
        kept[item_of(&changes->list[i])->kind] += is_kept(&changes->list[i]);
        if (changes->list[i].action != MANIFEST_STAY) {
            view_change(&changes->list[i], to);
        }
    }
    for (size_t i = 0; i < changes->count; i++) {
        const struct manifest_change *change = &changes->list[i];
        if (is_kept(change) && kept[item_of(change)->kind] <= KEPT_LINES_MAX) {
            view_kept(change, to);
        }
        if (change->is_rotated) {
            struct buf line;
            buf_init(&line, OUTPUT_MAX);
            buf_printf(&line, "  %s was rotated since the file was written: it is left unchanged",
                       describe(change, name));
            print(&line, to);
            buf_free(&line);
        }
    }
    view_kept_counts(kept, to);
}

enum { NODES_BYTES = 1057 }; /* of a replica's stages */

static const char *cell(struct bytes text, char out[NODES_BYTES])
{
    return text.length > 0 ? bytes_to_text(out, NODES_BYTES, text) : "-";
}

void manifest_view_forecast(const struct forecast *forecast, size_t columns, FILE *to)
{
    const struct table_look look = {.width = columns, .folds = true};
    if (forecast->told.replicas_count > 0) {
        const char *const head[] = {"REPLICA", "WHAT", "FROM", "TO", "FETCHES"};
        uint64_t fetches = 0;
        for (size_t i = 0; i < forecast->told.replicas_count; i++) {
            fetches += forecast->told.replicas[i].fetch_bytes;
        }
        struct table *table = table_new(COUNT_OF(head) - (fetches == 0));
        table_add(table, head);
        for (size_t i = 0; i < forecast->told.replicas_count; i++) {
            const struct proto_forecast_replica *row = &forecast->told.replicas[i];
            char fetched[32], name[NODES_BYTES], before[NODES_BYTES], after[NODES_BYTES], reason[NODES_BYTES];
            const char *const cells[] = {cell(row->name, name), fates[row->fate], cell(row->before, before),
                                         cell(row->after, after),
                                         row->fetch_bytes > 0 ? amounts_bytes(row->fetch_bytes, fetched) : "-"};
            table_add(table, cells);
            if (row->reason.length > 0) {
                table_note(table, cell(row->reason, reason));
            }
        }
        table_print_as(table, &look, to);
        table_free(table);
    }
    const char *const head[] = {"NODE", "MEMORY BEFORE", "AFTER", "OF"};
    struct table *table = table_new(COUNT_OF(head));
    table->is_number[1] = table->is_number[2] = table->is_number[3] = true;
    table_add(table, head);
    for (size_t i = 0; i < forecast->told.nodes_count; i++) {
        const struct proto_forecast_node *node = &forecast->told.nodes[i];
        char name[NODES_BYTES], before[32], after[32], all[32];
        const char *const cells[] = {cell(node->name, name), amounts_memory(node->before_bytes, before),
                                     amounts_memory(node->after_bytes, after), amounts_memory(node->memory_bytes, all)};
        table_add(table, cells);
    }
    if (forecast->told.nodes_count > 0) {
        table_print_as(table, &look, to);
    }
    table_free(table);
    if (forecast->told.lacks_spare.length > 0) {
        fprintf(to, "The other nodes would have no spare capacity for the loss of %s\n",
                cell(forecast->told.lacks_spare, (char[NODES_BYTES]){0}));
    }
    manifest_view_warnings(forecast, to);
}

void manifest_view_warnings(const struct forecast *forecast, FILE *to)
{
    for (size_t i = 0; i < forecast->warnings_count; i++) {
        fprintf(to, "Warning: %s\n", forecast->warnings[i]);
    }
}

void manifest_view_removed(const struct manifest_changes *changes, struct buf *out)
{
    for (size_t i = 0, count = 0; i < changes->count; i++) {
        char name[NAME_BYTES];
        if (changes->list[i].action == MANIFEST_REMOVE) {
            buf_printf(out, "%s%s", count++ > 0 ? ", " : "", describe(&changes->list[i], name));
        }
    }
}

/* ---- for programs ------------------------------------------------------------------------------------------------ */

static void begin_object(const struct manifest_change *change, struct json_writer *json)
{
    const struct manifest_item *item = item_of(change);
    json_break(json, "\n  ");
    json_begin_object(json, NULL);
    json_add_text(json, "kind", manifest_fields(item->kind)->name);
    json_add_optional(json, "name", item->name);
    if (item->kind == MANIFEST_KEY) {
        json_add_optional(json, "tenant", item->owner);
    }
}

static void write_change(const struct manifest_change *change, struct json_writer *json)
{
    static const char *const actions[] = {
        [MANIFEST_CREATE] = "create", [MANIFEST_CHANGE] = "change", [MANIFEST_REMOVE] = "remove"};
    const struct manifest_fields *fields = manifest_fields(item_of(change)->kind);
    begin_object(change, json);
    json_add_text(json, "action", actions[change->action]);
    json_begin_object(json, "fields");
    for (size_t i = 0; i < fields->count && change->action != MANIFEST_REMOVE; i++) {
        char name[32];
        if ((change->fields >> i & 1) == 0) {
            continue;
        }
        json_begin_object(json, manifest_field_name(&fields->list[i], name));
        if (change->present != NULL) {
            manifest_field_write_json(&fields->list[i], &change->present->record, "from", json);
        } else {
            json_add_null(json, "from");
        }
        manifest_field_write_json(&fields->list[i], &change->record, "to", json);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static void write_kept(const struct manifest_change *change, struct json_writer *json)
{
    const struct manifest_fields *fields = manifest_fields(item_of(change)->kind);
    begin_object(change, json);
    json_begin_array(json, "fields");
    for (size_t i = 0; i < fields->count; i++) {
        char name[32];
        if ((change->kept >> i & 1) != 0) {
            json_add_text(json, NULL, manifest_field_name(&fields->list[i], name));
        }
    }
    json_end(json);
    json_end(json);
}

static void write_forecast(const struct forecast *forecast, struct json_writer *json)
{
    json_break(json, "\n ");
    json_begin_array(json, "replicas");
    for (size_t i = 0; i < forecast->told.replicas_count; i++) {
        const struct proto_forecast_replica *row = &forecast->told.replicas[i];
        json_break(json, "\n  ");
        json_begin_object(json, NULL);
        json_add_optional(json, "name", row->name);
        json_add_text(json, "what", fates[row->fate]);
        json_add_optional(json, "from", row->before);
        json_add_optional(json, "to", row->after);
        json_add_optional(json, "reason", row->reason);
        json_add_count(json, "fetch_bytes", row->fetch_bytes);
        json_end(json);
    }
    json_end(json);
    json_break(json, "\n ");
    json_add_optional(json, "lacks_spare", forecast->told.lacks_spare);
    json_break(json, "\n ");
    json_begin_array(json, "warnings");
    for (size_t i = 0; i < forecast->warnings_count; i++) {
        json_add_text(json, NULL, forecast->warnings[i]);
    }
    json_end(json);
    json_break(json, "\n ");
    json_begin_array(json, "nodes");
    for (size_t i = 0; i < forecast->told.nodes_count; i++) {
        const struct proto_forecast_node *node = &forecast->told.nodes[i];
        json_break(json, "\n  ");
        json_begin_object(json, NULL);
        json_add_optional(json, "name", node->name);
        json_add_count(json, "before_bytes", node->before_bytes);
        json_add_count(json, "after_bytes", node->after_bytes);
        json_add_count(json, "memory_bytes", node->memory_bytes);
        json_end(json);
    }
    json_end(json);
}

void manifest_view_changes_json(const struct manifest_changes *changes, struct json_writer *json)
{
    json_begin_array(json, "changes");
    for (size_t i = 0; i < changes->count; i++) {
        if (changes->list[i].action != MANIFEST_STAY) {
            write_change(&changes->list[i], json);
        }
    }
    json_end(json);
}

void manifest_view_json(const struct manifest_changes *changes, const struct forecast *forecast, uint64_t index,
                        struct bytes risks, FILE *to)
{
    struct json_writer *json = json_output_object();
    json_add_count(json, "index", index);
    manifest_view_changes_json(changes, json);
    json_break(json, "\n ");
    json_begin_array(json, "stays");
    for (size_t i = 0; i < changes->count; i++) {
        if (is_kept(&changes->list[i])) {
            write_kept(&changes->list[i], json);
        }
    }
    json_end(json);
    json_break(json, "\n ");
    json_add_optional(json, "risks", risks);
    write_forecast(forecast, json);
    json_output_print(json, to);
}
