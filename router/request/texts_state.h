/* router/request/texts_state: a model's tokenizer and chat template, and how far loading them has come (router_tokenizers.h). */
#ifndef SHOAL_ROUTER_REQUEST_TEXTS_STATE_H
#define SHOAL_ROUTER_REQUEST_TEXTS_STATE_H

#include <stdint.h>

#include "proto/files.h"
#include "router/openai/text_model.h"

enum words_state { WORDS_LOADING, WORDS_READY, WORDS_FAILED, WORDS_OF_BASE /* an adapter has none */ };

struct model_texts {
    uint64_t number; /* of the last attempt to load them */
    char *path, *chat_template;
    const char *pass;                 /* passed_setting */
    char files[PROTO_FILES_ID_BYTES]; /* "": nobody has listed them */
    enum words_state state;
    struct text_model *words;
    const struct request_path *request_path; /* READY: which its requests take */
    char *why;                               /* FAILED */
    uint64_t failed_us;                      /* tried again some time later */
    struct text_reuse_stats counted;         /* by the metrics */
};

#endif
