/* openai_ranking: scores the documents, sorts them and writes the best. */
#include "router/openai/answer/openai_ranking.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "base/mem.h"

struct result {
    size_t index;
    double score;
};

static int by_score(const void *left, const void *right)
{
    const struct result *a = left, *b = right;
    return a->score > b->score ? -1 : a->score < b->score ? 1 : (a->index > b->index) - (a->index < b->index);
}

/* Embeddings have unit length, until they are cut to fewer dimensions. */
static double cosine(struct openai_vector a, struct openai_vector b, size_t dimensions)
{
    double sum = 0, squares_a = 0, squares_b = 0;
    for (size_t i = 0; i < MIN_OF(a.length, b.length) && (dimensions == 0 || i < dimensions); i++) {
        sum += (double)a.values[i] * (double)b.values[i];
        squares_a += (double)a.values[i] * (double)a.values[i];
        squares_b += (double)b.values[i] * (double)b.values[i];
    }
    sum = dimensions > 0 && sum != 0 ? sum / sqrt(squares_a * squares_b) : sum;
    return fmax(-1, fmin(1, sum));
}

void openai_rerank_write(struct buf *out, const struct openai_request *request, const struct openai_answer *answer,
                         const struct openai_vector *vectors, uint64_t prompt_tokens)
{
    const struct openai_rerank *rerank = &request->rerank;
    const size_t count = rerank->documents_count;
    struct result *results = mem_new_array(struct result, count);
    for (size_t i = 0; i < count; i++) {
        results[i] = (struct result){i, rerank->is_paired ? (double)vectors[i].values[0]
                                                          : cosine(vectors[i], vectors[count], request->dimensions)};
    }
    qsort(results, count, sizeof(*results), by_score);
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", answer->id);
    json_add_bytes(&json, "model", answer->model);
    json_begin_array(&json, "results");
    for (size_t i = 0; i < count && (i < rerank->top_n || rerank->top_n == 0); i++) {
        const double score = rerank->is_paired && rerank->activates
                                 ? sentence_activate(request->pipeline.activation, results[i].score)
                                 : results[i].score;
        json_begin_object(&json, NULL);
        json_add_count(&json, "index", results[i].index);
        json_add_significant(&json, "relevance_score", score, 9);
        if (rerank->returns_documents) {
            json_begin_object(&json, "document");
            json_add_bytes(&json, "text", request->prompts[results[i].index].text);
            json_end(&json);
        }
        json_end(&json);
    }
    json_end(&json);
    buf_printf(json_add_raw(&json, "usage"), "{\"prompt_tokens\":%" PRIu64 ",\"total_tokens\":%" PRIu64 "}",
               prompt_tokens, prompt_tokens);
    buf_printf(json_add_raw(&json, "meta"),
               "{\"tokens\":{\"input_tokens\":%" PRIu64 "},\"billed_units\":{\"input_tokens\":%" PRIu64 "}}",
               prompt_tokens, prompt_tokens);
    json_end(&json);
    mem_free(results);
}
