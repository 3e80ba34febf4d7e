/* sentence: see sentence.h. */
#include "model/sentence.h"

#include <math.h>

const struct sentence *sentence_of(const struct model_desc *desc)
{
    static const struct sentence none;
    return desc->sentence != NULL ? desc->sentence : &none;
}

const char *sentence_fault(const struct model_desc *desc, bool is_foreign)
{
    const struct sentence *sentence = sentence_of(desc);
    return sentence->fault != NULL || is_foreign ? sentence->fault : sentence->own_fault;
}

const struct sentence_prompt *sentence_find_prompt(const struct sentence *sentence, struct bytes name)
{
    for (size_t i = 0; i < sentence->prompts_count; i++) {
        if (bytes_equal(name, bytes_of_text(sentence->prompts[i].name)))
            return &sentence->prompts[i];
    }
    return NULL;
}

double sentence_activate(enum sentence_activation activation, double x)
{
    switch (activation) {
    case SENTENCE_SIGMOID:
        return 1 / (1 + exp(-x));
    case SENTENCE_TANH:
        return tanh(x);
    case SENTENCE_RELU:
        return fmax(x, 0);
    case SENTENCE_GELU:
        return x * (1 + erf(x / sqrt(2))) / 2;
    case SENTENCE_SILU:
        return x / (1 + exp(-x));
    default:
        return x;
    }
}
