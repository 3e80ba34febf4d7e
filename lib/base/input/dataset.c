/* dataset: see dataset.h. A row or a line becomes the JSON record that says the same, and each record becomes an item. */
#include "base/input/dataset.h"

#include <strings.h>

#include "base/check.h"
#include "base/input/value.h"

enum { HEADER_BYTES_MAX = 4096, IGNORED_BYTES_MAX = 400 };

/* The names that data sets have for each thing, in the order of preference. */
enum field { TURNS, PROMPT = 3, INSTRUCTION, TEXT, ANSWER, INPUT = 11, SYSTEM = 13, HISTORY = 15, TOOLS, FIELDS };

static const char *const NAMES[FIELDS] = {[TURNS] = "messages",
                                          "conversations",
                                          "conversation",
                                          [PROMPT] = "prompt",
                                          "instruction",
                                          "text",
                                          [ANSWER] = "completion",
                                          "chosen",
                                          "output",
                                          "response",
                                          "answer",
                                          [INPUT] = "input",
                                          "context",
                                          [SYSTEM] = "system",
                                          "system_prompt",
                                          [HISTORY] = "history",
                                          "tools"};

enum shape { NO_SHAPE, OPENAI, SHAREGPT, ALPACA, TRL, PROMPTS, TEXTS, MIXED };

static const struct {
    const char *name, *fields; /* those that it uses, besides the common ones */
} SHAPES[] = {
    [NO_SHAPE] = {"no records", NULL},
    [OPENAI] = {"OpenAI messages", "messages"},
    [SHAREGPT] = {"ShareGPT", "conversations|conversation"},
    [ALPACA] = {"Alpaca", "instruction|input|context|history"},
    [TRL] = {"TRL", "prompt"},
    [PROMPTS] = {"prompts", "prompt"},
    [TEXTS] = {"documents", "text"},
    [MIXED] = {"mixed formats", NULL},
};
static const char COMMON_FIELDS[] =
    "id|model|expires_at|system|system_prompt|tools|chat_template_kwargs|reasoning_effort";

struct reading {
    struct source *source;
    const struct dataset_config *config;
    enum shape shape;
    size_t chats, texts, unanswered, skipped_line;
    struct error why;   /* of the first that was skipped */
    struct buf ignored; /* the first record's other fields */
};

bool dataset_is_answer(const struct json *message)
{
    return json_is_string(json_get(message, "role"), "assistant");
}

void dataset_content(const struct json *message, struct buf *out)
{
    const struct json *content = json_get(message, "content");
    buf_append_bytes(out, json_string(content));
    for (size_t i = 0; json_at(content, i) != NULL; i++) {
        buf_append_bytes(out, json_string(json_get(json_at(content, i), "text")));
    }
}

/* ---- one record ---- */

/* The first that is there and not null, of the names from `first` up to `end`. */
static const struct json *field_of(const struct json *body, enum field first, enum field end)
{
    for (; first < end; first++) {
        if (json_kind(json_get(body, NAMES[first])) != JSON_NULL) {
            return json_get(body, NAMES[first]);
        }
    }
    return NULL;
}

static bool has_objects(const struct json *list)
{
    return json_kind(json_at(list, 0)) == JSON_OBJECT;
}

static enum shape shape_of(const struct json *body, enum dataset_use use)
{
    const struct json *prompt = json_get(body, "prompt"), *answer = field_of(body, ANSWER, INPUT);
    const struct json *turns = field_of(body, TURNS, PROMPT), *text = json_get(body, "text");
    const char *instruction = json_text(json_get(body, "instruction"));
    const bool has_prompt = json_string(prompt).length > 0, has_text = json_string(text).length > 0;
    if (use == DATASET_TEXTS && has_text) {
        return TEXTS;
    }
    if (turns != NULL && (turns == json_get(body, "messages") || json_kind(turns) == JSON_ARRAY)) {
        return turns == json_get(body, "messages") ? OPENAI : SHAREGPT;
    }
    /* Beside an instruction, "prompt" is often the whole example in a template. */
    if (instruction != NULL &&
        (!has_prompt || (instruction[0] != '\0' && strstr(json_text(prompt), instruction) != NULL))) {
        return ALPACA;
    }
    if (has_objects(prompt) || has_objects(json_get(body, "chosen"))) {
        return TRL;
    }
    if (has_prompt || (json_text(prompt) != NULL && !has_text)) {
        return json_text(answer) != NULL ? TRL : PROMPTS;
    }
    return json_text(text) != NULL ? TEXTS : NO_SHAPE;
}

/* Takes `content`. */
static void add_message(struct json *messages, const char *role, struct json *content)
{
    struct json *message = json_new_object();
    json_put(message, BYTES_LITERAL("role"), json_new_text(bytes_of_text(role)));
    json_put(message, BYTES_LITERAL("content"), content);
    json_push(messages, message);
}

static enum status add_turns(struct json *messages, const struct json *turns, struct error *error)
{
    static const char *const speakers[][2] = {
        {"user", "user"},      {"user", "human"},        {"assistant", "assistant"},
        {"assistant", "gpt"},  {"assistant", "chatgpt"}, {"assistant", "bing"},
        {"assistant", "bard"}, {"assistant", "model"},   {"system", "system"}};
    for (size_t i = 0; i < json_count(turns); i++) {
        const struct json *turn = json_at(turns, i), *value = json_get(turn, "value");
        const char *from = json_text(json_get(turn, "from")), *role = NULL;
        for (size_t k = 0; from != NULL && k < COUNT_OF(speakers); k++) {
            role = strcasecmp(speakers[k][1], from) == 0 ? speakers[k][0] : role;
        }
        if (json_get(turn, "role") != NULL && value == NULL) {
            json_push(messages, json_share(turn));
        } else if (role != NULL && json_text(value) != NULL) {
            add_message(messages, role, json_share(value));
        } else {
            return error_set(error, STATUS_UNSUPPORTED,
                             "turn %zu needs a \"role\" and \"content\", or a \"value\" \"from\" human, gpt or system",
                             i + 1);
        }
    }
    return STATUS_OK;
}

static enum status add_question(struct json *messages, const struct json *body, enum shape shape, struct error *error)
{
    const struct json *history = json_get(body, "history"),
                      *prompt = json_get(body, shape == ALPACA ? "instruction" : "prompt");
    const struct bytes input = json_string(shape == ALPACA ? field_of(body, INPUT, SYSTEM) : NULL);
    for (size_t i = 0; shape == ALPACA && i < 2 * json_count(history); i++) {
        const struct json *said = json_at(json_at(history, i / 2), i % 2);
        if (json_text(said) == NULL) {
            return error_set(error, STATUS_UNSUPPORTED, "\"history\" must be a list of pairs of texts");
        }
        add_message(messages, i % 2 == 0 ? "user" : "assistant", json_share(said));
    }
    if (json_string(prompt).length + input.length == 0) {
        return has_objects(prompt) ? add_turns(messages, prompt, error)
                                   : error_set(error, STATUS_UNSUPPORTED, "the prompt is empty");
    }
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_bytes(&text, json_string(prompt));
    buf_append_text(&text, text.length > 0 && input.length > 0 ? "\n\n" : "");
    buf_append_bytes(&text, input);
    add_message(messages, "user", json_new_text(buf_bytes(&text)));
    buf_free(&text);
    return STATUS_OK;
}

/* Trainers that apply no template get prompts that went through one, such as those of `shoal distill --export`. */
static bool is_rendered(struct bytes prompt)
{
    static const char *const marks[] = {"<|",     "<｜", "<s>", "<bos>", "<start_of_turn>", "[INST]", "[SYSTEM_PROMPT]",
                                        "[gMASK]"};
    bool is_marked = false;
    for (size_t i = 0; i < COUNT_OF(marks); i++) {
        is_marked |= bytes_starts_with(bytes_trim_start(prompt, BYTES_BLANKS), bytes_of_text(marks[i]));
    }
    return is_marked;
}

static enum status read_chat(const struct dataset_config *config, enum shape shape, struct json *messages,
                             struct dataset_item *item, struct error *error)
{
    const struct json *body = item->body, *system = field_of(body, SYSTEM, HISTORY),
                      *tools = field_of(body, TOOLS, FIELDS);
    const struct json *answer = field_of(body, ANSWER, INPUT), *turns = field_of(body, TURNS, PROMPT);
    if (system != NULL && json_text(system) == NULL && !has_objects(system)) {
        return error_set(error, STATUS_INVALID, "\"system\" must be a string");
    }
    if (shape == OPENAI && json_kind(turns) != JSON_ARRAY) {
        return error_set(error, STATUS_INVALID, "\"messages\" must be a list");
    }
    item->messages = messages;
    item->tools = json_kind(tools) == JSON_ARRAY ? tools : NULL;
    if (tools != item->tools && !json_is_string(tools, "") && !json_is_string(tools, "[]")) {
        return error_set(error, STATUS_UNSUPPORTED, "\"tools\" must be a list");
    }
    /* In a request an empty system prompt replaces the template's own; in a data set it stands for none. */
    if (system != NULL && (shape == OPENAI || shape == PROMPTS || !json_is_string(system, ""))) {
        add_message(messages, "system", json_share(system));
    }
    if (shape == OPENAI || shape == SHAREGPT) {
        return json_count(turns) > 0 ? add_turns(messages, turns, error)
                                     : error_set(error, STATUS_UNSUPPORTED, "the chat is empty");
    }
    const bool has_turns = shape == TRL && has_objects(answer); /* which may repeat the prompt */
    const bool is_whole = has_turns && json_count(answer) > 1 && !dataset_is_answer(json_at(answer, 0));
    const enum status status = is_whole ? STATUS_OK : add_question(messages, body, shape, error);
    if (status != STATUS_OK || has_turns) {
        return status == STATUS_OK ? add_turns(messages, answer, error) : status;
    }
    const struct bytes first = json_string(json_get(json_at(messages, 0), "content"));
    const bool is_continued = !config->has_template && (shape != ALPACA || config->use == DATASET_PROMPTS);
    item->is_rendered = shape == TRL && json_count(messages) == 1 && is_rendered(first);
    if (item->is_rendered || (json_count(messages) == 1 && is_continued)) {
        item->messages = NULL;
        item->text = first;
        item->completion = json_string(answer);
    } else if (json_string(answer).length > 0) {
        add_message(messages, "assistant", json_share(answer));
    }
    return STATUS_OK;
}

static void note_ignored(const struct json *body, enum shape shape, struct buf *out)
{
    const struct json *value = NULL, *answer = shape == ALPACA || shape == TRL ? field_of(body, ANSWER, INPUT) : NULL;
    struct bytes name;
    for (void *at = NULL; json_next(body, &at, &name, &value);) {
        if (value != answer && json_kind(value) != JSON_NULL && !json_is_string(value, "") &&
            value_choice(SHAPES[shape].fields, (const char *)name.data) < 0 &&
            value_choice(COMMON_FIELDS, (const char *)name.data) < 0) {
            buf_printf(out, "%s\"%s\"", out->length == 0 ? "; ignored fields: " : ", ", (const char *)name.data);
        }
    }
}

static enum status take_record(struct reading *reading, const struct json *record, struct error *error)
{
    const struct dataset_config *config = reading->config;
    const struct json *body = json_kind(json_get(record, "body")) == JSON_OBJECT ? json_get(record, "body") : record;
    const enum shape shape = shape_of(body, config->use);
    if (shape == NO_SHAPE) {
        return error_set(
            error, STATUS_INVALID,
            "expected an object with \"messages\", \"conversations\", an \"instruction\", a \"prompt\" or a \"text\"");
    }
    if (reading->shape == NO_SHAPE) {
        note_ignored(body, shape, &reading->ignored);
    }
    reading->shape = reading->shape == NO_SHAPE || reading->shape == shape ? shape : MIXED;
    struct dataset_item item = {.record = record, .body = body, .text = json_string(json_get(body, "text"))};
    struct json *messages = json_new_array();
    enum status status = shape == TEXTS ? STATUS_OK : read_chat(config, shape, messages, &item, error);
    if (status == STATUS_OK) {
        status = item.messages != NULL || item.text.length > 0
                     ? config->take(config->owner, &item, error)
                     : error_set(error, STATUS_UNSUPPORTED, "the text is empty");
    }
    if (status == STATUS_OK) {
        *(item.messages != NULL ? &reading->chats : &reading->texts) += 1;
        reading->unanswered += item.messages != NULL && !dataset_is_answer(json_at(messages, json_count(messages) - 1));
    } else if (status == STATUS_UNSUPPORTED && reading->source->skipped++ == 0) {
        reading->why = *error;
        reading->skipped_line = reading->source->line;
    }
    json_free(messages);
    return status == STATUS_UNSUPPORTED ? STATUS_OK : status;
}

static enum status take_text(struct reading *reading, struct bytes text, struct error *error)
{
    struct json *record = json_new_object();
    json_put(record, bytes_of_text(NAMES[reading->config->use == DATASET_TEXTS ? TEXT : PROMPT]), json_new_text(text));
    const enum status status = take_record(reading, record, error);
    json_free(record);
    return status;
}

/* ---- the forms of a file ---- */

/* A value may also be a bare text, and the first may wrap one list of records: {"data": […]}. */
static enum status take_value(struct reading *reading, const struct json *value, struct error *error)
{
    const struct json *list = NULL, *member = NULL;
    const bool is_record = reading->shape != NO_SHAPE || shape_of(value, DATASET_TEXTS) != NO_SHAPE;
    struct bytes name;
    for (void *at = NULL; !is_record && json_kind(value) == JSON_OBJECT && json_next(value, &at, &name, &member);) {
        const bool has_records = shape_of(json_at(member, 0), DATASET_TEXTS) != NO_SHAPE;
        if (has_records && list != NULL) {
            return error_set(error, STATUS_INVALID,
                             "the object has several lists of records: save one as a file of its own");
        }
        list = has_records ? member : list;
    }
    if (list == NULL) {
        return json_text(value) != NULL ? take_text(reading, json_string(value), error)
                                        : take_record(reading, value, error);
    }
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < json_count(list); i++) {
        if ((status = take_record(reading, json_at(list, i), error)) != STATUS_OK) {
            error_prefix(error, "record %zu", i + 1);
        }
    }
    return status;
}

static enum status take_row(struct reading *reading, const struct tabular *table, struct error *error)
{
    struct json *record = json_new_object();
    enum status status = STATUS_OK;
    for (enum field field = 0; field < FIELDS && status == STATUS_OK; field++) {
        const struct bytes cell = bytes_of_text(tabular_text(table, field));
        const bool has_turns = bytes_starts_with(cell, BYTES_LITERAL("[{")) &&
                               (bytes_contains(cell, "'role':") || bytes_contains(cell, "\"role\":"));
        struct json *value = NULL;
        if (cell.length > 0 && (field < PROMPT || field >= HISTORY || (has_turns && field != TEXT))) {
            status = tabular_json(table, field, &value, error);
        } else if (cell.length > 0 || field == TEXT || (field == INSTRUCTION && tabular_has(table, field))) {
            value = json_new_text(cell);
        }
        if (value != NULL) {
            json_put(record, bytes_of_text(NAMES[field]), value);
        }
    }
    status = status == STATUS_OK ? take_record(reading, record, error) : status;
    json_free(record);
    return status;
}

static enum status read_plain(struct reading *reading, struct error *error)
{
    const struct dataset_config *config = reading->config;
    struct dataset_item item = {.is_whole_file = config->use == DATASET_TEXTS};
    enum status status = STATUS_OK;
    while (status == STATUS_OK && (status = (item.is_whole_file ? source_whole : source_line)(
                                       reading->source, &item.text, error)) == STATUS_OK) {
        if ((status = input_check_utf8(item.text, error)) != STATUS_OK) {
            reading->source->line = records_take_line(&(struct records){.line = reading->source->line}, error);
        } else if (item.text.length > 0) {
            status =
                item.is_whole_file ? config->take(config->owner, &item, error) : take_text(reading, item.text, error);
        }
    }
    return status;
}

static bool is_named_as_data(const char *name)
{
    static const char *const endings[] = {".csv", ".tsv", ".json", ".jsonl", ".ndjson"};
    const size_t length = strlen(name) - (bytes_ends_with(bytes_of_text(name), BYTES_LITERAL(".gz")) ? 3 : 0);
    bool is_data = false;
    for (size_t i = 0; i < COUNT_OF(endings); i++) {
        const size_t ending = strlen(endings[i]);
        is_data |= length > ending && strncasecmp(name + length - ending, endings[i], ending) == 0;
    }
    return is_data;
}

/* Prose has words such as "text" too, but it has blanks after its commas, or the word is a heading. */
static bool begins_with_header(struct bytes text, const struct tabular_column *columns, enum dataset_use use)
{
    struct tabular table;
    text.length = MIN_OF(text.length, (size_t)HEADER_BYTES_MAX);
    const bool is_header = tabular_open(&table, text, columns, FIELDS, NULL) == STATUS_OK && table.separator != ' ' &&
                           (table.width > 1 ? table.others.length == 0 || !table.is_padded : use == DATASET_PROMPTS) &&
                           table.passed.count == 0;
    tabular_close(&table);
    return is_header;
}

static void write_count(size_t count, const char *what, bool is_noun, struct buf *out)
{
    size_t unit = 1;
    while (count / unit >= 1000) {
        unit *= 1000;
    }
    if (count > 0) {
        for (buf_printf(out, ", %zu", count / unit); (unit /= 1000) > 0;) {
            buf_printf(out, ",%03zu", count / unit % 1000);
        }
        buf_printf(out, " %s%s", what, is_noun && count > 1 ? "s" : "");
    }
}

enum status dataset_read(struct source *source, const struct dataset_config *config, struct buf *summary,
                         struct error *error)
{
    struct reading reading = {.source = source, .config = config};
    buf_init(&reading.ignored, IGNORED_BYTES_MAX);
    struct tabular_column columns[FIELDS];
    for (enum field field = 0; field < FIELDS; field++) {
        columns[field] =
            (struct tabular_column){NAMES[field], TABULAR_TEXT, field < ANSWER ? TABULAR_ONE_OF : TABULAR_OPTIONAL};
    }
    const bool is_table = !source->is_json && bytes_trim_start(source->text, BYTES_BLANKS).length > 0 &&
                          (is_named_as_data(source->name) || begins_with_header(source->text, columns, config->use));
    enum status status = is_table          ? source_table(source, columns, FIELDS, error)
                         : source->is_json ? STATUS_OK
                                           : read_plain(&reading, error);
    if (is_table &&
        (status == STATUS_NOT_FOUND || (source->table.separator == ' ' && source->table.others.length > 0))) {
        source->line = 1;
        return error_set(
            error, STATUS_INVALID,
            "expected JSON, or a table with a column messages, conversations, instruction, prompt or text; "
            "if it is plain text, name it .txt");
    }
    while (status == STATUS_OK && (status = (is_table ? source_row : source_value)(source, error)) == STATUS_OK) {
        status = is_table ? take_row(&reading, &source->table, error) : take_value(&reading, source->value, error);
    }
    buf_printf(summary, "%s%s", is_table || source->is_json ? SHAPES[reading.shape].name : "plain text",
               is_table ? " in a table" : "");
    write_count(reading.chats, "chat", true, summary);
    write_count(config->use == DATASET_TEXTS ? reading.unanswered : 0, "of them without an answer", false, summary);
    write_count(reading.texts, "text", true, summary);
    write_count(source->skipped, "skipped", false, summary);
    if (source->skipped > 0) {
        buf_printf(summary, " (line %zu: %s)", reading.skipped_line, reading.why.text);
    }
    buf_append_bytes(summary, buf_bytes(&reading.ignored));
    buf_free(&reading.ignored);
    source_describe(source, summary);
    if (status == STATUS_CLOSED && source->skipped > 0 && reading.chats + reading.texts == 0) {
        source->line = reading.skipped_line;
        return error_set(error, STATUS_INVALID, "%.400s, and no other record is usable", reading.why.text);
    }
    return status == STATUS_CLOSED ? STATUS_OK : status;
}
