/* router/openai/openai_sampling: how a request wants its tokens drawn: the fields that chats and completions share. Ids are checked
 * against a vocabulary later, by text_model_encode. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_SAMPLING_H
#define SHOAL_ROUTER_OPENAI_OPENAI_SAMPLING_H

#include <stdbool.h>
#include <stdint.h>

#include "base/json/json.h"
#include "model/desc.h"
#include "proto/proto.h"
#include "router/openai/openai_error.h"

enum { OPENAI_STOP_IDS_MAX = 64, OPENAI_BIASES_MAX = 1024 };

enum openai_advised { OPENAI_TEMPERATURE, OPENAI_TOP_P, OPENAI_MIN_P, OPENAI_TOP_K, OPENAI_REPETITION };

struct openai_sampling {
    double temperature; /* 1 by default, as the public API */
    double top_p;       /* (0, 1] */
    double min_p;
    double presence_penalty, frequency_penalty;
    double repetition_penalty; /* 1: none */
    uint32_t min_tokens;
    uint32_t top_k;
    uint64_t seed;
    bool has_seed;
    unsigned given; /* 1 << enum openai_advised: those that the request says */
    bool ignore_eos;
    uint32_t *stop_ids; /* [stop_ids_count] */
    size_t stop_ids_count;
    struct proto_bias *biases; /* [biases_count] */
    size_t biases_count;
};

void openai_sampling_init(struct openai_sampling *sampling);
/* The model's advice where the request said nothing. */
void openai_sampling_settle(struct openai_sampling *sampling, const struct model_sampling *advice);
void openai_sampling_free(struct openai_sampling *sampling);
/* Reads the field of that name, which is one of the struct's. */
bool openai_sampling_read(struct openai_sampling *sampling, const char *name, const struct json *value,
                          struct openai_error *error);

#endif
