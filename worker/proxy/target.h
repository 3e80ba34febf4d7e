/* worker/proxy/target: the server behind the proxy: its kind, its model, and what it says about itself.
 *
 * Up to three questions are asked in order at the start. The last one is repeated to see whether the server computes.
 * Pure. */
#ifndef SHOAL_WORKER_PROXY_TARGET_H
#define SHOAL_WORKER_PROXY_TARGET_H

#include "model/desc.h"
#include "proto/passed.h"
#include "text/tokenizer/tokenizer.h"
#include "worker/kinds/kind.h"
#include "worker/proxy/chat_probes.h"
#include "worker/proxy/pieces.h"

#define TARGET_PROBE_TEXT "Each replica reads 1234 words at a na\xc3\xafve caf\xc3\xa9."

enum target_question {
    TARGET_ABOUT,    /* has it loaded the model, and is its version one that works? */
    TARGET_TOKENIZE, /* do ids mean the same to it as to routers? */
    TARGET_LOAD
};

struct target {
    const struct kind *kind; /* the row in use: the one that was asked for, or a fallback of it */
    const struct model_desc *desc;
    enum passed_task task; /* with one, `desc` may be blank */
    bool embeds;           /* or otherwise answers in one piece */
    bool shares_cache;     /* tenants may share a cache that has no salt */
    bool caches;           /* it may reuse prefixes */
    bool has_vision;       /* by the model's files and the operator's arguments */
    bool lacks_load;       /* an attached server that has its metrics turned off */
    uint32_t ids_end;      /* no id is as large */
    struct ids probe;      /* of a fixed text, by our tokenizer */
    struct pieces pieces;
    struct kind_facts facts;
    struct chat_probes probes; /* of a server to which chats are passed */
    uint32_t vector_length;    /* of its first embedding; 0: there was none */
    const char *advice;        /* what an attached server lacks, and how to start it instead; NULL: nothing */
    const char *key;           /* of its API, which no error may quote; NULL or "": none */
    unsigned refused_members;  /* of a hosted server: a bit for each that it does not know (hosted.c) */
    char served_name[256];     /* of the model, at an attached server; "": the first that it lists */
    char listed_name[256]; /* under which that server has listed the model, also to earlier engines; "": not known */
    bool has_fallen_back;  /* to another kind, */
    bool could_pass_chats; /* and with --pass chat it would not have */
    char advice_text[ERROR_TEXT_MAX];
};

/* Builds the model's tokenizer, which takes up to a second. `desc` must outlive the target. shares_cache: tenants may
 * share a cache that has no salt. Close it after a failure, too. */
MUST_CHECK enum status target_open(struct target *target, const struct kind *kind, const struct model_desc *desc,
                                   bool shares_cache, struct error *error);
void target_open_passed(struct target *target, const struct kind *kind, const struct model_desc *desc,
                        bool shares_cache, enum passed_task task);
void target_close(struct target *target);
static inline bool target_is_hosted(const struct target *target)
{
    return (target->kind->features & KIND_HOSTED) != 0;
}
bool target_sees(const struct target *target); /* whether it takes images */
/* Bits of enum proto_feature: fields that it would drop, and that routers therefore refuse. */
uint64_t target_lacks(const struct target *target);
/* Goes on with the kind's fallback, and forgets the answers. False: there is none for this model. */
bool target_fall_back(struct target *target);

const char *target_path(const struct target *target, enum target_question question); /* NULL: it isn't asked */
/* Takes the body of an answer with status 200. The error says why the server can't be used. */
MUST_CHECK enum status target_hear(struct target *target, enum target_question question, struct bytes body,
                                   struct error *error);
/* Takes an attached server's answer to /v1/models, and learns listed_name. CONFLICT: it has another model now. CORRUPT: it lists
 * none, although it once did. */
MUST_CHECK enum status target_hear_models(struct target *target, struct bytes body, struct error *error);

#endif
