/* router/batches/batch_input: reads a batch's input file piece by piece, either to check every line or to hand out the lines
 * that have no result yet. Encodings and line ends are those of base/input/records. Pure; one thread at a time. */
#ifndef SHOAL_ROUTER_BATCHES_BATCH_INPUT_H
#define SHOAL_ROUTER_BATCHES_BATCH_INPUT_H

#include "base/input/records.h"
#include "base/list.h"
#include "base/map.h"
#include "router/batches/objects.h"
#include "router/openai/answer/dialect.h"

enum { BATCH_MODEL_BYTES = 97, BATCH_CUSTOM_ID_MAX = 512, BATCH_ERRORS_BYTES_MAX = 512 << 10 };

struct batch_line {
    struct list node;
    uint32_t index;     /* among the file's requests, from 0 */
    bool has_given_way; /* it was interrupted once, for another model */
    char model[BATCH_MODEL_BYTES];
    struct buf custom_id, body; /* JSON */
};

void batch_line_free(struct batch_line *line); /* takes it out of its list */

struct batch_input {
    const struct dialect_endpoint *endpoint;
    struct records records;
    uint64_t offset; /* of the next piece */
    uint32_t count;  /* of requests so far */
    bool is_over;
    /* Reading: */
    uint8_t *done;     /* [BATCH_DONE_BYTES]; NULL: it checks instead */
    struct list lines; /* struct batch_line, for the owner to take */
    /* Checking: */
    struct map custom_ids;
    struct batch_model {
        char name[BATCH_MODEL_BYTES];
        uint64_t line, lines; /* the first that names it, and how many do */
    } models[BATCH_MODELS_MAX];
    size_t models_count;
    /* Either: */
    struct buf errors; /* object_write_error, of the first BATCH_ERRORS_MAX */
    uint64_t errors_count;
};

/* `done`: a bit for each line to pass over, which is copied; NULL: check the file. */
struct batch_input *batch_input_new(const struct dialect_endpoint *endpoint, size_t line_bytes_max,
                                    const uint8_t *done);
void batch_input_free(struct batch_input *input);                     /* NULL: nothing */
void batch_input_take(struct batch_input *input, struct bytes piece); /* from `offset`; empty: the file has ended */
void batch_input_refuse(struct batch_input *input, uint64_t line, const struct openai_error *error);
void batch_input_refuse_model(struct batch_input *input, const struct batch_model *model); /* it is unknown */

#endif
