/* draw: see draw.h. */
#include "sim/draw.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "sim/trace.h"

double draw_exponential(struct rng *rng)
{
    return -log1p(-rng_unit(rng));
}

static double draw_normal(struct rng *rng)
{
    const double radius = sqrt(2 * draw_exponential(rng));
    return radius * cos(2 * M_PI * rng_unit(rng));
}

/* Marsaglia and Tsang, "A simple method for generating gamma variables", 2000. */
double draw_gamma(struct rng *rng, double cv)
{
    if (cv < 1e-3)
        return 1;
    const double shape = 1 / (cv * cv), d = shape + (shape < 1) - 1.0 / 3;
    const double boost = shape < 1 ? exp(-draw_exponential(rng) / shape) : 1;
    for (;;) {
        const double x = draw_normal(rng), root = 1 + x / sqrt(9 * d), v = root * root * root;
        if (v > 0 && -draw_exponential(rng) < x * x / 2 + d - d * v + d * log(v))
            return boost * d * v / shape;
    }
}

double draw_real(struct rng *rng, const struct draw_length *length)
{
    switch (length->kind) {
    case DRAW_UNIFORM:
        return length->a + floor(rng_unit(rng) * (length->b - length->a + 1));
    case DRAW_NORMAL:
        return length->a + length->b * draw_normal(rng);
    case DRAW_LOGNORMAL: {
        const double variance = log1p(length->b * length->b / (length->a * length->a));
        return length->a * exp(sqrt(variance) * draw_normal(rng) - variance / 2);
    }
    case DRAW_EXPONENTIAL:
        return length->a * draw_exponential(rng);
    }
    UNREACHABLE();
}

/* Goes past a number of tokens and what must follow it. */
static bool take_tokens(const char **at, const char *then, double *out)
{
    const size_t digits = strspn(*at, "0123456789");
    const char *end = *at + digits + ((*at)[digits] == 'k');
    *out = 0;
    for (size_t i = 0; i < digits; i++)
        *out = 10 * *out + ((*at)[i] - '0');
    *out *= (*at)[digits] == 'k' ? 1000 : 1;
    if (digits == 0 || *out > TRACE_TOKENS_MAX || strncmp(end, then, MAX_OF(strlen(then), (size_t)1)) != 0)
        return false;
    *at = end + strlen(then);
    return true;
}

enum status draw_length_parse(const char *text, struct draw_length *out, struct error *error)
{
    static const struct {
        const char *name, *between; /* NULL: it has one number */
        struct draw_length length;
    } forms[] = {{"", NULL, {.kind = DRAW_UNIFORM}},
                 {"", "..", {.kind = DRAW_UNIFORM}},
                 {"normal:", ",", {.kind = DRAW_NORMAL}},
                 {"lognormal:", ",", {.kind = DRAW_LOGNORMAL}},
                 {"exponential:", NULL, {.kind = DRAW_EXPONENTIAL}}};
    for (size_t i = 0; i < COUNT_OF(forms); i++) {
        struct draw_length length = forms[i].length;
        if (strncmp(text, forms[i].name, strlen(forms[i].name)) != 0)
            continue;
        const char *at = text + strlen(forms[i].name), *between = forms[i].between;
        if (!take_tokens(&at, between != NULL ? between : "", &length.a))
            continue;
        length.b = length.a;
        if ((between != NULL && !take_tokens(&at, "", &length.b)) || length.a < 1 ||
            (length.kind == DRAW_UNIFORM && length.b < length.a))
            continue;
        *out = length;
        return STATUS_OK;
    }
    return error_set(error, STATUS_INVALID,
                     "\"%.40s\" is not a length of 1 to %d tokens; use 1000, 500..1500, normal:MEAN,SD, "
                     "lognormal:MEAN,SD or exponential:MEAN",
                     text, TRACE_TOKENS_MAX);
}
