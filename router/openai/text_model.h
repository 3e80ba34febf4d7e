/* router/openai/text_model: a model's words: its tokenizer and chat template, without its weights.
 *
 * Made once per model from the model's files (slow: off the loop), then immutable and shared by threads; counted by its
 * users on the loop's thread. text_model_encode is pure. */
#ifndef SHOAL_ROUTER_OPENAI_TEXT_MODEL_H
#define SHOAL_ROUTER_OPENAI_TEXT_MODEL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"
#include "grammar/maker.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "text/chat/conversation.h"
#include "text/chat/infill.h"
#include "text/chat/marks.h"
#include "text/chat/reasoning.h"
#include "text/chat/reuse.h"
#include "text/chat/toolcall.h"
#include "text/tokenizer/tokenizer.h"

enum {
    TEXT_MODEL_IDS_MAX = 1 << 20,
    TEXT_MODEL_REUSE_BYTES_MAX = 32 << 20,  /* without a pool */
    TEXT_MODEL_FRESH_BYTES_MAX = 256 << 10, /* that are encoded for a request that may come: some 10 ms */
    TEXT_MODEL_GRAMMARS_MAX = 64
};

struct text_pool;

struct text_model {
    struct model_desc *desc;
    enum passed_task task; /* with one it has nothing else, and `desc` is blank */
    struct tokenizer *tokenizer;
    struct pooled_tokenizer *pooled; /* owns the tokenizer; NULL: the model does */
    struct grammar_maker *grammars;  /* for the check of what answers are bound to */
    struct text_reuse *reuse;        /* of chats' earlier turns; shared by threads like the rest */
    struct template *template;       /* NULL: the model has none, or none that shoal reads */
    struct template *tool_template;  /* for chats that bring tools, if the model has one of its own for them */
    char *template_error;            /* why not; NULL when there simply is none */
    char *refusal;                   /* why its folder would be refused if it were added now; NULL: it would not */
    char *bos_token;                 /* texts; NULL: none */
    char *eos_token;
    enum toolcall_format toolcall; /* as the template has them */
    enum reasoning_format reasoning;
    struct conversation_fit fit, tool_fit; /* what the two templates take */
    struct image_form image;
    bool has_vision; /* its config.json has a vision_config */
    struct marks marks;
    struct infill infill;
    uint32_t *prompt_tokens;   /* for each prompt of its pipeline, if pooling leaves them out */
    struct text_model *legacy; /* an embedding or reranking folder as 0.3.0 read it */
    const char *difference;    /* between the two, for operators; NULL: none was found */
    unsigned users;
};

MUST_CHECK enum status text_model_open(const char *path, struct text_model **out, struct error *error);
/* With a model's chat_template setting, and a pool (or NULL) that outlives it. */
MUST_CHECK enum status text_model_open_with(struct text_pool *pool, const char *path, struct bytes chat_template,
                                            struct text_model **out, struct error *error);
/* The one for a model with that embedding pipeline. */
struct text_model *text_model_as(struct text_model *text, bool is_legacy);
struct text_model *text_model_hold(struct text_model *text); /* returns it */
void text_model_drop(struct text_model *text);               /* frees it with its last user; NULL is fine */

/* One of the request's prompts as ids, into the empty `out`: a chat through the template, with control tokens only where the
 * template itself wrote them; a text prompt with those that it spells; ids as they are. client_specials and text_prompts
 * change that. False: *error is the client's answer. */
bool text_model_encode(const struct text_model *text, const struct openai_request *request, size_t prompt,
                       int64_t wall_s, struct ids *out, struct openai_error *error);
/* Likewise. For each of a chat's marks, `marked` gets the number of ids before it, or 0 if the rendering doesn't tell. */
bool text_model_encode_marked(const struct text_model *text, const struct openai_request *request, size_t prompt,
                              int64_t wall_s, struct ids *out, size_t marked[PINS_MARKS_MAX],
                              struct openai_error *error);
/* The ids of a chat up to where `probe` first stands in its rendered text; none if it is not there, or on any failure. */
void text_model_encode_before(const struct text_model *text, const struct openai_request *request, struct bytes probe,
                              int64_t wall_s, struct ids *out);
/* For the request that is to follow this one: `added`, a JSON array of messages, joins the request's, and the ids of
 * all are kept where few of them are new. Changes the request; fails silently, since nobody waits for it. */
void text_model_prepare(const struct text_model *text, struct openai_request *request, struct bytes added,
                        int64_t wall_s);
/* With a `suffix`, the ids that end a middle join the request's stop ids. */
void text_model_add_ends(const struct text_model *text, struct openai_request *request);
/* The ids of the request's `prediction`, as far as they fit a submit; *out is initialised. It is only a hint, so one that can't
 * be read is empty. */
void text_model_predict(const struct text_model *text, const struct openai_request *request, struct ids *out);
/* How the answer's tool calls are written. Calls that a grammar binds have a form in any case. */
enum toolcall_format text_model_calls(const struct text_model *text, const struct openai_request *request);
/* How the answer's thinking is written; only a chat has any. */
enum reasoning_format text_model_reasoning(const struct text_model *text, const struct openai_request *request);
/* Is the id a control token of these formats, or of the model's own? */
bool text_model_is_mark(const struct text_model *text, uint32_t id, enum toolcall_format calls,
                        enum reasoning_format thinking);
/* Do these ids end within a thinking section that the answer goes on with? */
bool text_model_thinks(const struct text_model *text, enum reasoning_format format, const struct ids *prompt);
/* Does this id end a text by itself? */
bool text_model_is_end(const struct text_model *text, uint32_t id);

#endif
