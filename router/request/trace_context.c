/* trace_context: see trace_context.h. */
#include "router/request/trace_context.h"

#include <string.h>

#include "base/crypto.h"

/* Where the fields of a traceparent are. */
enum { ID_AT = 3, SPAN_AT = ID_AT + TRACE_ID_DIGITS + 1, FLAGS_AT = SPAN_AT + TRACE_SPAN_DIGITS + 1, MEMBERS_MAX = 32 };

static bool is_hex(const uint8_t *text, size_t length)
{
    return bytes_trim_start(bytes_of(text, length), "0123456789abcdef").length == 0; /* upper case is invalid */
}

/* Digits, of which not all are 0. */
static bool is_id(const uint8_t *text, size_t length)
{
    return bytes_trim_start(bytes_of(text, length), "0").length > 0 && is_hex(text, length);
}

/* Later versions may have more fields behind these, and no others before. */
static bool is_parent(struct bytes text)
{
    const uint8_t *const at = text.data;
    if (text.length < TRACE_PARENT_LENGTH || !is_hex(at, 2) || memcmp(at, "ff", 2) == 0) {
        return false;
    }
    const bool fits =
        text.length == TRACE_PARENT_LENGTH || (memcmp(at, "00", 2) != 0 && at[TRACE_PARENT_LENGTH] == '-');
    return fits && at[ID_AT - 1] == '-' && is_id(at + ID_AT, TRACE_ID_DIGITS) && at[SPAN_AT - 1] == '-' &&
           is_id(at + SPAN_AT, TRACE_SPAN_DIGITS) && at[FLAGS_AT - 1] == '-' && is_hex(at + FLAGS_AT, 2);
}

/* key=value, or nothing but blanks. */
static bool is_member(const uint8_t *text, size_t length)
{
    const struct bytes member = bytes_trim_start(bytes_of(text, length), " \t");
    return member.length == 0 || (member.data[0] != '=' && memchr(member.data, '=', member.length) != NULL);
}

static bool is_state(struct bytes text)
{
    size_t members = 0, begin = 0;
    if (text.length > TRACE_STATE_MAX) {
        return false;
    }
    for (size_t i = 0; i <= text.length; i++) {
        if (i == text.length || text.data[i] == ',') {
            if (!is_member(text.data + begin, i - begin) || ++members > MEMBERS_MAX) {
                return false;
            }
            begin = i + 1;
        } else if ((text.data[i] < ' ' && text.data[i] != '\t') || text.data[i] > '~') {
            return false;
        }
    }
    return true;
}

/* By the last 56 bits of the id, which are random in every trace; others who choose by the same rule
 * (OpenTelemetry's) choose the same traces. */
static bool is_chosen(const char *id, double share)
{
    uint64_t value = 0;
    for (size_t i = TRACE_ID_DIGITS - 14; i < TRACE_ID_DIGITS; i++) {
        value = value << 4 | (unsigned)bytes_hex_digit((uint8_t)id[i]);
    }
    return (double)value >= (1 - share) * (double)(UINT64_C(1) << 56);
}

/* Random bytes as digits; zeros are not a valid id. */
static void write_id(char *out, const uint8_t *random, size_t length)
{
    char text[TRACE_ID_DIGITS + 1];
    crypto_hex(text, random, length);
    text[2 * length - 1] = is_id((const uint8_t *)text, 2 * length) ? text[2 * length - 1] : '1';
    memcpy(out, text, 2 * length);
}

void trace_context_begin(struct trace_context *context, struct bytes parent, struct bytes state,
                         const uint8_t random[24], double share)
{
    static const char blank[] = "00-00000000000000000000000000000000-0000000000000000-00";
    _Static_assert(sizeof(blank) == TRACE_PARENT_LENGTH + 1, "a traceparent");
    *context = (struct trace_context){0};
    memcpy(context->own, blank, sizeof(blank));
    write_id(context->own + SPAN_AT, random + 16, 8);
    if (is_parent(parent)) {
        memcpy(context->own + ID_AT, parent.data + ID_AT, TRACE_ID_DIGITS);
        memcpy(context->caller, parent.data + SPAN_AT, TRACE_SPAN_DIGITS);
        context->recorded = ((unsigned)bytes_hex_digit(parent.data[FLAGS_AT + 1]) & 1) != 0;
    } else {
        write_id(context->own + ID_AT, random, 16);
        context->recorded = is_chosen(context->own + ID_AT, share);
    }
    context->own[FLAGS_AT + 1] = context->recorded ? '1' : '0';
    if (context->caller[0] != '\0' && state.length > 0 && is_state(state)) {
        memcpy(context->state, state.data, state.length);
    }
}

struct bytes trace_context_id(const struct trace_context *context)
{
    return bytes_of(context->own + ID_AT, context->own[0] != '\0' ? TRACE_ID_DIGITS : 0);
}

struct bytes trace_context_span(const struct trace_context *context)
{
    return bytes_of(context->own + SPAN_AT, context->own[0] != '\0' ? TRACE_SPAN_DIGITS : 0);
}
