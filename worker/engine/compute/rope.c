/* rope: argument reduction by fused multiply-adds (Cody and Waite), then Taylor polynomials: every operation is an IEEE
 * one, so the results are the same on every machine. */
#include "worker/engine/compute/rope.h"

#include <math.h>
#include <string.h>

static const double ROUND = 6755399441055744.0; /* 1.5 · 2^52 */
static const double TWO_PI = 0x1.921fb54442d18p+2;

double rope_exp(double x)
{
    const double n = fma(x, 0x1.71547652b82fep+0, ROUND) - ROUND;
    double r = fma(n, -0x1.62e42fefa39efp-1, x);
    r = fma(n, -0x1.abc9e3b39803fp-56, r);
    double p = 1.0;
    for (int i = 14; i > 0; i--)
        p = fma(p, r / i, 1.0);
    return ldexp(p, (int)n);
}

double rope_log(double x)
{
    int exponent;
    double m = frexp(x, &exponent); /* [0.5, 1) */
    if (m < 0.70710678118654752) {
        m *= 2.0;
        exponent--;
    }
    const double s = (m - 1.0) / (m + 1.0), z = s * s; /* log m = 2 artanh s, |s| < 0.172 */
    double p = 0.0;
    for (int i = 25; i > 0; i -= 2)
        p = fma(p, z, 1.0 / i);
    return fma(exponent, 0x1.62e42fefa39efp-1, 2.0 * s * p);
}

void rope_sincos(double x, double *sine, double *cosine)
{
    const double n = fma(x, 0x1.45f306dc9c883p-1, ROUND) - ROUND; /* quarter turns */
    double r = fma(n, -0x1.921fb54442d18p+0, x);
    r = fma(n, -0x1.1a62633145c07p-54, r);
    const double z = -r * r;
    double s = 1.0, c = 1.0; /* sin r = r (1 − r²/2·3 (1 − r²/4·5 (…))), cos r alike */
    for (int i = 18; i > 1; i -= 2) {
        s = fma(s, z / (i * (i + 1)), 1.0);
        c = fma(c, z / (i * (i - 1)), 1.0);
    }
    s *= r;
    const int quarter = (int)((long long)n & 3);
    const double sines[] = {s, c, -s, -c};
    *sine = sines[quarter];
    *cosine = sines[(quarter + 1) & 3];
}

/* Llama 3.1: long wavelengths are divided by the factor, short ones kept, those between blended. */
static double llama3_scaled(const struct model_rope *rope, double frequency)
{
    const double turns = (double)rope->original_context * frequency / TWO_PI;
    if (turns > rope->high_freq_factor)
        return frequency;
    if (turns < rope->low_freq_factor)
        return frequency / rope->factor;
    const double smooth = (turns - rope->low_freq_factor) / (rope->high_freq_factor - rope->low_freq_factor);
    return (1.0 - smooth) * frequency / rope->factor + smooth * frequency;
}

/* The dimension (of `dims`) that turns so often in the original context. */
static double yarn_dimension(const struct model_rope *rope, double turns, double dims)
{
    return dims * rope_log((double)rope->original_context / (turns * TWO_PI)) / (2.0 * rope_log(rope->base));
}

/* YaRN (Peng et al., 2023): fast dimensions keep their frequency, slow ones are divided by the factor, with a ramp
 * between. */
static double yarn_scaled(const struct model_rope *rope, double frequency, size_t i, size_t dims)
{
    double low = yarn_dimension(rope, rope->beta_fast, (double)dims);
    double high = yarn_dimension(rope, rope->beta_slow, (double)dims);
    if (!rope->unrounded) {
        low = floor(low);
        high = ceil(high);
    }
    low = fmax(low, 0.0);
    high = fmin(high, (double)dims - 1.0);
    const double ramp = fmin(fmax(((double)i - low) / (high == low ? 0.001 : high - low), 0.0), 1.0);
    return frequency / rope->factor * ramp + frequency * (1.0 - ramp);
}

double rope_magnitude(const struct model_rope *rope)
{
    if (rope->scaling == MODEL_ROPE_LONG && rope->attention_factor != 0)
        return rope->attention_factor;
    if (rope->scaling != MODEL_ROPE_YARN)
        return 1.0;
    if (rope->attention_factor != 0)
        return rope->attention_factor;
    const double tenth = 0.1 * rope_log(rope->factor);
    if (rope->magnitude_scale == 0 || rope->magnitude_scale_all == 0)
        return tenth + 1.0;
    return (tenth * rope->magnitude_scale + 1.0) / (tenth * rope->magnitude_scale_all + 1.0);
}

void rope_frequencies(const struct model_desc *desc, unsigned which, double *frequencies)
{
    const struct model_rope *rope = &desc->rope[which];
    const double log_base = rope_log(rope->base);
    const size_t dims = model_rope_dim(desc, which);
    for (size_t i = 0; i < dims / 2; i++) {
        double frequency = rope_exp(-2.0 * (double)i / (double)dims * log_base);
        if (rope->scaling == MODEL_ROPE_LINEAR)
            frequency /= rope->factor;
        else if (rope->scaling == MODEL_ROPE_LLAMA3)
            frequency = llama3_scaled(rope, frequency);
        else if (rope->scaling == MODEL_ROPE_YARN)
            frequency = yarn_scaled(rope, frequency, i, dims);
        else if (rope->scaling == MODEL_ROPE_STILL)
            frequency = 0;
        if (desc->rope_freq_factors != NULL && which == MODEL_ROPE_GLOBAL)
            frequency /= (double)desc->rope_freq_factors[i];
        frequencies[i] = frequency;
    }
}

float rope_query_growth(const struct model_desc *desc, uint32_t position)
{
    if (desc->query_growth == 0)
        return 1.0f;
    const size_t contexts = position / desc->query_growth_tokens;
    return (float)(1.0 + (double)desc->query_growth * rope_log(1.0 + (double)contexts));
}

void rope_angles(const double *frequencies, size_t count, double magnitude, uint32_t position, float *cosines,
                 float *sines)
{
    for (size_t i = 0; i < count; i++) {
        double sine, cosine;
        rope_sincos((double)position * frequencies[i], &sine, &cosine);
        sines[i] = (float)(sine * magnitude);
        cosines[i] = (float)(cosine * magnitude);
    }
}
