/* families: the tiny models of tests/support/families.py, for tests that hold for every family. $SHOAL_FAMILY runs
 * only the one of that name. */
#ifndef SHOAL_TESTS_UNIT_WORKER_FAMILIES_H
#define SHOAL_TESTS_UNIT_WORKER_FAMILIES_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tests/unit/worker/golden.h"

enum { FAMILY_VOCAB = 47 };

/* What a family's GGUF says of the folder. */
enum family_gguf {
    FAMILY_SAME_BITS,
    FAMILY_ROUNDED,    /* the converter computes some of its numbers */
    FAMILY_NO_WINDOWS, /* it has a window's size, but not which layers use it; of those published, none */
    FAMILY_NO_GGUF,    /* it can't say all */
};

struct family {
    const char *name;
    enum family_gguf gguf;
    bool is_plain;   /* families.py's PLAIN */
    float tolerance; /* of the largest logit, where the usual 0.002 is too little */
};

static struct family FAMILIES[] = {
    {.name = "mistral", .is_plain = true},
    {.name = "qwen2", .gguf = FAMILY_NO_WINDOWS, .is_plain = true},
    {.name = "qwen3", .gguf = FAMILY_NO_WINDOWS, .is_plain = true},
    {.name = "gemma3", .is_plain = true},
    {.name = "smollm3", .is_plain = true},
    {.name = "llama-linear", .is_plain = true},
    {.name = "llama-yarn", .is_plain = true},
    {.name = "llama-dynamic", .is_plain = true},
    {.name = "llama-llama3", .gguf = FAMILY_NO_GGUF, .is_plain = true},      /* rounded divisors of the frequencies */
    {.name = "llama-yarn-scaled", .gguf = FAMILY_NO_GGUF, .is_plain = true}, /* no keys for mscale */
    {.name = "qwen3-vl"},
    {.name = "ministral3"},
    {.name = "granite"},
    {.name = "phi3", .gguf = FAMILY_ROUNDED},
    {.name = "phi3-long", .gguf = FAMILY_ROUNDED},
    {.name = "mixtral"},
    {.name = "qwen3-moe"},
    {.name = "qwen3-moe-mixed", .gguf = FAMILY_NO_GGUF},
    {.name = "granite-moe"},
    {.name = "qwen35", .gguf = FAMILY_ROUNDED},
    {.name = "qwen35-moe", .gguf = FAMILY_ROUNDED},
    {.name = "gemma4"},
    {.name = "gemma4-moe"},
    {.name = "gpt-oss"},
    {.name = "gpt-oss-mxfp4", .tolerance = 5e-2F}, /* its experts' inputs have 8 bits */
    {.name = "deepseek3", .gguf = FAMILY_ROUNDED},
    {.name = "kimi-k2", .gguf = FAMILY_ROUNDED},
    {.name = "glm4-flash"},
};

static inline struct model_desc *family_open(const struct family *family)
{
    char path[128];
    struct model_desc *desc = NULL;
    struct error error = {0};
    snprintf(path, sizeof path, "tests/unit/worker/families/%s", family->name);
    if (model_open(path, NULL, &desc, &error) != STATUS_OK)
        fail_msg("%s", error.text);
    return desc;
}

/* A test for each family, which it gets as its state. Returns how many. */
static inline size_t family_tests(CMUnitTestFunction test, struct CMUnitTest out[COUNT_OF(FAMILIES)])
{
    const char *only = getenv("SHOAL_FAMILY");
    size_t count = 0;
    for (size_t f = 0; f < COUNT_OF(FAMILIES); f++) {
        if (only == NULL || strcmp(only, FAMILIES[f].name) == 0)
            out[count++] =
                (struct CMUnitTest){.name = FAMILIES[f].name, .test_func = test, .initial_state = &FAMILIES[f]};
    }
    return count;
}

#endif
