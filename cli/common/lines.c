/* lines: see lines.h. */
#include "cli/common/lines.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "base/input/records.h"
#include "cli/common/command.h"

enum { READ_BYTES = 64 << 10 };

struct lines {
    lines_answer *answer;
    void *owner;
    struct records input;
    bool failed;
    struct buf output;
};

static enum status read_input(uint8_t *room, size_t *got, struct error *error)
{
    if (room == NULL)
        return error_set(error, STATUS_LIMIT, "an input record is longer than %d bytes", LINES_LINE_BYTES_MAX);
    ssize_t count;
    do
        count = read(STDIN_FILENO, room, READ_BYTES);
    while (count < 0 && errno == EINTR);
    if (count < 0)
        return error_set_errno(error, STATUS_IO, errno, "the input cannot be read");
    *got = (size_t)count;
    return STATUS_OK;
}

static enum status flush(struct lines *lines, struct error *error)
{
    struct buf *out = &lines->output;
    bool written = out->length == 0 || (fwrite(out->data, 1, out->length, stdout) == out->length);
    buf_clear(out);
    return written && fflush(stdout) == 0 ? STATUS_OK
                                          : error_set_errno(error, STATUS_IO, errno, "the output cannot be written");
}

/* STATUS_CLOSED: there is none any more. */
static enum status next_record(struct lines *lines, struct bytes *record, struct error *error)
{
    for (;;) {
        enum status status = records_next(&lines->input, record);
        if (status == STATUS_OK)
            return status;
        enum status flushed = flush(lines, error);
        if (flushed != STATUS_OK || status != STATUS_AGAIN)
            return flushed != STATUS_OK ? flushed : status;
        size_t got = 0;
        status = read_input(records_room(&lines->input, READ_BYTES), &got, error);
        if (status == STATUS_OK)
            status = records_took(&lines->input, got, error);
        if (status != STATUS_OK)
            return status;
    }
}

static void answer_error(struct lines *lines, const char *kind, const char *text)
{
    struct buf *out = &lines->output;
    lines->failed = true;
    buf_append_text(out, ",\"error\":");
    json_write_text(out, text);
    if (kind != NULL) {
        buf_append_text(out, ",\"kind\":");
        json_write_text(out, kind);
    }
}

static void answer_line(struct lines *lines, struct bytes line)
{
    struct json *root = NULL;
    struct error error = {0};
    struct buf *out = &lines->output;
    const char *kind = NULL;
    enum status status = records_json(&lines->input, line, &root, &error);
    if (status == STATUS_OK && json_kind(root) != JSON_OBJECT)
        status = error_set(&error, STATUS_INVALID, "each line must be a JSON object");
    buf_append_text(out, "{\"id\":");
    json_write_value(out, json_get(root, "id"));
    size_t before = out->length;
    if (status == STATUS_OK)
        status = lines->answer(lines->owner, root, out, &kind, &error);
    if (status == STATUS_OK && out->overflow)
        status = error_set(&error, STATUS_LIMIT, "the response is longer than %d bytes", LINES_OUTPUT_BYTES_MAX);
    if (status != STATUS_OK) {
        out->length = before;
        out->overflow = false;
        if (kind == NULL) /* else it is an error of the template's, which has its own line */
            records_place(&lines->input, &error);
        answer_error(lines, kind, error.text);
    }
    buf_append_text(out, "}\n");
    json_free(root);
}

static enum status run(struct lines *lines, struct error *error)
{
    for (;;) {
        struct bytes record;
        enum status status = next_record(lines, &record, error);
        if (status != STATUS_OK)
            return status == STATUS_CLOSED ? STATUS_OK : status;
        answer_line(lines, record);
        if (lines->output.length >= READ_BYTES)
            status = flush(lines, error);
        if (status != STATUS_OK)
            return status;
    }
}

int lines_run(const char *command, lines_answer *answer, void *owner)
{
    struct lines lines = {.answer = answer, .owner = owner};
    struct error error = {0};
    records_init(&lines.input, LINES_LINE_BYTES_MAX);
    buf_init(&lines.output, LINES_OUTPUT_BYTES_MAX);
    enum status status = run(&lines, &error);
    records_free(&lines.input);
    buf_free(&lines.output);
    if (status != STATUS_OK)
        return command_fail(command, status, &error);
    return lines.failed ? EXIT_FAILED : EXIT_OK;
}

enum status lines_read_text(const char *text, struct buf *out, struct error *error)
{
    buf_init(out, LINES_LINE_BYTES_MAX + READ_BYTES);
    if (text != NULL) {
        buf_append_text(out, text);
        return STATUS_OK;
    }
    enum status status = STATUS_OK;
    for (size_t got = 1; status == STATUS_OK && got > 0;) {
        status = read_input(buf_reserve(out, READ_BYTES), &got, error);
        out->length += status == STATUS_OK ? got : 0;
    }
    return status == STATUS_OK ? input_decode(out, error) : status;
}
