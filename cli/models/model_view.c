/* cli/models/model_view.c: see model_view.h. */
#include "cli/models/model_view.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/json.h"
#include "base/mem.h"
#include "base/terminal.h"
#include "cli/common/amounts.h"
#include "cli/common/json_member.h"
#include "cli/common/table.h"
#include "cli/common/times.h"
#include "hub/listing.h"

enum { PATH_BYTES = 4097, OUTPUT_MAX = 16 << 20, LAYOUT_BYTES = 48 };

void model_ready_read(const struct proto_status *status, struct model_ready *out)
{
    *out = (struct model_ready){.list = mem_new_array(struct model_ready_count, MAX_OF(status->rows_count, (size_t)1))};
    for (size_t i = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        if (!bytes_equal(row->role, BYTES_LITERAL("replica")) || !bytes_equal(row->state, BYTES_LITERAL("ready")) ||
            !row->has_load) {
            continue;
        }
        size_t at = 0;
        while (at < out->count && !bytes_equal(bytes_of_text(out->list[at].model), row->model)) {
            at++;
        }
        if (at == out->count) {
            snprintf(out->list[out->count++].model, sizeof(out->list[at].model), "%.*s", (int)row->model.length,
                     (const char *)row->model.data);
        }
        out->list[at].ready++;
    }
}

void model_ready_free(struct model_ready *ready)
{
    mem_free(ready->list);
}

static uint64_t ready_of(const struct model_ready *ready, struct bytes model)
{
    for (size_t i = 0; i < ready->count; i++) {
        if (bytes_equal(bytes_of_text(ready->list[i].model), model)) {
            return ready->list[i].ready;
        }
    }
    return 0;
}

static uint64_t one_at_least(uint64_t number)
{
    return MAX_OF(number, (uint64_t)1);
}

static void write_files(struct buf *out, const struct proto_view_model *model)
{
    struct hub_listing listing = {0};
    buf_append_text(out, ", \"files\": [");
    if (model->files.length > 0 && hub_listing_read(model->files, false, &listing, NULL) == STATUS_OK) {
        for (size_t i = 0; i < listing.count; i++) {
            buf_append_text(out, i > 0 ? ", {\"name\": " : "{\"name\": ");
            json_write_text(out, listing.list[i].name);
            buf_printf(out, ", \"bytes\": %" PRIu64 ", \"sha256\": \"%s\"}", listing.list[i].bytes,
                       listing.list[i].digest);
        }
        hub_listing_free(&listing);
    }
    buf_append_u8(out, ']');
}

/* As the options of `shoal model set` have it, so that a program can give it back. */
static void write_json(struct buf *out, const struct proto_view_model *model, const struct model_ready *ready)
{
    const struct bytes automatic = BYTES_LITERAL("auto");
    buf_append_u8(out, '{');
    json_member_text(out, "name", model->name);
    buf_append_text(out, ", ");
    json_member_text(out, "path", model->path);
    buf_append_text(out, ", ");
    json_member_text(out, "from", model->source);
    write_files(out, model);
    buf_printf(out,
               ", \"replicas\": %" PRIu64 ", \"ready\": %" PRIu64 ", \"layout\": {\"tp\": %" PRIu64 ", \"pp\": %" PRIu64
               "}, \"roles\": {\"prefill\": %" PRIu64 ", \"decode\": %" PRIu64 "}",
               model->replicas, ready_of(ready, model->name), one_at_least(model->ranks), one_at_least(model->stages),
               model->prefill_replicas, model->decode_replicas);
    buf_printf(out, ", \"pool_tokens\": %" PRIu64 ", \"context\": %" PRIu64 ", ", model->pool_tokens,
               model->context_tokens);
    json_member_text(out, "kv_type", model->kv_type.length > 0 ? model->kv_type : BYTES_LITERAL("f16"));
    buf_printf(out, ", \"client_specials\": \"%s\", ", model->client_specials ? "tokens" : "text");
    json_member_text(out, "tool_calls", model->tool_format.length > 0 ? model->tool_format : automatic);
    buf_append_text(out, ", ");
    json_member_text(out, "reasoning", model->reasoning_format.length > 0 ? model->reasoning_format : automatic);
    buf_append_text(out, ", \"aliases\": [");
    for (size_t i = 0; i < model->aliases_count; i++) {
        buf_append_text(out, i > 0 ? ", " : "");
        json_write_string(out, model->aliases[i].name);
    }
    buf_printf(out, "], \"weight\": %" PRIu64 ", \"on\": [", model->weight);
    for (size_t i = 0; i < model->on_count; i++) {
        buf_append_text(out, i > 0 ? ", " : "");
        json_write_string(out, model->on[i].name);
    }
    buf_append_text(out, "], ");
    json_member_text(out, "spread", model->spread);
    buf_printf(out, ", \"keep_room\": \"%s\"", model->keeps_room ? "on" : "off");
    buf_printf(out, ", \"keep_answers_s\": %" PRIu64 ", \"hedge\": \"%s\", \"memory_bytes\": %" PRIu64 ", ",
               model->keep_answers_s, model->hedges ? "on" : "off", model->memory_bytes);
    json_member_time(out, "created", model->created_s);
    buf_append_u8(out, '}');
}

static void copy(char *to, size_t to_size, struct bytes text)
{
    snprintf(to, to_size, "%.*s", (int)text.length, (const char *)text.data);
}

static const char *describe_layout(const struct proto_view_model *model, char out[LAYOUT_BYTES])
{
    snprintf(out, LAYOUT_BYTES, "tp=%" PRIu64 ",pp=%" PRIu64, one_at_least(model->ranks), one_at_least(model->stages));
    return out;
}

static const char *describe_memory(const struct proto_view_model *model, char out[32])
{
    return model->memory_bytes > 0 ? amounts_bytes(model->memory_bytes, out) : "-";
}

static void show_table(const struct proto_wanted *wanted, const struct model_ready *ready)
{
    const char *const head[] = {"MODEL", "READY", "REPLICAS", "LAYOUT", "MEMORY", "PATH"};
    struct table *table = table_new(COUNT_OF(head));
    table->is_number[1] = table->is_number[2] = true;
    table_add(table, head);
    for (size_t i = 0; i < wanted->models_count; i++) {
        const struct proto_view_model *model = &wanted->models[i];
        char name[97], path[PATH_BYTES], is_ready[24], replicas[24], layout[LAYOUT_BYTES], memory[32];
        copy(name, sizeof(name), model->name);
        copy(path, sizeof(path), model->path);
        snprintf(is_ready, sizeof(is_ready), "%" PRIu64, ready_of(ready, model->name));
        snprintf(replicas, sizeof(replicas), "%" PRIu64, model->replicas);
        const char *const cells[] = {
            name, is_ready, replicas, describe_layout(model, layout), describe_memory(model, memory), path};
        table_add(table, cells);
    }
    const struct table_look look = {.width = terminal_columns(stdout, 0), .folds = true};
    table_print_as(table, &look, stdout);
    table_free(table);
}

void model_view_list(const struct proto_wanted *wanted, const struct model_ready *ready, bool as_json)
{
    if (!as_json) {
        show_table(wanted, ready);
        return;
    }
    struct buf out;
    buf_init(&out, OUTPUT_MAX);
    buf_append_u8(&out, '[');
    for (size_t i = 0; i < wanted->models_count; i++) {
        buf_append_text(&out, i > 0 ? ",\n " : "");
        write_json(&out, &wanted->models[i], ready);
    }
    printf("%s]\n", buf_text(&out));
    buf_free(&out);
}

static void add_line(struct table *table, const char *what, const char *value)
{
    const char *const cells[] = {what, value};
    table_add(table, cells);
}

static void add_text(struct table *table, const char *what, struct bytes value, const char *otherwise)
{
    char text[PATH_BYTES];
    copy(text, sizeof(text), value);
    add_line(table, what, value.length > 0 ? text : otherwise);
}

static void add_tokens(struct table *table, const char *what, uint64_t tokens, const char *otherwise)
{
    char text[32];
    snprintf(text, sizeof(text), "%" PRIu64 " tokens", tokens);
    add_line(table, what, tokens > 0 ? text : otherwise);
}

static void add_names(struct table *table, const char *what, const struct proto_name *list, size_t count)
{
    struct buf names;
    buf_init(&names, OUTPUT_MAX);
    for (size_t i = 0; i < count; i++) {
        buf_append_text(&names, i > 0 ? ", " : "");
        buf_append_bytes(&names, list[i].name);
    }
    add_line(table, what, count > 0 ? buf_text(&names) : "-");
    buf_free(&names);
}

/* "3, 4.1 GB" */
static void add_files(struct table *table, const struct proto_view_model *model)
{
    struct hub_listing listing = {0};
    char text[64], bytes[32];
    if (model->files.length == 0 || hub_listing_read(model->files, false, &listing, NULL) != STATUS_OK) {
        add_line(table, "files", "not listed");
        return;
    }
    snprintf(text, sizeof(text), "%zu, %s", listing.count, amounts_bytes(listing.bytes, bytes));
    add_line(table, "files", text);
    hub_listing_free(&listing);
}

static void show_lines(const struct proto_view_model *model, const struct model_ready *ready)
{
    char text[160], layout[LAYOUT_BYTES], memory[32], created[TIMES_BYTES];
    struct table *table = table_new(2);
    add_text(table, "model", model->name, "");
    add_text(table, "path", model->path, "");
    add_files(table, model);
    add_text(table, "from", model->source, "-");
    add_names(table, "aliases", model->aliases, model->aliases_count);
    snprintf(text, sizeof(text), "%" PRIu64, model->weight);
    add_line(table, "weight", model->weight > 0 ? text : "-");
    add_names(table, "on", model->on, model->on_count);
    add_text(table, "spread", model->spread, "-");
    snprintf(text, sizeof(text), "%" PRIu64 ", %" PRIu64 " ready", model->replicas, ready_of(ready, model->name));
    add_line(table, "replicas", text);
    add_line(table, "layout", describe_layout(model, layout));
    snprintf(text, sizeof(text), "prefill=%" PRIu64 ",decode=%" PRIu64, model->prefill_replicas,
             model->decode_replicas);
    add_line(table, "roles", model->prefill_replicas + model->decode_replicas > 0 ? text : "all do both");
    add_tokens(table, "KV pool", model->pool_tokens, "the engine's choice");
    add_tokens(table, "context", model->context_tokens, "the model's own");
    add_text(table, "KV type", model->kv_type, "f16");
    add_line(table, "memory", describe_memory(model, memory));
    add_line(table, "specials", model->client_specials ? "tokens" : "text");
    add_text(table, "tool calls", model->tool_format, "auto");
    add_text(table, "reasoning", model->reasoning_format, "auto");
    snprintf(text, sizeof(text), "for %" PRIu64 " s", model->keep_answers_s);
    add_line(table, "keeps answers", model->keep_answers_s > 0 ? text : "no");
    add_line(table, "hedge", model->hedges ? "on" : "off");
    add_line(table, "keep room", model->keeps_room ? "on" : "off");
    add_line(table, "created", model->created_s > 0 ? times_write(model->created_s, created) : "-");
    table_print(table, stdout);
    table_free(table);
}

void model_view_one(const struct proto_view_model *model, const struct model_ready *ready, bool as_json)
{
    if (!as_json) {
        show_lines(model, ready);
        return;
    }
    struct buf out;
    buf_init(&out, OUTPUT_MAX);
    write_json(&out, model, ready);
    puts(buf_text(&out));
    buf_free(&out);
}
