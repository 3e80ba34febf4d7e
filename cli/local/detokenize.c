/* cli/local/detokenize: `shoal detokenize`: the text of token ids, by a model's tokenizer alone: one list, or JSON lines. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "cli/common/command.h"
#include "cli/common/lines.h"
#include "cli/local/texts.h"
#include "text/tokenizer/tokenizer.h"

struct detokenize_options {
    bool jsonl, no_special;
};

struct detokenize {
    const struct detokenize_options *options;
    struct texts texts;
};

static const struct opts_entry entries[] = {
    {"jsonl", 0, OPTS_FLAG, offsetof(struct detokenize_options, jsonl), NULL, 0, 0, NULL, NULL,
     "Read ids as JSON lines from standard input; write texts as JSON lines in the same order"},
    {"no-special", 0, OPTS_FLAG, offsetof(struct detokenize_options, no_special), NULL, 0, 0, NULL, NULL,
     "Omit control tokens from the text (skip_special_tokens=True)"},
};

static const struct opts opts = {
    .usage = "shoal detokenize [options] MODEL [IDS]",
    .summary = "Converts token ids to text. MODEL is a .gguf file or a folder with a tokenizer.",
    .details = "IDS are numbers separated by spaces or commas (brackets are allowed); if omitted, they are read from\n"
               "standard input. The text is printed as is, without a trailing newline.\n"
               "\n"
               "With --jsonl, each input line is {\"id\", \"ids\"} and each output line is {\"id\", \"text\"} or "
               "{\"id\", \"error\"};\n"
               "any error makes the exit code 1.",
    .examples = "  shoal detokenize model.gguf \"9906 11 1917\"\n"
                "  shoal tokenize --no-special m/ <a.txt | shoal detokenize m/ | cmp - a.txt",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .positional_min = 1,
    .positional_max = 2,
};

static enum status check_id(const struct detokenize *detokenize, int64_t id, struct error *error)
{
    size_t count = tokenizer_vocab_size(detokenize->texts.tokenizer);
    if (id < 0 || (uint64_t)id >= count)
        return error_set(error, STATUS_INVALID, "%lld is not in the vocabulary of %zu", (long long)id, count);
    return STATUS_OK;
}

static enum status decode(const struct detokenize *detokenize, const struct ids *ids, struct buf *out,
                          struct error *error)
{
    return tokenizer_decode(detokenize->texts.tokenizer, ids->data, ids->count, detokenize->options->no_special, out,
                            error);
}

static enum status answer(void *owner, const struct json *line, struct buf *out, const char **kind, struct error *error)
{
    (void)kind;
    const struct json *list = json_get(line, "ids");
    if (json_kind(list) != JSON_ARRAY)
        return error_set(error, STATUS_INVALID, "\"ids\" must be an array of token ids");
    struct ids ids;
    struct buf text;
    ids_init(&ids, TEXTS_IDS_MAX);
    buf_init(&text, LINES_OUTPUT_BYTES_MAX);
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < json_count(list); i++) {
        int64_t id = json_integer(json_at(list, i), -1);
        status = check_id(owner, id, error);
        if (status == STATUS_OK)
            status = ids_push(&ids, (uint32_t)id);
    }
    if (status == STATUS_OK)
        status = decode(owner, &ids, &text, error);
    if (status == STATUS_OK) {
        buf_append_text(out, ",\"text\":");
        json_write_string(out, buf_bytes(&text));
    }
    ids_free(&ids);
    buf_free(&text);
    return status;
}

static enum status parse_ids(const struct detokenize *detokenize, const char *at, struct ids *out, struct error *error)
{
    for (;;) {
        at += strspn(at, " \t\r\n,[]");
        if (*at == '\0')
            return STATUS_OK;
        char *end;
        long long id = strtoll(at, &end, 10);
        if (end == at)
            return error_set(error, STATUS_INVALID, "'%.20s' is not a valid token id", at);
        enum status status = check_id(detokenize, id, error);
        if (status == STATUS_OK)
            status = ids_push(out, (uint32_t)id);
        if (status != STATUS_OK)
            return status;
        at = end;
    }
}

static enum status print_text(const struct detokenize *detokenize, const char *argument, struct error *error)
{
    struct buf source, text;
    struct ids ids;
    ids_init(&ids, TEXTS_IDS_MAX);
    buf_init(&text, LINES_OUTPUT_BYTES_MAX);
    enum status status = lines_read_text(argument, &source, error);
    if (status == STATUS_OK)
        status = parse_ids(detokenize, buf_text(&source), &ids, error);
    if (status == STATUS_OK)
        status = decode(detokenize, &ids, &text, error);
    if (status == STATUS_OK && fwrite(text.data, 1, text.length, stdout) != text.length)
        status = error_set(error, STATUS_IO, "the output cannot be written");
    ids_free(&ids);
    buf_free(&source);
    buf_free(&text);
    return status;
}

int command_detokenize(int argc, char **argv)
{
    struct detokenize_options options = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct detokenize detokenize = {.options = &options};
    struct error error = {0};
    enum status status = texts_open(positional[0], true, &detokenize.texts, &error);
    if (status == STATUS_OK && options.jsonl) {
        exit_code = lines_run("detokenize", answer, &detokenize);
    } else {
        if (status == STATUS_OK)
            status = print_text(&detokenize, positional_count > 1 ? positional[1] : NULL, &error);
        exit_code = status == STATUS_OK ? EXIT_OK : command_fail("detokenize", status, &error);
    }
    texts_close(&detokenize.texts);
    return exit_code;
}
