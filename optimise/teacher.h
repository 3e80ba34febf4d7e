/* optimise/teacher: a model's answers to prompts, with its predictions, from an engine in this process.
 *
 * The teacher runs once, in large batches. Finished answers go into a store in groups, and a later call reads them from
 * there; the model is not loaded if none is missing. The answers are the same with any threads and after any interruption. */
#ifndef SHOAL_OPTIMISE_TEACHER_H
#define SHOAL_OPTIMISE_TEACHER_H

#include "optimise/corpus.h"
#include "optimise/example.h"
#include "optimise/progress.h"
#include "optimise/store.h"

struct teacher_config {
    const struct model_desc *desc;
    const struct corpus *prompts; /* a chunk for each, shorter than `context` */
    uint32_t max_tokens, context; /* of an answer, and of a prompt with its answer */
    float temperature;
    uint64_t seed;
    const char *device;
    unsigned threads; /* 0: all cores */
};

enum { TEACHER_KEY_BYTES = 32 };

/* For the store: stands for all that the answers depend on. */
void teacher_key(const struct teacher_config *config, uint8_t out[TEACHER_KEY_BYTES]);
/* Fills examples[prompts->count], which are zeroed before. They are to be freed in any case. */
MUST_CHECK enum status teacher_answer(const struct teacher_config *config, const struct store *store,
                                      const struct progress *progress, struct example *examples, struct error *error);
void teacher_free_examples(struct example *examples, size_t count);
bool teacher_is_end(const struct model_desc *desc, uint32_t id);

/* A store's entry: for each example, the length of its answer and then its tokens, and last a checksum. */
void teacher_write_answers(const struct example *examples, size_t count, struct buf *out);
/* Of examples that have their prompts. False: it is damaged or breaks the limits, and the examples are as they were. */
bool teacher_read_answers(const struct teacher_config *config, struct bytes entry, struct example *examples,
                          size_t count);

#endif
