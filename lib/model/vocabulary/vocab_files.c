/* model/vocabulary/vocab_files: see vocab_files.h. Writes the document piece by piece; what stands in it as JSON already is
 * copied. */
#include "model/vocabulary/vocab_files.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/input.h"

#define GPT2_SPLIT "{\"type\":\"ByteLevel\",\"add_prefix_space\":%s,\"trim_offsets\":true,\"use_regex\":true}"
#define QWEN_SPLIT                                                                                                     \
    "{\"type\":\"Sequence\",\"pretokenizers\":[{\"type\":\"Split\",\"pattern\":{\"Regex\":\"(?i:'s|'t|'re|'ve|'m|'ll|" \
    "'"                                                                                                                \
    "d)|[^\\\\r\\\\n\\\\p{L}\\\\p{N}]?\\\\p{L}+|\\\\p{N}| "                                                            \
    "?[^\\\\s\\\\p{L}\\\\p{N}]+[\\\\r\\\\n]*|\\\\s*[\\\\r\\\\n]+|"                                                     \
    "\\\\s+(?!\\\\S)|\\\\s+\"},\"behavior\":\"Isolated\",\"invert\":false},{\"type\":\"ByteLevel\",\"add_prefix_"      \
    "space\""                                                                                                          \
    ":false,\"trim_offsets\":true,\"use_regex\":false}]}"

enum class_kind { CLASS_GPT2, CLASS_ROBERTA, CLASS_QWEN2, CLASS_BERT };

/* Their names, without the "Fast" that may stand behind them. */
static const struct {
    const char *name;
    enum class_kind kind;
} classes[] = {
    {"GPT2Tokenizer", CLASS_GPT2},    {"CodeGenTokenizer", CLASS_GPT2},       {"RobertaTokenizer", CLASS_ROBERTA},
    {"BartTokenizer", CLASS_ROBERTA}, {"LongformerTokenizer", CLASS_ROBERTA}, {"Qwen2Tokenizer", CLASS_QWEN2},
    {"BertTokenizer", CLASS_BERT},    {"DistilBertTokenizer", CLASS_BERT},    {"ElectraTokenizer", CLASS_BERT},
};

/* Special tokens of the classes; the fields of tokenizer_config.json that may name others. */
static const struct special {
    const char *field, *names[4]; /* by class */
    bool lstrip[4];
} specials[] = {
    {"bos_token", {"<|endoftext|>", "<s>", NULL, NULL}, {0}},
    {"eos_token", {"<|endoftext|>", "</s>", "<|endoftext|>", NULL}, {0}},
    {"unk_token", {"<|endoftext|>", "<unk>", NULL, "[UNK]"}, {0}},
    {"sep_token", {NULL, "</s>", NULL, "[SEP]"}, {0}},
    {"pad_token", {NULL, "<pad>", "<|endoftext|>", "[PAD]"}, {0}},
    {"cls_token", {NULL, "<s>", NULL, "[CLS]"}, {0}},
    {"mask_token", {NULL, "<mask>", NULL, "[MASK]"}, {false, true, false, false}},
};

/* A document that is being written. */
struct making {
    struct buf *out;
    const struct json *config, *added;
    enum class_kind kind;
    struct bytes names[COUNT_OF(specials)]; /* of special tokens; empty: none */
    int64_t ids[COUNT_OF(specials)];        /* -1: the vocabulary lacks it */
};

static enum status find_class(const struct json *config, bool words, enum class_kind *out, struct error *error)
{
    struct bytes name = json_string(json_get(config, "tokenizer_class"));
    *out = words ? CLASS_BERT : CLASS_GPT2;
    if (name.length == 0)
        return STATUS_OK;
    struct bytes plain = name;
    if (name.length > 4 && memcmp(name.data + name.length - 4, "Fast", 4) == 0)
        plain.length -= 4;
    for (size_t i = 0; i < COUNT_OF(classes); i++) {
        if (!bytes_equal(plain, bytes_of_text(classes[i].name)) || (classes[i].kind == CLASS_BERT) != words)
            continue;
        *out = classes[i].kind;
        return STATUS_OK;
    }
    return error_set(error, STATUS_UNSUPPORTED,
                     "tokenizer_class %.*s isn't known with %s: save the model's tokenizer as tokenizer.json",
                     (int)MIN_OF(name.length, 64ul), (const char *)name.data, words ? "vocab.txt" : "vocab.json");
}

static void find_names(struct making *making)
{
    for (size_t i = 0; i < COUNT_OF(specials); i++) {
        const struct json *own = json_get(making->config, specials[i].field);
        own = json_kind(own) == JSON_OBJECT ? json_get(own, "content") : own;
        const char *usual = specials[i].names[making->kind];
        making->names[i] = json_kind(own) == JSON_STRING ? json_string(own)
                           : usual == NULL               ? (struct bytes){0}
                                                         : bytes_of_text(usual);
        making->ids[i] = -1;
    }
}

static int64_t id_of(const struct making *making, const char *field)
{
    for (size_t i = 0; i < COUNT_OF(specials); i++)
        if (strcmp(specials[i].field, field) == 0)
            return making->ids[i];
    return -1;
}

/* ---- added tokens ---- */

static void write_added(struct buf *out, int64_t id, struct bytes content, bool special, bool lstrip,
                        const struct json *more, bool first)
{
    static const char *const flags[] = {"lstrip", "rstrip", "single_word", "normalized"};
    buf_printf(out, "%s{\"id\":%" PRId64 ",\"content\":", first ? "" : ",", id);
    json_write_string(out, content);
    for (size_t i = 0; i < COUNT_OF(flags); i++) {
        bool otherwise = i == 0 ? lstrip : i == 3 && !special;
        buf_printf(out, ",\"%s\":%s", flags[i], json_bool(json_get(more, flags[i]), otherwise) ? "true" : "false");
    }
    buf_printf(out, ",\"special\":%s}", special ? "true" : "false");
}

/* Entries in the order of the file, which is the order of their ids. */
static enum status write_listed(struct making *making, const struct json *listed, struct error *error)
{
    void *at = NULL;
    struct bytes key;
    const struct json *entry;
    bool first = true;
    while (json_next(listed, &at, &key, &entry)) {
        char *end;
        long long id = strtoll((const char *)key.data, &end, 10);
        if (key.length == 0 || *end != 0 || id < 0)
            return error_set(error, STATUS_INVALID,
                             "tokenizer_config.json: added_tokens_decoder has a key that is not an id");
        write_added(making->out, id, json_string(json_get(entry, "content")),
                    json_bool(json_get(entry, "special"), false), false, entry, first);
        first = false;
    }
    return STATUS_OK;
}

static bool is_special(const struct making *making, struct bytes content)
{
    for (size_t i = 0; i < COUNT_OF(specials); i++)
        if (making->names[i].length > 0 && bytes_equal(making->names[i], content))
            return true;
    return false;
}

static enum status write_added_tokens(struct making *making, struct error *error)
{
    const struct json *listed = json_get(making->config, "added_tokens_decoder");
    buf_append_text(making->out, ",\"added_tokens\":[");
    enum status status = STATUS_OK;
    if (json_kind(listed) == JSON_OBJECT) {
        status = write_listed(making, listed, error);
    } else {
        bool first = true;
        for (size_t i = 0; i < COUNT_OF(specials); i++) {
            bool again = false;
            for (size_t k = 0; k < i; k++)
                again = again || (making->ids[k] == making->ids[i]);
            if (making->ids[i] < 0 || again)
                continue;
            write_added(making->out, making->ids[i], making->names[i], true, specials[i].lstrip[making->kind], NULL,
                        first);
            first = false;
        }
        void *at = NULL;
        struct bytes content;
        const struct json *id;
        while (json_next(making->added, &at, &content, &id)) {
            if (json_integer(id, -1) < 0)
                return error_set(error, STATUS_INVALID, "added_tokens.json: %.*s has no id",
                                 (int)MIN_OF(content.length, 64ul), (const char *)content.data);
            write_added(making->out, json_integer(id, 0), content, is_special(making, content), false, NULL, first);
            first = false;
        }
    }
    buf_append_text(making->out, "]");
    return status;
}

/* ---- rules ---- */

static void write_around(struct making *making, const char *open, const char *cls, const char *sep)
{
    int64_t first = id_of(making, cls), last = id_of(making, sep);
    if (first < 0 || last < 0)
        return;
    struct bytes names[2] = {{0}};
    for (size_t i = 0; i < COUNT_OF(specials); i++) {
        if (strcmp(specials[i].field, cls) == 0)
            names[0] = making->names[i];
        if (strcmp(specials[i].field, sep) == 0)
            names[1] = making->names[i];
    }
    buf_append_text(making->out, open);
    buf_append_text(making->out, ",\"sep\":[");
    json_write_string(making->out, names[1]);
    buf_printf(making->out, ",%" PRId64 "],\"cls\":[", last);
    json_write_string(making->out, names[0]);
    buf_printf(making->out, ",%" PRId64 "]}", first);
}

static const char *flag(const struct making *making, const char *name, bool otherwise)
{
    return json_bool(json_get(making->config, name), otherwise) ? "true" : "false";
}

static void write_rules(struct making *making)
{
    struct buf *out = making->out;
    const char *prefix = flag(making, "add_prefix_space", false);
    buf_printf(out,
               ",\"normalizer\":%s,\"pre_tokenizer\":", making->kind == CLASS_QWEN2 ? "{\"type\":\"NFC\"}" : "null");
    if (making->kind == CLASS_QWEN2)
        buf_append_text(out, QWEN_SPLIT);
    else
        buf_printf(out, GPT2_SPLIT, prefix);
    buf_append_text(out, ",\"decoder\":{\"type\":\"ByteLevel\",\"add_prefix_space\":true,\"trim_offsets\":true,\"use_"
                         "regex\":true}");
    if (making->kind == CLASS_ROBERTA) {
        struct buf text;
        buf_init(&text, 200);
        buf_printf(&text,
                   ",\"post_processor\":{\"type\":\"RobertaProcessing\",\"trim_offsets\":true,\"add_prefix_space\":%s",
                   prefix);
        write_around(making, buf_text(&text), "cls_token", "sep_token");
        buf_free(&text);
    }
}

static void write_word_rules(struct making *making)
{
    const struct json *accents = json_get(making->config, "strip_accents");
    const char *strip = json_kind(accents) == JSON_TRUE ? "true" : json_kind(accents) == JSON_FALSE ? "false" : "null";
    buf_printf(making->out,
               ",\"normalizer\":{\"type\":\"BertNormalizer\",\"clean_text\":true,\"handle_chinese_chars\":%s,"
               "\"strip_accents\":%s,\"lowercase\":%s},\"pre_tokenizer\":{\"type\":\"BertPreTokenizer\"},"
               "\"decoder\":{\"type\":\"WordPiece\",\"prefix\":\"##\",\"cleanup\":true}",
               flag(making, "tokenize_chinese_chars", true), strip, flag(making, "do_lower_case", true));
    write_around(making, ",\"post_processor\":{\"type\":\"BertProcessing\"", "cls_token", "sep_token");
}

/* ---- the files ---- */

/* The next line, without its end, which is any of LF, CRLF and CR as for the reference; false behind the last. */
static bool next_line(struct bytes text, size_t *at, struct bytes *line)
{
    if (*at >= text.length)
        return false;
    size_t end = *at;
    while (end < text.length && text.data[end] != '\n' && text.data[end] != '\r')
        end++;
    *line = bytes_of(text.data + *at, end - *at);
    *at = end + (end + 1 < text.length && text.data[end] == '\r' && text.data[end + 1] == '\n' ? 2 : 1);
    return true;
}

static enum status write_merges(struct bytes merges, struct buf *out, struct error *error)
{
    static const char version[] = "#version";
    size_t at = 0, number = 0, count = 0;
    struct bytes line;
    while (next_line(merges, &at, &line)) {
        number++;
        if (line.length == 0 || (line.length >= strlen(version) && memcmp(line.data, version, strlen(version)) == 0))
            continue;
        const uint8_t *space = memchr(line.data, ' ', line.length);
        size_t left = space == NULL ? line.length : (size_t)(space - line.data);
        if (left == 0 || left + 1 >= line.length || memchr(space + 1, ' ', line.length - left - 1) != NULL)
            return error_set(error, STATUS_INVALID, "merges.txt: line %zu isn't two pieces", number);
        buf_append_text(out, count++ > 0 ? "," : "");
        json_write_string(out, line);
    }
    return STATUS_OK;
}

static enum status overflowed(const struct buf *out, struct error *error)
{
    return out->overflow ? error_set(error, STATUS_LIMIT, "the vocabulary's files are too long") : STATUS_OK;
}

enum status vocab_files_bpe(struct bytes vocab, struct bytes merges, const struct json *config,
                            const struct json *added, struct buf *out, struct error *error)
{
    struct making making = {.out = out, .config = config, .added = added};
    enum status status = find_class(config, false, &making.kind, error);
    struct json *pieces = NULL;
    if (status == STATUS_OK) {
        status = input_json(vocab, &pieces, error);
        if (status == STATUS_OK && json_kind(pieces) != JSON_OBJECT)
            status = error_set(error, STATUS_INVALID, "not a JSON object");
        if (status != STATUS_OK)
            error_prefix(error, "vocab.json");
    }
    if (status != STATUS_OK) {
        json_free(pieces);
        return status;
    }
    find_names(&making);
    for (size_t i = 0; i < COUNT_OF(specials); i++)
        if (making.names[i].length > 0)
            making.ids[i] = json_integer(json_get(pieces, (const char *)making.names[i].data), -1);
    json_free(pieces);
    buf_append_text(out, "{\"model\":{\"type\":\"BPE\",\"vocab\":");
    buf_append_bytes(out, vocab);
    buf_append_text(out, ",\"merges\":[");
    status = write_merges(merges, out, error);
    buf_append_text(out, "]}");
    if (status == STATUS_OK)
        status = write_added_tokens(&making, error);
    write_rules(&making);
    buf_append_text(out, "}");
    return status == STATUS_OK ? overflowed(out, error) : status;
}

enum status vocab_files_wordpiece(struct bytes vocab, const struct json *config, const struct json *added,
                                  struct buf *out, struct error *error)
{
    struct making making = {.out = out, .config = config, .added = added};
    enum status status = find_class(config, true, &making.kind, error);
    if (status != STATUS_OK)
        return status;
    find_names(&making);
    buf_append_text(out, "{\"model\":{\"type\":\"WordPiece\",\"unk_token\":");
    json_write_string(out, making.names[2]);
    buf_append_text(out, ",\"continuing_subword_prefix\":\"##\",\"max_input_chars_per_word\":100,\"vocab\":{");
    size_t at = 0;
    struct bytes line;
    for (int64_t id = 0; next_line(vocab, &at, &line); id++) {
        buf_append_text(out, id > 0 ? "," : "");
        json_write_string(out, line);
        buf_printf(out, ":%" PRId64, id);
        for (size_t i = 0; i < COUNT_OF(specials); i++)
            if (making.names[i].length > 0 && bytes_equal(making.names[i], line))
                making.ids[i] = id;
    }
    buf_append_text(out, "}}");
    status = write_added_tokens(&making, error);
    write_word_rules(&making);
    buf_append_text(out, "}");
    return status == STATUS_OK ? overflowed(out, error) : status;
}
