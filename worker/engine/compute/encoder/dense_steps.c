/* dense_steps: see dense_steps.h. */
#include "worker/engine/compute/encoder/dense_steps.h"

#include <math.h>
#include <string.h>

#include "base/mem.h"
#include "model/view.h"

struct dense_step {
    struct sentence_step shape;
    float *weight, *bias, *residual; /* NULL: it has none */
    float *x;                        /* [inputs] */
};

struct dense_steps {
    struct dense_step steps[SENTENCE_STEPS_MAX];
    size_t count;
};

static float *floats_of(const struct model_tensor *tensor)
{
    float *floats = tensor->data != NULL ? mem_new_array(float, tensor->rows * tensor->columns) : NULL;
    for (size_t i = 0; floats != NULL && i < tensor->rows * tensor->columns; i++)
        floats[i] = model_vector_at(tensor, i);
    return floats;
}

struct dense_steps *dense_steps_new(const struct sentence *sentence)
{
    struct dense_steps *dense = sentence->steps_count > 0 ? mem_new(struct dense_steps) : NULL;
    for (; dense != NULL && dense->count < sentence->steps_count; dense->count++) {
        const struct sentence_step *step = &sentence->steps[dense->count];
        dense->steps[dense->count] =
            (struct dense_step){*step, floats_of(&step->weight), floats_of(&step->bias), floats_of(&step->residual),
                                mem_new_array(float, step->inputs)};
    }
    return dense;
}

void dense_steps_free(struct dense_steps *dense)
{
    for (size_t i = 0; dense != NULL && i < dense->count; i++) {
        mem_free(dense->steps[i].weight);
        mem_free(dense->steps[i].bias);
        mem_free(dense->steps[i].residual);
        mem_free(dense->steps[i].x);
    }
    mem_free(dense);
}

static double dot(const float *a, const float *b, size_t count)
{
    double sum = 0;
    for (size_t i = 0; i < count; i++)
        sum += (double)a[i] * (double)b[i];
    return sum;
}

static void normalize(float *x, size_t count)
{
    const double norm = sqrt(dot(x, x, count));
    for (size_t i = 0; i < count && norm > 0; i++)
        x[i] = (float)((double)x[i] / norm);
}

static void run_step(const struct dense_step *step, float *out)
{
    const size_t inputs = step->shape.inputs;
    if (step->shape.normalizes_input)
        normalize(step->x, inputs);
    for (size_t i = 0; i < step->shape.outputs; i++) {
        const double bias = step->bias != NULL ? (double)step->bias[i] : 0;
        double y = sentence_activate(step->shape.activation, dot(step->weight + i * inputs, step->x, inputs) + bias);
        if (step->shape.has_residual)
            y += step->residual != NULL ? dot(step->residual + i * inputs, step->x, inputs) : (double)step->x[i];
        out[i] = (float)y;
    }
}

void dense_steps_run(struct dense_steps *dense, const float *pooled, bool keeps_norm, float *out)
{
    memcpy(dense->steps[0].x, pooled, dense->steps[0].shape.inputs * sizeof *pooled);
    for (size_t i = 0; i < dense->count; i++)
        run_step(&dense->steps[i], i + 1 < dense->count ? dense->steps[i + 1].x : out);
    if (!keeps_norm)
        normalize(out, dense->steps[dense->count - 1].shape.outputs);
}
