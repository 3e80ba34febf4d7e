/* relabel: see relabel.h. */
#include "base/metrics/relabel.h"

#include <math.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/utf8.h"

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"
#define DIGITS  "0123456789"

struct family {
    struct buf text;
    size_t kept_bytes; /* of it, from the pages before this one */
};

struct relabel {
    struct map by_name;
    ARRAY(struct family *) families;
    size_t bytes, bytes_max;
};

/* What the comments say of the samples that follow them. */
struct heading {
    struct bytes name, help, type;
};

struct relabel *relabel_new(size_t bytes_max)
{
    struct relabel *relabel = mem_new(struct relabel);
    relabel->bytes_max = bytes_max;
    map_init(&relabel->by_name, RELABEL_FAMILIES_MAX);
    return relabel;
}

void relabel_free(struct relabel *relabel)
{
    for (size_t i = 0; i < relabel->families.count; i++) {
        buf_free(&relabel->families.items[i]->text);
        mem_free(relabel->families.items[i]);
    }
    ARRAY_FREE(&relabel->families);
    map_free(&relabel->by_name);
    mem_free(relabel);
}

static struct bytes take(struct bytes *rest, size_t length)
{
    const struct bytes taken = bytes_of(rest->data, length);
    *rest = bytes_of(rest->data + length, rest->length - length);
    return taken;
}

static bool skip(struct bytes *rest, const char *text)
{
    return bytes_starts_with(*rest, bytes_of_text(text)) && take(rest, strlen(text)).length > 0;
}

static struct bytes take_all(struct bytes *rest, const char *set)
{
    return take(rest, rest->length - bytes_trim_start(*rest, set).length);
}

/* Empty where there is none. */
static struct bytes take_name(struct bytes *rest, const char *set)
{
    return take_all(rest, rest->length > 0 && rest->data[0] >= '0' && rest->data[0] <= '9' ? "" : set);
}

static bool skip_quoted(struct bytes *rest)
{
    while (rest->length > 0 && rest->data[0] != '"') {
        if (take(rest, 1).data[0] == '\\' && !skip(rest, "\\") && !skip(rest, "\"") && !skip(rest, "n")) {
            return false;
        }
    }
    return skip(rest, "\"");
}

static bool is_among(struct bytes name, const struct bytes *names, size_t count)
{
    size_t i = 0;
    while (i < count && !bytes_equal(name, names[i])) {
        i++;
    }
    return i < count;
}

/* From after the opening brace to after the closing one. */
static bool copy_labels(struct bytes *rest, const struct metrics_label *ours, size_t ours_count, struct buf *out)
{
    struct bytes names[RELABEL_LABELS_MAX];
    for (size_t count = 0; !skip(rest, "}"); count++) {
        const struct bytes name = take_name(rest, LETTERS DIGITS);
        if (name.length == 0 || bytes_starts_with(name, BYTES_LITERAL("__")) || count == RELABEL_LABELS_MAX ||
            is_among(name, names, count) || !skip(rest, "=\"") || !skip_quoted(rest)) {
            return false;
        }
        names[count] = name;
        bool is_replaced = false;
        for (size_t i = 0; i < ours_count; i++) {
            is_replaced |= bytes_is(name, ours[i].name);
        }
        if (!is_replaced) {
            buf_append_u8(out, ',');
            buf_append(out, name.data, (size_t)(rest->data - name.data));
        }
        (void)take_all(rest, ", ");
    }
    return true;
}

static bool is_number(struct bytes value)
{
    char text[64], *end;
    if (value.length == 0 || value.length >= sizeof(text) || bytes_trim(value, DIGITS "+-.eE").length > 0) {
        return bytes_is(value, "NaN") || bytes_is(value, "+Inf") || bytes_is(value, "-Inf");
    }
    const bool is_finite = isfinite(strtod(bytes_to_text(text, sizeof(text), value), &end));
    return is_finite && end == text + value.length && strpbrk(text, "xX") == NULL;
}

/* `rest` is what follows the name. A timestamp is dropped. False: it is malformed. */
static bool write_sample(struct bytes name, struct bytes rest, const struct metrics_label *labels, size_t labels_count,
                         struct buf *out)
{
    buf_clear(out);
    buf_append_bytes(out, name);
    for (size_t i = 0; i < labels_count; i++) {
        buf_printf(out, "%c%s=\"", i == 0 ? '{' : ',', labels[i].name);
        for (const char *at = labels[i].value; *at != '\0'; at++) {
            buf_append(out, "\\", strchr("\\\"\n", *at) != NULL);
            buf_append_u8(out, *at == '\n' ? 'n' : (uint8_t)*at);
        }
        buf_append_u8(out, '"');
    }
    if ((skip(&rest, "{") && !copy_labels(&rest, labels, labels_count, out)) || take_all(&rest, " \t").length == 0) {
        return false;
    }
    const struct bytes value = take_all(&rest, LETTERS DIGITS "+-.");
    buf_printf(out, "} %.*s\n", (int)value.length, (const char *)value.data);
    return is_number(value) && bytes_trim_start(rest, DIGITS " \t\r").length == 0;
}

static void read_comment(struct bytes line, struct heading *heading)
{
    const bool is_help = skip(&line, "# HELP ");
    if (!is_help && !skip(&line, "# TYPE ")) {
        return;
    }
    const struct bytes name = take_name(&line, LETTERS DIGITS ":"), text = bytes_trim(line, BYTES_BLANKS);
    if (!bytes_equal(name, heading->name)) {
        *heading = (struct heading){.name = name};
    }
    if (is_help && !bytes_contains(text, "\\")) {
        heading->help = text;
    } else if (!is_help && (bytes_is(text, "counter") || bytes_is(text, "gauge") || bytes_is(text, "histogram") ||
                            bytes_is(text, "summary"))) {
        heading->type = text;
    }
}

static bool is_of_family(struct bytes name, const struct heading *heading)
{
    if (heading->name.length == 0 || !bytes_starts_with(name, heading->name)) {
        return false;
    }
    (void)take(&name, heading->name.length);
    return name.length == 0 || bytes_is(name, "_bucket") || bytes_is(name, "_sum") || bytes_is(name, "_count");
}

static void write_comment(const char *word, struct bytes name, struct bytes text, struct buf *out)
{
    if (text.length > 0) {
        buf_printf(out, "# %s %.*s %.*s\n", word, (int)name.length, (const char *)name.data, (int)text.length,
                   (const char *)text.data);
    }
}

static bool add_sample(struct relabel *relabel, const struct heading *heading, const struct buf *sample)
{
    struct family *family = map_get(&relabel->by_name, heading->name);
    if (family == NULL) {
        family = *ARRAY_PUSH(&relabel->families) = mem_new(struct family);
        buf_init(&family->text, relabel->bytes_max);
        if (map_put(&relabel->by_name, heading->name, family) != STATUS_OK) {
            return false;
        }
    }
    const size_t before = family->text.length;
    if (before == 0) {
        write_comment("HELP", heading->name, heading->help, &family->text);
        write_comment("TYPE", heading->name, heading->type, &family->text);
    }
    buf_append_bytes(&family->text, buf_bytes(sample));
    relabel->bytes += family->text.length - before;
    return !sample->overflow && !family->text.overflow && relabel->bytes <= relabel->bytes_max;
}

/* Keeps the last page, or takes it out again. */
static void settle(struct relabel *relabel, bool keeps)
{
    relabel->bytes = 0;
    for (size_t i = 0; i < relabel->families.count; i++) {
        struct family *family = relabel->families.items[i];
        family->kept_bytes = family->text.length = keeps ? family->text.length : family->kept_bytes;
        family->text.overflow = false;
        relabel->bytes += family->kept_bytes;
    }
}

bool relabel_add(struct relabel *relabel, struct bytes page, const struct metrics_label *labels, size_t labels_count)
{
    struct heading heading = {0};
    struct buf sample;
    bool fits = true;
    buf_init(&sample, relabel->bytes_max);
    for (const uint8_t *end; fits && page.length > 0 && (end = memchr(page.data, '\n', page.length)) != NULL;) {
        struct bytes line = take(&page, (size_t)(end - page.data));
        (void)take(&page, 1);
        if (!utf8_valid(line) || memchr(line.data, '\0', line.length) != NULL) {
            continue;
        }
        read_comment(line, &heading);
        const struct bytes name = take_name(&line, LETTERS DIGITS ":");
        if (name.length > 0 && !bytes_starts_with(name, BYTES_LITERAL("shoal_")) &&
            !bytes_starts_with(name, BYTES_LITERAL("process_")) &&
            write_sample(name, line, labels, labels_count, &sample)) {
            fits =
                add_sample(relabel, is_of_family(name, &heading) ? &heading : &(struct heading){.name = name}, &sample);
        }
    }
    settle(relabel, fits);
    buf_free(&sample);
    return fits;
}

void relabel_print(const struct relabel *relabel, struct buf *out)
{
    for (size_t i = 0; i < relabel->families.count; i++) {
        buf_append_bytes(out, buf_bytes(&relabel->families.items[i]->text));
    }
}
