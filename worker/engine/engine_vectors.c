/* engine_vectors: embedding models: a stream is a text, and its one token stands for the vector that comes with it. See
 * engine.h. */
#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/encoder/dense_steps.h"
#include "worker/engine/compute/sampler.h"
#include "worker/engine/engine_state.h"

static const uint64_t NOBODYS = UINT64_MAX; /* where a text's row is not its last */

void engine_vectors_open(struct engine *engine, const struct model_desc *desc, uint32_t slots)
{
    if (desc->pooling == MODEL_POOLING_NONE)
        return;
    engine->info.vector_length = (uint32_t)model_vector_length(desc);
    engine->dense = dense_steps_new(sentence_of(desc));
    engine->pooled_length = engine->dense != NULL ? desc->hidden : engine->info.vector_length;
    if (engine->dense != NULL)
        engine->dense_vectors = mem_new_array(float, (size_t)slots * engine->info.vector_length);
    engine->vectors = mem_new_array(struct engine_vector, slots);
    for (unsigned i = 0; i < engine->flights_max; i++) {
        engine->flights[i].vectors = mem_new_array(float, (size_t)slots * engine->pooled_length);
        engine->flights[i].keeps_norm = mem_new_array(bool, slots);
        engine->flights[i].handles = mem_new_array(uint64_t, slots);
    }
}

void engine_vectors_close(struct engine *engine)
{
    for (unsigned i = 0; i < engine->flights_max; i++) {
        mem_free(engine->flights[i].vectors);
        mem_free(engine->flights[i].handles);
        mem_free(engine->flights[i].keeps_norm);
    }
    mem_free(engine->vectors);
    mem_free(engine->dense_vectors);
    dense_steps_free(engine->dense);
}

enum status engine_vectors_check(const struct engine *engine, const struct engine_request *request, struct error *error)
{
    if (engine->info.vector_length == 0)
        return STATUS_OK;
    if (request->stream.max_tokens != 1 || request->stream.ids_count != request->stream.prompt_tokens ||
        request->scores > 0 || request->binding != NULL)
        return error_set(error, STATUS_INVALID, "the model produces embeddings and does not generate text");
    return STATUS_OK;
}

void engine_vectors_note(const struct engine *engine, const struct batch_plan *plan, struct engine_flight *flight)
{
    for (size_t i = 0; i < plan->rows_count && engine->info.vector_length > 0; i++) {
        flight->handles[i] = plan->rows[i].want_token ? plan->rows[i].handle : NOBODYS;
        flight->keeps_norm[i] = engine->pooling[plan->rows[i].stream].keeps_norm;
    }
}

void engine_vectors_take(struct engine *engine, const struct engine_flight *flight)
{
    for (size_t i = 0; i < flight->rows_count && engine->info.vector_length > 0; i++) {
        if (flight->handles[i] == NOBODYS)
            continue;
        const float *values = flight->vectors + i * engine->pooled_length;
        if (engine->dense != NULL) {
            float *out = engine->dense_vectors + engine->vectors_count * engine->info.vector_length;
            dense_steps_run(engine->dense, values, flight->keeps_norm[i], out);
            values = out;
        }
        if (!sampler_are_finite(values, engine->info.vector_length)) {
            flight->ids[i] = PLAN_NOT_FINITE;
            continue;
        }
        engine->vectors[engine->vectors_count++] =
            (struct engine_vector){.handle = flight->handles[i], .values = values};
    }
}
