/* upload: see upload.h. */
#include "router/batches/upload.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"

static bool refuse_size(const struct upload *upload, struct openai_error *error)
{
    return openai_fail(error, 413, "file_too_large", "file", "A file may have %" PRIu64 " MiB: split it.",
                       upload->bytes_max >> 20);
}

static bool refuse_form(struct openai_error *error)
{
    return openai_fail(error, 400, "invalid_form", NULL, "The body is not a complete multipart/form-data form.");
}

bool upload_begin(struct upload *upload, struct bytes content_type, uint64_t length, uint64_t bytes_max,
                  struct openai_error *error)
{
    *upload = (struct upload){.bytes_max = bytes_max};
    if (!multipart_init(&upload->form, content_type)) {
        return openai_fail(error, 415, "unsupported_content_type", NULL,
                           "The body must be multipart/form-data, as from curl -F purpose=batch -F file=@FILE.");
    }
    return length <= bytes_max + UPLOAD_FORM_BYTES || refuse_size(upload, error);
}

void upload_free(struct upload *upload)
{
    multipart_free(&upload->form);
}

/* What does not fit makes a value that is wrong anyway, and so does a NUL, which must not end it. */
static void append_field(char field[UPLOAD_FIELD_BYTES], struct bytes data)
{
    const size_t had = strlen(field), length = MIN_OF(data.length, UPLOAD_FIELD_BYTES - 1 - had);
    for (size_t i = 0; i < length; i++) {
        field[had + i] = (char)(data.data[i] != 0 ? data.data[i] : '?');
    }
    field[had + length] = '\0';
}

static bool check_purpose(const struct upload *upload, struct openai_error *error)
{
    return strcmp(upload->purpose, "batch") == 0 ||
           openai_fail(error, 400, "invalid_value", "purpose", "Invalid 'purpose': only \"batch\" is supported.");
}

static bool begin_part(struct upload *upload, struct openai_error *error)
{
    if (strcmp(upload->form.name, "file") != 0) {
        return true;
    }
    if (upload->has_file) {
        return openai_fail(error, 400, "invalid_value", "file", "The form has more than one file.");
    }
    upload->has_file = true;
    memcpy(upload->filename, upload->form.filename, sizeof(upload->filename));
    return upload->purpose[0] == '\0' || check_purpose(upload, error);
}

bool upload_take(struct upload *upload, struct bytes piece, struct buf *file, struct openai_error *error)
{
    const char *name = upload->form.name;
    multipart_feed(&upload->form, piece);
    for (;;) {
        struct bytes data = {0};
        const enum multipart_news news = multipart_next(&upload->form, &data);
        if (news == MULTIPART_PART) {
            if (!begin_part(upload, error)) {
                return false;
            }
        } else if (news != MULTIPART_DATA) {
            return news != MULTIPART_BAD || refuse_form(error);
        } else if (strcmp(name, "file") == 0) {
            upload->bytes += data.length;
            if (upload->bytes > upload->bytes_max) {
                return refuse_size(upload, error);
            }
            buf_append_bytes(file, data);
        } else if (strcmp(name, "purpose") == 0) {
            append_field(upload->purpose, data);
        } else if (strcmp(name, "expires_after[seconds]") == 0) {
            append_field(upload->seconds, data);
        }
    }
}

bool upload_end(const struct upload *upload, uint64_t *keep_s, struct openai_error *error)
{
    if (upload->form.state != MULTIPART_END) {
        return refuse_form(error);
    }
    if (!upload->has_file || upload->purpose[0] == '\0') {
        return openai_missing(error, upload->has_file ? "purpose" : "file");
    }
    if (upload->bytes == 0) {
        return openai_fail(error, 400, "invalid_value", "file", "The file is empty.");
    }
    if (upload->seconds[0] != '\0') {
        char *end;
        const uint64_t seconds = strtoull(upload->seconds, &end, 10);
        if (*end != '\0' || seconds < UPLOAD_KEEP_S_MIN || seconds > UPLOAD_KEEP_S_MAX) {
            return openai_fail(error, 400, "invalid_value", "expires_after.seconds",
                               "Invalid 'expires_after.seconds': expected %d to %d.", UPLOAD_KEEP_S_MIN,
                               UPLOAD_KEEP_S_MAX);
        }
        *keep_s = MIN_OF(*keep_s, seconds);
    }
    return check_purpose(upload, error);
}
