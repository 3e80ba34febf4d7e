/* json_quick: see json_quick.h. A recursive descent, at most JSON_DEPTH_MAX deep; each function returns NULL or false to
 * give up, and frees what it has made. */
#include "base/json/json_quick.h"

#include <math.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/json/json_jansson.h"
#include "base/json/memo.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/utf8.h"

enum { INTEGER_DIGITS_MAX = 18 /* all of them fit int64_t */, NUMBER_BYTES_MAX = 64, KEY_BYTES_MAX = 256 };
enum { SHARED_MAX = 8192 };

struct reader {
    const uint8_t *at;
    const uint8_t *end;
    struct buf decoded; /* the last string, if it had escapes */
    bool shares;        /* items, by json/memo */
    struct map shared;  /* those that this text has got */
};

/* ---- text -------------------------------------------------------------------------------------------------------- */

/* A byte's high bit ends up set if it is one of those that aren't plain (and a borrow may set it for one behind such a byte, which
 * does no harm). */
static uint64_t not_plain(uint64_t eight)
{
    const uint64_t ones = 0x0101010101010101, highs = 0x8080808080808080;
    const uint64_t quotes = eight ^ (ones * '"'), slashes = eight ^ (ones * '\\');
    return (eight | (eight - ones * 0x20) | (quotes - ones) | (slashes - ones)) & highs;
}

size_t json_plain_length(const uint8_t *text, size_t length)
{
    size_t i = 0;
    for (; length - i >= 8; i += 8) {
        const uint64_t others = not_plain(load_u64le(text + i));
        if (others != 0)
            return i + (size_t)__builtin_ctzll(others) / 8;
    }
    while (i < length && text[i] >= 0x20 && text[i] < 0x80 && text[i] != '"' && text[i] != '\\')
        i++;
    return i;
}

/* ---- strings ----------------------------------------------------------------------------------------------------- */

/* Four hexadecimal digits. */
static bool read_unit(struct reader *reader, uint32_t *out)
{
    uint32_t unit = 0;
    if (reader->end - reader->at < 4)
        return false;
    for (int i = 0; i < 4; i++) {
        const int digit = bytes_hex_digit(*reader->at++);
        if (digit < 0)
            return false;
        unit = unit << 4 | (uint32_t)digit;
    }
    *out = unit;
    return true;
}

/* What follows \u: a character, or the two halves of one. */
static bool read_code_point(struct reader *reader)
{
    uint32_t point, low;
    uint8_t utf8[4];
    if (!read_unit(reader, &point) || (point >= 0xdc00 && point <= 0xdfff))
        return false;
    if (point >= 0xd800 && point <= 0xdbff) {
        if (reader->end - reader->at < 2 || memcmp(reader->at, "\\u", 2) != 0)
            return false;
        reader->at += 2;
        if (!read_unit(reader, &low) || low < 0xdc00 || low > 0xdfff)
            return false;
        point = 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00);
    }
    buf_append(&reader->decoded, utf8, utf8_encode(point, utf8));
    return true;
}

static const uint8_t meanings[256] = {
    ['"'] = '"', ['\\'] = '\\', ['/'] = '/', ['b'] = '\b', ['f'] = '\f', ['n'] = '\n', ['r'] = '\r', ['t'] = '\t'};

static bool read_escape(struct reader *reader)
{
    if (reader->at == reader->end)
        return false;
    const uint8_t c = *reader->at++;
    if (c == 'u')
        return read_code_point(reader);
    buf_append_u8(&reader->decoded, meanings[c]);
    return meanings[c] != 0;
}

/* Code has an escape in every line. Decodes plain bytes and escapes of one letter, 16 bytes at a time, and stops at anything else. */
static void decode_quickly(struct reader *reader)
{
    enum { ROOM = 4096, STEP = 16 };
    const size_t room = MIN_OF((size_t)(reader->end - reader->at), (size_t)ROOM);
    uint8_t *to = room > STEP ? buf_reserve(&reader->decoded, room) : NULL;
    if (to == NULL)
        return;
    const uint8_t *at = reader->at;
    for (const uint8_t *stop = at + room - STEP; at < stop;) {
        const uint64_t low = not_plain(load_u64le(at)), high = not_plain(load_u64le(at + 8));
        memcpy(to, at, STEP);
        if ((low | high) == 0) {
            at += STEP;
            to += STEP;
            continue;
        }
        const size_t run = (size_t)__builtin_ctzll(low != 0 ? low : high) / 8 + (low == 0 ? 8 : 0);
        at += run;
        to += run;
        if (*at != '\\' || meanings[at[1]] == 0)
            break;
        *to++ = meanings[at[1]];
        at += 2;
    }
    *to = 0;
    reader->at = at;
    reader->decoded.length = (size_t)(to - reader->decoded.data);
}

/* Behind the opening quote. *out points into the text or into `decoded`, and holds until the next string. */
static bool read_text(struct reader *reader, struct bytes *out)
{
    const uint8_t *plain = reader->at; /* where the run that needs no change began */
    bool has_escapes = false;
    for (;;) {
        reader->at += json_plain_length(reader->at, (size_t)(reader->end - reader->at));
        if (reader->at == reader->end || *reader->at < 0x20)
            return false;
        const uint8_t c = *reader->at;
        if (c >= 0x80) {
            const size_t length = utf8_character_bytes(bytes_of(reader->at, (size_t)(reader->end - reader->at)));
            if (length == 0)
                return false;
            reader->at += length;
            continue;
        }
        const size_t run = (size_t)(reader->at++ - plain);
        if (c == '"' && !has_escapes) {
            *out = bytes_of(plain, run);
            return true;
        }
        if (!has_escapes)
            buf_clear(&reader->decoded);
        has_escapes = true;
        buf_append(&reader->decoded, plain, run);
        if (c == '"') {
            *out = buf_bytes(&reader->decoded);
            return !reader->decoded.overflow;
        }
        if (!read_escape(reader))
            return false;
        decode_quickly(reader);
        plain = reader->at;
    }
}

static json_t *read_string(struct reader *reader)
{
    struct bytes text;
    return read_text(reader, &text) ? json_stringn_nocheck(text.length > 0 ? (const char *)text.data : "", text.length)
                                    : NULL;
}

/* ---- numbers and words ------------------------------------------------------------------------------------------- */

/* Steps over digits; how many? */
static size_t skip_digits(struct reader *reader)
{
    const uint8_t *start = reader->at;
    while (reader->at < reader->end && *reader->at >= '0' && *reader->at <= '9')
        reader->at++;
    return (size_t)(reader->at - start);
}

static bool skip(struct reader *reader, const char *any_of)
{
    const bool found = reader->at < reader->end && *reader->at != '\0' && strchr(any_of, *reader->at) != NULL;
    reader->at += found;
    return found;
}

static json_t *read_number(struct reader *reader)
{
    const uint8_t *start = reader->at;
    char copy[NUMBER_BYTES_MAX];
    bool is_real = false;
    (void)skip(reader, "-");
    const bool has_zero = reader->at < reader->end && *reader->at == '0';
    const size_t digits = skip_digits(reader);
    if (digits == 0 || (has_zero && digits > 1))
        return NULL;
    if (skip(reader, ".")) {
        is_real = true;
        if (skip_digits(reader) == 0)
            return NULL;
    }
    if (skip(reader, "eE")) {
        is_real = true;
        (void)skip(reader, "+-");
        if (skip_digits(reader) == 0)
            return NULL;
    }
    const size_t length = (size_t)(reader->at - start);
    if (length >= sizeof copy || (!is_real && digits > INTEGER_DIGITS_MAX))
        return NULL;
    memcpy(copy, start, length);
    copy[length] = '\0';
    if (!is_real)
        return jansson_integer(strtoll(copy, NULL, 10));
    const double real = strtod(copy, NULL);
    return isfinite(real) ? json_real(real) : NULL;
}

static json_t *read_word(struct reader *reader, const char *word, json_t *value)
{
    const size_t length = strlen(word);
    if ((size_t)(reader->end - reader->at) < length || memcmp(reader->at, word, length) != 0)
        return NULL;
    reader->at += length;
    return value;
}

/* ---- values ------------------------------------------------------------------------------------------------------ */

static json_t *read_value(struct reader *reader, size_t depth);

static void skip_blanks(struct reader *reader)
{
    while (reader->at < reader->end &&
           (*reader->at == ' ' || *reader->at == '\n' || *reader->at == '\r' || *reader->at == '\t'))
        reader->at++;
}

/* Blanks, then that byte? */
static bool comes(struct reader *reader, uint8_t wanted)
{
    skip_blanks(reader);
    const bool found = reader->at < reader->end && *reader->at == wanted;
    reader->at += found;
    return found;
}

static json_t *give_up(json_t *container)
{
    json_decref(container);
    return NULL;
}

/* An object in an array that is a member of the root, such as a message or a tool. */
struct item {
    json_t *json;
    uint64_t hash;
    size_t length;
    uint8_t text[];
};

static void drop_item(void *item)
{
    json_decref(((struct item *)item)->json);
    mem_free(item);
}

/* Its end is not known yet, so an earlier one is found by its first bytes and by the item before it. No tree gets a node twice,
 * because templates trace values by their addresses. */
static json_t *read_item(struct reader *reader, size_t depth, uint64_t *hash_before)
{
    enum { NAMING_BYTES = 256 };
    skip_blanks(reader);
    const uint8_t *begin = reader->at;
    const size_t left = (size_t)(reader->end - begin);
    if (left == 0 || *begin != '{')
        return read_value(reader, depth);
    const struct memo_key key = {.kind = MEMO_PARSED,
                                 .id = hash_xx64(begin, MIN_OF(left, (size_t)NAMING_BYTES), *hash_before)};
    if (map_get_u64(&reader->shared, key.id) != NULL || map_put_u64(&reader->shared, key.id, reader) != STATUS_OK)
        return read_value(reader, depth);
    const struct item *known = memo_get(key);
    if (known != NULL && known->length <= left && memcmp(known->text, begin, known->length) == 0) {
        reader->at += known->length;
        *hash_before = known->hash;
        return json_incref(known->json);
    }
    json_t *json = read_value(reader, depth);
    const size_t length = json != NULL ? (size_t)(reader->at - begin) : 0;
    *hash_before = hash_xx64(begin, length, 0);
    if (json != NULL && memo_has_room()) {
        struct item *item = mem_realloc_array(NULL, sizeof *item + length, 1);
        *item = (struct item){json_incref(json), *hash_before, length};
        memcpy(item->text, begin, length);
        memo_put(key, item, length + memo_tree_bytes((void *)json), drop_item);
    }
    return json;
}

static json_t *read_array(struct reader *reader, size_t depth)
{
    json_t *array = json_array();
    if (array == NULL || comes(reader, ']'))
        return array;
    uint64_t hash = 0;
    do {
        json_t *item = depth == 2 && reader->shares ? read_item(reader, depth, &hash) : read_value(reader, depth);
        if (json_array_append_new(array, item) != 0)
            return give_up(array);
    } while (comes(reader, ','));
    return comes(reader, ']') ? array : give_up(array);
}

/* False: also for a key that came before. */
static bool read_member(struct reader *reader, size_t depth, json_t *object)
{
    struct bytes key;
    char room[KEY_BYTES_MAX];
    if (!comes(reader, '"') || !read_text(reader, &key) || !comes(reader, ':'))
        return false;
    if (key.length > 0 && key.data == reader->decoded.data && memchr(key.data, 0, key.length) != NULL)
        return false;
    /* A copy, since the value may need `decoded`, and jansson before 2.14 takes only terminated keys. */
    char *name = key.length < sizeof room ? room : mem_try_alloc(key.length + 1);
    if (name == NULL)
        return false;
    memcpy(name, key.length > 0 ? (const char *)key.data : "", key.length);
    name[key.length] = '\0';
    const size_t before = json_object_size(object);
    const bool is_set = json_object_set_new_nocheck(object, name, read_value(reader, depth)) == 0;
    if (name != room)
        mem_free(name);
    return is_set && json_object_size(object) > before;
}

static json_t *read_object(struct reader *reader, size_t depth)
{
    json_t *object = json_object();
    if (object == NULL || comes(reader, '}'))
        return object;
    do {
        if (!read_member(reader, depth, object))
            return give_up(object);
    } while (comes(reader, ','));
    return comes(reader, '}') ? object : give_up(object);
}

static json_t *read_value(struct reader *reader, size_t depth)
{
    skip_blanks(reader);
    if (reader->at == reader->end)
        return NULL;
    switch (*reader->at) {
    case '"':
        reader->at++;
        return read_string(reader);
    case '{':
        reader->at++;
        return depth < JSON_DEPTH_MAX ? read_object(reader, depth + 1) : NULL;
    case '[':
        reader->at++;
        return depth < JSON_DEPTH_MAX ? read_array(reader, depth + 1) : NULL;
    case 't':
        return read_word(reader, "true", json_true());
    case 'f':
        return read_word(reader, "false", json_false());
    case 'n':
        return read_word(reader, "null", json_null());
    default:
        return read_number(reader);
    }
}

struct json *json_quick_read(struct bytes text)
{
    if (text.length == 0)
        return NULL;
    struct reader reader = {.at = text.data, .end = text.data + text.length};
    buf_init(&reader.decoded, text.length);
    reader.shares = text.length >= MEMO_TEXT_BYTES_MIN && memo_is_on();
    map_init(&reader.shared, SHARED_MAX);
    json_t *root = read_value(&reader, 0);
    if (root != NULL) {
        skip_blanks(&reader);
        root = reader.at == reader.end ? root : give_up(root);
    }
    buf_free(&reader.decoded);
    map_free(&reader.shared);
    return (struct json *)(void *)root;
}
