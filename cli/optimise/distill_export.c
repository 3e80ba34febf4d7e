/* distill_export: the prompts with the teacher's answers, as JSON lines for other trainers.
 *
 * TRL takes "prompt" and "completion", as lists of messages or as texts; a data set cannot mix the two. DeepSpeed-Chat takes
 * the texts "prompt" and "chosen", and applies no template. */
#include "base/check.h"
#include "base/mem.h"
#include "cli/optimise/distill.h"

enum form { FORM_TRL_CHATS, FORM_TRL_TEXTS, FORM_DEEPSPEED };

enum { FILE_BYTES_MAX = 1 << 30 };

/* As a JSON string, with any control tokens. */
static enum status write_ids(const struct distill_data *data, const uint32_t *ids, size_t count, struct buf *out,
                             struct error *error)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    const enum status status = tokenizer_decode(data->words->tokenizer, ids, count, false, &text, error);
    json_write_string(out, buf_bytes(&text));
    buf_free(&text);
    return status;
}

/* Without its end token, which trainers add themselves. */
static void write_answer(const struct distill_data *data, const struct example *example, bool begins_text,
                         struct buf *out)
{
    const struct tokenizer *tokenizer = data->words->tokenizer;
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    for (size_t n = 0; n < example->answer_count; n++) {
        const struct example_token *token = &example->answer[n];
        if (!teacher_is_end(data->words->desc, token->id)) {
            buf_append_bytes(&text, tokenizer_is_control(tokenizer, token->id) ? tokenizer_piece(tokenizer, token->id)
                                                                               : tokenizer_bytes(tokenizer, token->id));
        }
    }
    if (begins_text && tokenizer_strips_leading_space(tokenizer) && buf_text(&text)[0] == ' ') {
        buf_consume(&text, 1);
    }
    json_write_string(out, buf_bytes(&text));
    buf_free(&text);
}

static bool is_chat(const struct prompt *prompt)
{
    return strncmp(prompt->line, PROMPTS_CHAT_BEGIN, strlen(PROMPTS_CHAT_BEGIN)) == 0;
}

static enum status write_line(const struct distill_data *data, size_t index, enum form form, struct buf *out,
                              struct error *error)
{
    const struct example *example = &data->examples[index];
    buf_append_text(out, "{\"prompt\":");
    if (form == FORM_TRL_CHATS) { /* the messages, then the tools and the template's arguments under their own names */
        const char *members = data->prompts.items[index].line + strlen(PROMPTS_CHAT_BEGIN);
        buf_append(out, members, strlen(members) - 1);
        buf_append_text(out, ",\"completion\":[{\"role\":\"assistant\",\"content\":");
        write_answer(data, example, true, out);
        buf_append_text(out, "}]}\n");
        return STATUS_OK;
    }
    const uint32_t *around = NULL; /* BOS, which a trainer's tokenizer adds */
    const size_t skipped =
        tokenizer_around(data->words->tokenizer, false, &around) > 0 && example->prompt[0] == around[0];
    const enum status status = write_ids(data, example->prompt + skipped, example->prompt_count - skipped, out, error);
    buf_append_text(out, form == FORM_DEEPSPEED ? ",\"chosen\":" : ",\"completion\":");
    write_answer(data, example, false, out);
    buf_append_text(out, form == FORM_DEEPSPEED ? ",\"rejected\":null}\n" : "}\n");
    return status;
}

static bool is_whole(const struct distill_data *data, size_t index)
{
    const struct example *example = &data->examples[index];
    return example->answer_count > 0 &&
           teacher_is_end(data->words->desc, example->answer[example->answer_count - 1].id);
}

static enum status write_file(const struct distill_data *data, const char *path, enum form form, bool is_held_out,
                              struct error *error)
{
    struct buf lines;
    buf_init(&lines, FILE_BYTES_MAX);
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < data->prompts.count; i++) {
        if (is_whole(data, i) && (i < data->held_out) == is_held_out) {
            status = write_line(data, i, form, &lines, error);
        }
    }
    if (status == STATUS_OK) {
        status = lines.overflow ? error_set(error, STATUS_LIMIT, "%s would exceed 1 GiB: lower --max-prompts", path)
                                : file_write_atomic(path, buf_bytes(&lines), 0600, error);
    }
    buf_free(&lines);
    return status;
}

enum status distill_export(const struct distill_data *data, const char *folder, struct distill_counts *counts,
                           struct error *error)
{
    enum form trl = FORM_TRL_CHATS;
    *counts = (struct distill_counts){0};
    for (size_t i = 0; i < data->prompts.count; i++) {
        trl = is_chat(&data->prompts.items[i]) ? trl : FORM_TRL_TEXTS;
        counts->cut_off += !is_whole(data, i);
        counts->held_out += is_whole(data, i) && i < data->held_out;
    }
    counts->training = data->prompts.count - counts->cut_off - counts->held_out;
    if (counts->training == 0) {
        return error_set(error, STATUS_LIMIT, "all answers to train on were cut off: raise --max-tokens or --context");
    }
    const struct {
        const char *folder, *name;
        enum form form;
        bool is_held_out;
    } files[] = {{"trl", "train.jsonl", trl, false},
                 {"trl", "test.jsonl", trl, true},
                 {"deepspeed", "train.json", FORM_DEEPSPEED, false},
                 {"deepspeed", "eval.json", FORM_DEEPSPEED, true}};
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < COUNT_OF(files); i++) {
        char *inner = file_join(folder, files[i].folder), *path = file_join(inner, files[i].name);
        status = file_make_dirs(inner, 0700, error);
        status = status == STATUS_OK ? write_file(data, path, files[i].form, files[i].is_held_out, error) : status;
        mem_free(inner);
        mem_free(path);
    }
    return status;
}
