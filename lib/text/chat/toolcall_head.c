/* toolcall_head: see toolcall_head.h. */
#include "text/chat/toolcall_head.h"

#include <string.h>

struct scan {
    struct bytes text;
    size_t at;
};

/* Both return HEAD_CALL for "it is there", and stand behind it then. */
static enum head_is blanks(struct scan *scan)
{
    while (scan->at < scan->text.length && memchr(" \t\r\n", scan->text.data[scan->at], 4) != NULL)
        scan->at++;
    return scan->at < scan->text.length ? HEAD_CALL : HEAD_OPEN;
}

static enum head_is literal(struct scan *scan, const char *wanted)
{
    for (size_t i = 0; wanted[i] != '\0'; i++) {
        if (scan->at + i == scan->text.length)
            return HEAD_OPEN;
        if (scan->text.data[scan->at + i] != (uint8_t)wanted[i])
            return HEAD_NONE;
    }
    scan->at += strlen(wanted);
    return HEAD_CALL;
}

/* Blanks, then the character; anything else is `otherwise`. */
static enum head_is expect(struct scan *scan, char character, enum head_is otherwise)
{
    const char wanted[] = {character, '\0'};
    enum head_is is = blanks(scan);
    if (is == HEAD_CALL)
        is = literal(scan, wanted);
    return is == HEAD_NONE ? otherwise : is;
}

/* A string without escapes; one with them is for the whole reading. */
static enum head_is string(struct scan *scan, struct bytes *out)
{
    enum head_is is = expect(scan, '"', HEAD_WHOLE);
    if (is != HEAD_CALL)
        return is;
    size_t begin = scan->at;
    for (; scan->at < scan->text.length; scan->at++) {
        uint8_t byte = scan->text.data[scan->at];
        if (byte == '\\' || byte < 0x20)
            return HEAD_WHOLE;
        if (byte == '"') {
            *out = bytes_of(scan->text.data + begin, scan->at++ - begin);
            return out->length > 0 ? HEAD_CALL : HEAD_NONE;
        }
    }
    return HEAD_OPEN;
}

static enum head_is key(struct scan *scan, const char *first, const char *second)
{
    enum head_is is = blanks(scan);
    if (is != HEAD_CALL)
        return is;
    if (scan->text.data[scan->at] != '"')
        return HEAD_NONE;
    is = literal(scan, first);
    if (is == HEAD_NONE && second != NULL)
        is = literal(scan, second);
    return is == HEAD_NONE ? HEAD_WHOLE : is;
}

static enum head_is object(struct scan *scan, struct head *out)
{
    enum head_is is = expect(scan, '{', HEAD_NONE);
    if (is != HEAD_CALL)
        return is;
    out->object = scan->at - 1;
    is = key(scan, "\"name\"", NULL);
    if (is == HEAD_CALL)
        is = expect(scan, ':', HEAD_NONE);
    if (is == HEAD_CALL)
        is = string(scan, &out->name);
    if (is == HEAD_CALL)
        is = expect(scan, ',', HEAD_WHOLE); /* perhaps the closing brace: a call without arguments */
    if (is == HEAD_CALL)
        is = key(scan, "\"arguments\"", "\"parameters\"");
    if (is == HEAD_CALL)
        is = expect(scan, ':', HEAD_NONE);
    return is == HEAD_CALL ? expect(scan, '{', HEAD_WHOLE) : is;
}

bool toolcall_is_name_byte(int byte)
{
    return (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') || (byte >= '0' && byte <= '9') ||
           byte == '_' || byte == '-' || byte == '.';
}

/* name{…} or name[ARGS]{…}; [CALL_ID] and its id may stand between. */
static enum head_is by_name(struct scan *scan, struct head *out)
{
    size_t begin = scan->at;
    while (scan->at < scan->text.length && toolcall_is_name_byte(scan->text.data[scan->at]))
        scan->at++;
    out->name = bytes_of(scan->text.data + begin, scan->at - begin);
    out->by_name = true;
    enum head_is is = blanks(scan);
    if (is != HEAD_CALL)
        return is;
    is = literal(scan, "[CALL_ID]");
    if (is == HEAD_CALL) {
        while (scan->at < scan->text.length && toolcall_is_name_byte(scan->text.data[scan->at]))
            scan->at++;
        is = blanks(scan);
        if (is != HEAD_CALL)
            return is;
    } else if (is == HEAD_OPEN) {
        return is;
    }
    is = literal(scan, "[ARGS]");
    if (is == HEAD_OPEN)
        return is;
    return expect(scan, '{', HEAD_NONE);
}

enum head_is toolcall_head(struct bytes text, bool lists, bool in_list, struct head *out)
{
    struct scan scan = {.text = text};
    *out = (struct head){.in_list = in_list};
    enum head_is is = blanks(&scan);
    if (is != HEAD_CALL)
        return is;
    if (lists && !in_list) {
        if (toolcall_is_name_byte(text.data[scan.at]))
            return by_name(&scan, out);
        out->in_list = literal(&scan, "[") == HEAD_CALL;
    }
    return object(&scan, out);
}
