/* cli/local/tokenize: `shoal tokenize`: a text's token ids, by a model's tokenizer alone: one text, or JSON lines. */
#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "cli/common/command.h"
#include "cli/common/lines.h"
#include "cli/local/texts.h"

struct tokenize_options {
    bool jsonl, no_special, client;
};

struct tokenize {
    const struct tokenize_options *options;
    struct texts texts;
};

static const struct opts_entry entries[] = {
    {"jsonl", 0, OPTS_FLAG, offsetof(struct tokenize_options, jsonl), NULL, 0, 0, NULL, NULL,
     "Read texts as JSON lines from standard input; write ids as JSON lines in the same order"},
    {"no-special", 0, OPTS_FLAG, offsetof(struct tokenize_options, no_special), NULL, 0, 0, NULL, NULL,
     "Don't add special tokens around the text (add_special_tokens=False)"},
    {"client", 0, OPTS_FLAG, offsetof(struct tokenize_options, client), NULL, 0, 0, NULL, NULL,
     "Treat it as client input: control tokens written in it stay plain text"},
};

static const struct opts opts = {
    .usage = "shoal tokenize [options] MODEL [TEXT]",
    .summary = "Converts text to token ids. MODEL is a .gguf file or a folder with a tokenizer; no weights are needed.",
    .details = "Without TEXT, all of standard input is read. Invalid UTF-8 bytes become U+FFFD.\n"
               "\n"
               "With --jsonl, each input line is {\"id\", \"text\"} and each output line is {\"id\", \"ids\"} or "
               "{\"id\", \"error\"};\n"
               "any error makes the exit code 1.",
    .examples = "  shoal tokenize model.gguf \"Hello, world\"\n"
                "  shoal tokenize --jsonl model/ <texts.jsonl >ids.jsonl",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .positional_min = 1,
    .positional_max = 2,
};

static enum status push_around(const struct tokenize *tokenize, bool behind, struct ids *out)
{
    const uint32_t *ids;
    enum status status = STATUS_OK;
    size_t count = tokenizer_around(tokenize->texts.tokenizer, behind, &ids);
    for (size_t i = 0; i < count && status == STATUS_OK && !tokenize->options->no_special; i++)
        status = ids_push(out, ids[i]);
    return status;
}

static enum status encode(const struct tokenize *tokenize, struct bytes text, struct ids *out, struct error *error)
{
    bool client = tokenize->options->client;
    enum status status = push_around(tokenize, false, out);
    if (status == STATUS_OK)
        status = tokenizer_encode(tokenize->texts.tokenizer, text,
                                  client ? TOKENIZER_SPECIALS_NONE : TOKENIZER_SPECIALS_ALL, NULL, 0, out, error);
    return status == STATUS_OK ? push_around(tokenize, true, out) : status;
}

static enum status answer(void *owner, const struct json *line, struct buf *out, const char **kind, struct error *error)
{
    (void)kind;
    const struct json *text = json_get(line, "text");
    if (json_kind(text) != JSON_STRING)
        return error_set(error, STATUS_INVALID, "\"text\" must be a string");
    struct ids ids;
    ids_init(&ids, TEXTS_IDS_MAX);
    enum status status = encode(owner, json_string(text), &ids, error);
    buf_append_text(out, ",\"ids\":[");
    for (size_t i = 0; i < ids.count; i++)
        buf_printf(out, i > 0 ? ",%" PRIu32 : "%" PRIu32, ids.data[i]);
    buf_append_u8(out, ']');
    ids_free(&ids);
    return status;
}

static enum status print_ids(const struct tokenize *tokenize, const char *argument, struct error *error)
{
    struct buf text;
    struct ids ids;
    ids_init(&ids, TEXTS_IDS_MAX);
    enum status status = lines_read_text(argument, &text, error);
    if (status == STATUS_OK)
        status = encode(tokenize, buf_bytes(&text), &ids, error);
    for (size_t i = 0; status == STATUS_OK && i < ids.count; i++)
        printf(i > 0 ? " %" PRIu32 : "%" PRIu32, ids.data[i]);
    if (status == STATUS_OK)
        putchar('\n');
    ids_free(&ids);
    buf_free(&text);
    return status;
}

int command_tokenize(int argc, char **argv)
{
    struct tokenize_options options = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct tokenize tokenize = {.options = &options};
    struct error error = {0};
    enum status status = texts_open(positional[0], true, &tokenize.texts, &error);
    if (status == STATUS_OK && options.jsonl) {
        exit_code = lines_run("tokenize", answer, &tokenize);
    } else {
        if (status == STATUS_OK)
            status = print_ids(&tokenize, positional_count > 1 ? positional[1] : NULL, &error);
        exit_code = status == STATUS_OK ? EXIT_OK : command_fail("tokenize", status, &error);
    }
    texts_close(&tokenize.texts);
    return exit_code;
}
