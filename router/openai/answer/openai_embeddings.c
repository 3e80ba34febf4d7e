/* openai_embeddings: see openai_embeddings.h. */
#include "router/openai/answer/openai_embeddings.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/json/json.h"
#include "base/mem.h"

enum { FLOAT_BYTES = 4, SIGNIFICANT = 9 /* digits that tell any two floats apart */ };

float *openai_vector_read(struct bytes bytes, size_t *length)
{
    *length = bytes.length / FLOAT_BYTES;
    if (*length == 0 || bytes.length % FLOAT_BYTES != 0)
        return NULL;
    float *vector = mem_new_array(float, *length);
    for (size_t i = 0; i < *length; i++) {
        const uint32_t bits = load_u32le(bytes.data + FLOAT_BYTES * i);
        memcpy(&vector[i], &bits, sizeof(bits));
        if (!isfinite(vector[i])) { /* JSON has no word for it */
            mem_free(vector);
            return NULL;
        }
    }
    return vector;
}

/* As "%.9g" would, but for zeros at the end; that takes most of the router's time where there are many. */
static void write_number(struct buf *out, float value)
{
    static const struct {
        double from, scale;
        unsigned decimals;
    } sizes[] = {{1e-1, 1e9, SIGNIFICANT},
                 {1e-2, 1e10, SIGNIFICANT + 1},
                 {1e-3, 1e11, SIGNIFICANT + 2},
                 {1e-4, 1e12, SIGNIFICANT + 3}};
    const double size = fabs((double)value);
    char text[SIGNIFICANT + 8];
    size_t at = sizeof(text);
    for (size_t i = 0; i < COUNT_OF(sizes) && size < 0.999999999; i++) {
        if (size < sizes[i].from)
            continue;
        uint64_t digits = (uint64_t)(size * sizes[i].scale + 0.5);
        for (unsigned d = 0; d < sizes[i].decimals; d++, digits /= 10)
            text[--at] = (char)('0' + digits % 10);
        buf_append_text(out, value < 0 ? "-0." : "0.");
        buf_append(out, text + at, sizeof(text) - at);
        return;
    }
    buf_printf(out, "%.9g", (double)value);
}

/* What makes the first `count` numbers of length 1. */
static double scale_of(const float *vector, size_t count)
{
    double sum = 0;
    for (size_t i = 0; i < count; i++)
        sum += (double)vector[i] * (double)vector[i];
    return sum > 0 ? 1 / sqrt(sum) : 0;
}

/* The nearest 16-bit float with so many bits of fraction. A significand that rounds up carries into the exponent. */
static uint32_t narrow(float value, int fraction_bits)
{
    const int exponent_min = 2 - (1 << (14 - fraction_bits)), exponent = MAX_OF(ilogbf(value), exponent_min);
    const uint32_t significand = (uint32_t)rint(ldexp(fabs((double)value), fraction_bits - exponent));
    const uint32_t size = ((uint32_t)(exponent - exponent_min) << fraction_bits) + significand;
    const uint32_t infinity = 0x7fffU >> fraction_bits << fraction_bits;
    return (signbit(value) ? 0x8000U : 0) | MIN_OF(size, infinity);
}

static void store_number(uint8_t *to, size_t width, float value, const struct openai_request *asked)
{
    uint32_t bits;
    memcpy(&bits, &value, sizeof(bits));
    if (asked->number != OPENAI_FLOAT32)
        bits = narrow(value, asked->number == OPENAI_FLOAT16 ? 10 : 7);
    for (size_t i = 0; i < width; i++)
        to[asked->is_big_endian ? width - 1 - i : i] = (uint8_t)(bits >> 8 * i);
}

size_t openai_write_vector(struct buf *out, const float *vector, size_t length, const struct openai_request *asked,
                           bool is_binary)
{
    const bool cut = asked->dimensions > 0 && asked->dimensions < length;
    const size_t count = cut ? asked->dimensions : length;
    const double scale = cut && !asked->pipeline.is_unscaled ? scale_of(vector, count) : 1;
    const size_t width = asked->number == OPENAI_FLOAT32 ? FLOAT_BYTES : FLOAT_BYTES / 2;
    uint8_t *bytes = is_binary ? mem_new_array(uint8_t, width * count) : NULL;
    for (size_t i = 0; i < count; i++) {
        const float value = cut ? (float)((double)vector[i] * scale) : vector[i];
        if (is_binary) {
            store_number(bytes + width * i, width, value, asked);
            continue;
        }
        if (i > 0)
            buf_append_u8(out, ',');
        write_number(out, value);
    }
    if (is_binary)
        buf_append(out, bytes, width * count);
    mem_free(bytes);
    return count;
}

static void write_embedding(struct buf *out, size_t index, struct openai_vector vector,
                            const struct openai_request *asked)
{
    const bool base64 = asked->base64;
    struct buf bytes;
    buf_init(&bytes, out->max);
    buf_printf(out, "%s{\"object\":\"embedding\",\"index\":%zu,\"embedding\":%s", index > 0 ? "," : "", index,
               base64 ? "\"" : "[");
    openai_write_vector(base64 ? &bytes : out, vector.values, vector.length, asked, base64);
    if (base64)
        crypto_base64(out, buf_bytes(&bytes));
    buf_append_text(out, base64 ? "\"}" : "]}");
    buf_free(&bytes);
}

void openai_write_embeddings(struct buf *out, const struct openai_request *asked, const struct openai_answer *answer,
                             const struct openai_vector *vectors, uint64_t prompt_tokens)
{
    buf_append_text(out, "{\"object\":\"list\",\"data\":[");
    for (size_t i = 0; i < asked->prompts_count; i++) {
        write_embedding(out, i, vectors[i], asked);
    }
    buf_append_text(out, "],\"model\":");
    json_write_string(out, answer->model);
    buf_printf(out, ",\"usage\":{\"prompt_tokens\":%" PRIu64 ",\"total_tokens\":%" PRIu64 "}}", prompt_tokens,
               prompt_tokens);
}
