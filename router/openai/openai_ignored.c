/* openai_ignored: see openai_ignored.h. */
#include "router/openai/openai_ignored.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"

enum { NAME_BYTES_MAX = 64 };

void openai_ignored_free(struct openai_ignored *ignored)
{
    buf_free(&ignored->names);
    *ignored = (struct openai_ignored){0};
}

static bool is_plain(uint8_t byte)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') || (byte >= '0' && byte <= '9') ||
           (byte != 0 && strchr("_-.$[]", byte) != NULL);
}

static void write_plainly(struct buf *out, struct bytes name)
{
    for (size_t i = 0; i < MIN_OF(name.length, (size_t)NAME_BYTES_MAX); i++) {
        if (is_plain(name.data[i])) {
            buf_append_u8(out, name.data[i]);
        } else {
            buf_printf(out, "%%%02X", name.data[i]);
        }
    }
}

void openai_ignore(struct openai_ignored *ignored, const char *at, struct bytes name)
{
    if (ignored->count++ == 0) {
        buf_init(&ignored->names, 2 * OPENAI_IGNORED_BYTES_MAX);
    }
    if (ignored->names.length > OPENAI_IGNORED_BYTES_MAX) {
        return;
    }
    buf_append_text(&ignored->names, ignored->named++ > 0 ? ", " : "");
    if (ignored->count == ignored->tolerated + 1) {
        ignored->error_at = ignored->names.length;
    }
    write_plainly(&ignored->names, bytes_of_text(at));
    buf_append_text(&ignored->names, at[0] != 0 ? "." : "");
    write_plainly(&ignored->names, name);
}

void openai_tolerate(struct openai_ignored *ignored, const char *at, struct bytes name)
{
    const size_t error_at = ignored->error_at;
    openai_ignore(ignored, at, name);
    ignored->error_at = error_at;
    ignored->tolerated++;
}

void openai_ignore_others(struct openai_ignored *ignored, const char *at, const struct json *object,
                          const char *const *known, size_t count)
{
    void *iterator = NULL;
    struct bytes name;
    const struct json *value;
    while (json_next(object, &iterator, &name, &value)) {
        size_t i = 0;
        while (i < count && !bytes_equal(name, bytes_of_text(known[i]))) {
            i++;
        }
        if (i == count && json_kind(value) != JSON_NULL) {
            openai_ignore(ignored, at, name);
        }
    }
}

bool openai_ignored_refuse(const struct openai_ignored *ignored, struct openai_error *error)
{
    const char *names = buf_text(&ignored->names) + ignored->error_at;
    char first[OPENAI_PARAM_MAX];
    (void)snprintf(first, sizeof(first), "%.*s", (int)strcspn(names, ","), names);
    return openai_fail(error, 400, "unknown_parameter", first, "Unknown parameter: '%s'.", first);
}

void openai_ignored_write(const struct openai_ignored *ignored, struct buf *out)
{
    buf_append_bytes(out, buf_bytes(&ignored->names));
    if (ignored->count > ignored->named) {
        buf_printf(out, ", and %zu more", ignored->count - ignored->named);
    }
}
