/* openai_ranking: scores the documents, sorts them and writes the best. */
#include "router/openai/answer/openai_ranking.h"

#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/json/json.h"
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

/* Embeddings have unit length. */
static double cosine(struct openai_vector a, struct openai_vector b)
{
    double sum = 0;
    for (size_t i = 0; i < MIN_OF(a.length, b.length); i++) {
        sum += (double)a.values[i] * (double)b.values[i];
    }
    return fmax(-1, fmin(1, sum));
}

void openai_rerank_write(struct buf *out, const struct openai_request *request, const struct openai_answer *answer,
                         const struct openai_vector *vectors, uint64_t prompt_tokens)
{
    const struct openai_rerank *rerank = &request->rerank;
    const size_t count = rerank->documents_count;
    struct result *results = mem_new_array(struct result, count);
    for (size_t i = 0; i < count; i++) {
        results[i] =
            (struct result){i, rerank->is_paired ? (double)vectors[i].values[0] : cosine(vectors[i], vectors[count])};
    }
    qsort(results, count, sizeof(*results), by_score);
    buf_printf(out, "{\"id\":\"%s\",\"model\":", answer->id);
    json_write_string(out, answer->model);
    buf_append_text(out, ",\"results\":[");
    for (size_t i = 0; i < count && (i < rerank->top_n || rerank->top_n == 0); i++) {
        const double score =
            rerank->is_paired && rerank->activates ? 1 / (1 + exp(-results[i].score)) : results[i].score;
        buf_printf(out, "%s{\"index\":%zu,\"relevance_score\":%.9g", i > 0 ? "," : "", results[i].index, score);
        if (rerank->returns_documents) {
            buf_append_text(out, ",\"document\":{\"text\":");
            json_write_string(out, request->prompts[results[i].index].text);
            buf_append_u8(out, '}');
        }
        buf_append_u8(out, '}');
    }
    buf_printf(out,
               "],\"usage\":{\"prompt_tokens\":%" PRIu64 ",\"total_tokens\":%" PRIu64 "},\"meta\":{\"tokens\":{"
               "\"input_tokens\":%" PRIu64 "},\"billed_units\":{\"input_tokens\":%" PRIu64 "}}}",
               prompt_tokens, prompt_tokens, prompt_tokens, prompt_tokens);
    mem_free(results);
}
