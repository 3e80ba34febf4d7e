/* multipart: see multipart.h. */
#include "base/input/multipart.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/format.h"

enum { INPUT_BYTES_MAX = 1 << 30 }; /* the caller's pieces bound it */

static bool begins_with(struct bytes text, size_t at, const char *word)
{
    return text.length - at >= strlen(word) && strncasecmp((const char *)text.data + at, word, strlen(word)) == 0;
}

/* The value of `; name=value` or `; name="value"` in a header; `name` includes the '='. Empty where it is absent. */
static void read_parameter(struct bytes header, const char *name, char out[MULTIPART_NAME_BYTES])
{
    bool is_quoted = false, is_start = false, is_wanted = false;
    size_t length = 0;
    for (size_t i = 0; i < header.length; i++) {
        uint8_t byte = header.data[i];
        if (byte == '"') {
            is_quoted = !is_quoted;
        } else if (!is_quoted && byte == ';') {
            is_start = true;
            is_wanted = false;
        } else if (!is_quoted && (byte == ' ' || byte == '\t')) {
            continue;
        } else if (is_start) {
            is_start = false;
            is_wanted = length == 0 && begins_with(header, i, name);
            i += is_wanted ? strlen(name) - 1 : 0;
        } else {
            if (is_quoted && byte == '\\' && i + 1 < header.length && strchr("\"\\", header.data[i + 1]) != NULL) {
                byte = header.data[++i];
            }
            if (is_wanted && length + 1 < MULTIPART_NAME_BYTES) {
                out[length++] = (char)byte;
            }
        }
    }
    out[length] = '\0';
}

bool multipart_init(struct multipart *form, struct bytes content_type)
{
    char boundary[MULTIPART_NAME_BYTES];
    *form = (struct multipart){0};
    buf_init(&form->input, INPUT_BYTES_MAX);
    buf_append_text(&form->input, "\r\n"); /* the first delimiter needs none of its own */
    read_parameter(content_type, "boundary=", boundary);
    (void)format_into(form->delimiter, sizeof(form->delimiter), "\r\n--%s", boundary);
    return begins_with(content_type, 0, "multipart/form-data") && boundary[0] != '\0' &&
           strlen(boundary) <= MULTIPART_BOUNDARY_MAX;
}

void multipart_free(struct multipart *form)
{
    buf_free(&form->input);
}

void multipart_feed(struct multipart *form, struct bytes piece)
{
    buf_consume(&form->input, form->at);
    form->at = 0;
    if (form->state != MULTIPART_END) {
        buf_append_bytes(&form->input, piece);
    }
}

static struct bytes rest_of(const struct multipart *form)
{
    return bytes_of(form->input.data + form->at, form->input.length - form->at);
}

/* Its offset; the text's length where it is absent. */
static size_t find(struct bytes text, const char *word)
{
    const uint8_t *found = memmem(text.data, text.length, word, strlen(word));
    return found != NULL ? (size_t)(found - text.data) : text.length;
}

/* Takes what surely precedes the next delimiter, and that, too, if it is there. */
static struct bytes take_content(struct multipart *form)
{
    const struct bytes rest = rest_of(form);
    const size_t end = find(rest, form->delimiter), length = strlen(form->delimiter);
    if (end < rest.length) {
        form->at += end + length;
        form->state = MULTIPART_DELIMITED;
        return bytes_of(rest.data, end);
    }
    const size_t sure = rest.length - MIN_OF(rest.length, length - 1);
    form->at += sure;
    return bytes_of(rest.data, sure);
}

/* The headers begin with the CRLF that ends the delimiter's line. */
static enum multipart_news take_headers(struct multipart *form)
{
    const struct bytes rest = bytes_of(rest_of(form).data, MIN_OF(rest_of(form).length, (size_t)MULTIPART_HEADERS_MAX));
    const size_t end = find(rest, "\r\n\r\n");
    if (end == rest.length) {
        return rest.length < MULTIPART_HEADERS_MAX ? MULTIPART_MORE : MULTIPART_BAD;
    }
    form->name[0] = '\0';
    for (size_t at = 2; at < end;) {
        const struct bytes line = bytes_of(rest.data + at, find(bytes_of(rest.data + at, end - at), "\r\n"));
        if (begins_with(line, 0, "content-disposition:")) {
            read_parameter(line, "name=", form->name);
            read_parameter(line, "filename=", form->filename);
        }
        at += line.length + 2;
    }
    if (form->name[0] == '\0') {
        return MULTIPART_BAD;
    }
    form->at += end + 4;
    form->state = MULTIPART_CONTENT;
    return MULTIPART_PART;
}

enum multipart_news multipart_next(struct multipart *form, struct bytes *data)
{
    if (form->state == MULTIPART_PREAMBLE) {
        (void)take_content(form);
    } else if (form->state == MULTIPART_CONTENT) {
        *data = take_content(form);
        if (data->length > 0) {
            return MULTIPART_DATA;
        }
    }
    const struct bytes rest = rest_of(form);
    if (form->state == MULTIPART_DELIMITED && rest.length >= 2) {
        if (!begins_with(rest, 0, "--") && !begins_with(rest, 0, "\r\n")) {
            return MULTIPART_BAD;
        }
        form->state = rest.data[0] == '-' ? MULTIPART_END : MULTIPART_HEADERS;
    }
    if (form->state == MULTIPART_HEADERS) {
        return take_headers(form);
    }
    return form->state == MULTIPART_END ? MULTIPART_DONE : MULTIPART_MORE;
}
