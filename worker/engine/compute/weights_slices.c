/* weights_slices: what a member of a group holds of a model: its stage's layers, and its rank's part of each tensor. */
#include "worker/engine/compute/weights.h"

#include "base/check.h"
#include "model/roles.h"
#include "model/view.h"

/* ── ranks ───────────────────────────────────────────────────────────────────────────────────────────────────── */

enum dealing {
    DEAL_PLAIN, /* a matrix by packs of rows; a vector is whole */
    DEAL_WHOLE,
    DEAL_Q_HEADS, /* rows, or a vector's elements, or the tensors of a stack */
    DEAL_KV_HEADS,
    DEAL_FIRST_RANK
};

static const enum dealing dealings[ROLE_COUNT] = {
    [ROLE_Q] = DEAL_Q_HEADS,           [ROLE_Q_BIAS] = DEAL_Q_HEADS,      [ROLE_ATTN_GATE] = DEAL_Q_HEADS,
    [ROLE_SINKS] = DEAL_Q_HEADS,       [ROLE_K] = DEAL_KV_HEADS,          [ROLE_K_BIAS] = DEAL_KV_HEADS,
    [ROLE_V] = DEAL_KV_HEADS,          [ROLE_V_BIAS] = DEAL_KV_HEADS,     [ROLE_ROUTER] = DEAL_WHOLE,
    [ROLE_DENSE_WEIGHT] = DEAL_WHOLE,  [ROLE_LATENT_Q] = DEAL_Q_HEADS,    [ROLE_LATENT_Q_ROT] = DEAL_Q_HEADS,
    [ROLE_LATENT_K_UP] = DEAL_Q_HEADS, [ROLE_LATENT_V_UP] = DEAL_Q_HEADS, [ROLE_PLE_TABLE] = DEAL_FIRST_RANK,
};

bool weights_is_matrix(enum model_role role)
{
    return model_role(role)->rows != DIM_ONE || role == ROLE_DENSE_WEIGHT;
}

static struct group_slice deal_packs(size_t rows, const struct weights_slices *slices)
{
    const struct group_slice packs = group_deal(backend_packs(rows), slices->ranks, slices->rank);
    const size_t first = MIN_OF(packs.first * BACKEND_PACK, rows);
    return (struct group_slice){first, MIN_OF((packs.first + packs.count) * BACKEND_PACK, rows) - first};
}

/* `count` things belong to `heads` heads, as many to each. */
static struct group_slice deal_heads(size_t count, size_t heads, struct group_slice own)
{
    return (struct group_slice){count / heads * own.first, count / heads * own.count};
}

static struct group_slice kv_heads_of(struct group_slice q_heads, size_t per_kv)
{
    const size_t first = q_heads.first / per_kv;
    return (struct group_slice){first, (q_heads.first + q_heads.count - 1) / per_kv + 1 - first};
}

struct group_slice weights_kv_heads(const struct model_desc *desc, const struct weights_slices *slices,
                                    const struct model_layer *layer)
{
    return kv_heads_of(slices->q_heads, desc->q_heads / model_layer_sizes(desc, layer).kv_heads);
}

struct weights_part weights_part(const struct model_desc *desc, const struct weights_slices *slices,
                                 const struct model_layer *layer, enum model_role role)
{
    const struct model_role_row *row = model_role(role);
    const size_t rows = model_layer_dim(desc, layer, weights_is_matrix(role) ? row->rows : row->columns);
    struct weights_part part = {.stack = {0, model_layer_dim(desc, layer, row->stack)}, .rows = {0, rows}};
    switch (dealings[role]) {
    case DEAL_PLAIN:
        if (weights_is_matrix(role))
            part.rows = deal_packs(rows, slices);
        break;
    case DEAL_WHOLE:
        break;
    case DEAL_Q_HEADS:
        if (row->stack != DIM_ONE)
            part.stack = slices->q_heads;
        else
            part.rows = deal_heads(rows, desc->q_heads, slices->q_heads);
        break;
    case DEAL_KV_HEADS:
        part.rows = deal_heads(rows, model_layer_sizes(desc, layer).kv_heads, weights_kv_heads(desc, slices, layer));
        break;
    case DEAL_FIRST_RANK:
        part.rows.count = slices->rank == 0 ? rows : 0;
        break;
    }
    return part;
}

/* ── stages ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* How many layers the output matrix is. One stream takes the time that a step's bytes take to read, many take that of
 * its products; where the output's type is a finer one than the layers', it has more of the bytes than of the products.
 * What was measured is between the two, nearer to the bytes: behind layers in Q4_1, a matrix in Q8_0 with 13.6 times a
 * layer's bytes and 8 times its products took as long as 11.9 layers with 4 streams, and 11.6 with 16. */
static double output_as_layers(const struct model_desc *desc)
{
    double bytes = 0, products = 0;
    for (enum model_role role = 0; role < ROLE_COUNT; role++) {
        const struct model_tensor *tensor = &desc->layer[0].tensor[role];
        const size_t read = model_role(role)->stack == DIM_EXPERTS ? desc->experts.used : model_stack_count(tensor);
        if (!weights_is_matrix(role) || role == ROLE_PLE_TABLE)
            continue;
        bytes += (double)(read * tensor->rows * model_row_bytes(tensor));
        products += (double)(read * tensor->rows * tensor->columns);
    }
    const double output_bytes = (double)(desc->output.rows * model_row_bytes(&desc->output));
    const double output_products = (double)desc->output.rows * (double)desc->output.columns;
    return (2 * output_bytes / bytes + output_products / products) / 3;
}

/* The last stage begins here at the latest: no stage ends between a layer and those that read its keys and values. */
static size_t last_border(const struct model_desc *desc)
{
    size_t border = desc->layers - 1;
    for (size_t i = 0; i < desc->layers; i++)
        border = desc->layer[i].kv_back > 0 ? MIN_OF(border, i - desc->layer[i].kv_back) : border;
    return border;
}

/* A stage's layers, so that a decode step takes about as long on all stages. Of a prompt only the last token needs the
 * output matrix: its prefill is uneven. */
struct group_slice weights_layers(const struct model_desc *desc, unsigned stages, unsigned stage)
{
    if (stages == 1)
        return (struct group_slice){0, desc->layers};
    const double output_layers = output_as_layers(desc);
    const double share = ((double)desc->layers + output_layers) / stages - output_layers;
    const size_t even = share > 1 ? (size_t)(share + 0.5) : 1;
    const size_t last = MIN_OF(MAX_OF(even, desc->layers - last_border(desc)), desc->layers - (stages - 1));
    if (stage + 1 == stages)
        return (struct group_slice){desc->layers - last, last};
    return group_deal(desc->layers - last, stages - 1, stage);
}

/* ── what the kernels can do ─────────────────────────────────────────────────────────────────────────────────── */

static enum status check_tensor(const struct model_tensor *tensor, const char *name, struct error *error)
{
    if (tensor->columns % model_type_block(tensor->type) != 0)
        return error_set(error, STATUS_UNSUPPORTED, "%s is %s with %zu columns, which is not a multiple of %zu.", name,
                         model_type_name(tensor->type), tensor->columns, model_type_block(tensor->type));
    return STATUS_OK;
}

static enum status check_layer(const struct model_desc *desc, const struct model_layer *layer, struct error *error)
{
    const struct model_sizes sizes = model_layer_sizes(desc, layer);
    const size_t rope_dim = model_rope_dim(desc, layer->rope);
    if (sizes.head_dim > BACKEND_HEAD_DIM_MAX || sizes.head_dim % 2 != 0 || rope_dim > sizes.head_dim ||
        rope_dim % 2 != 0)
        return error_set(error, STATUS_UNSUPPORTED, "Heads of %zu with %zu rotated are not supported (even, up to %d).",
                         sizes.head_dim, rope_dim, BACKEND_HEAD_DIM_MAX);
    if (sizes.kv_heads == 0 || desc->q_heads % sizes.kv_heads != 0)
        return error_set(error, STATUS_UNSUPPORTED, "%zu query heads on %zu key heads are not supported.",
                         desc->q_heads, sizes.kv_heads);
    enum status status = STATUS_OK;
    for (enum model_role role = 0; role < ROLE_COUNT && status == STATUS_OK; role++) {
        if (weights_is_matrix(role))
            status = check_tensor(&layer->tensor[role], "A layer's matrix", error);
    }
    return status;
}

static bool is_in_packs(size_t size, size_t most)
{
    return size % BACKEND_PACK == 0 && size <= most;
}

static enum status check_mixers(const struct model_desc *desc, struct error *error)
{
    const struct model_recurrent *delta = &desc->recurrent;
    const struct model_latent *latent = &desc->latent;
    if (!is_in_packs(delta->key_dim, BACKEND_RECURRENT_DIM_MAX) ||
        !is_in_packs(delta->value_dim, BACKEND_RECURRENT_DIM_MAX) || delta->taps > BACKEND_TAPS_MAX)
        return error_set(error, STATUS_UNSUPPORTED,
                         "Recurrent heads of %zu × %zu with a convolution over %zu tokens are not supported "
                         "(multiples of 16 up to %d, and up to %d tokens).",
                         delta->key_dim, delta->value_dim, delta->taps, BACKEND_RECURRENT_DIM_MAX, BACKEND_TAPS_MAX);
    if (!is_in_packs(latent->rank, BACKEND_HEAD_DIM_MAX))
        return error_set(error, STATUS_UNSUPPORTED, "Latents of %zu are not supported (multiples of 16 up to %d).",
                         latent->rank, BACKEND_HEAD_DIM_MAX);
    return STATUS_OK;
}

static enum status check_model(const struct model_desc *desc, struct error *error)
{
    enum status status = check_mixers(desc, error);
    if (status == STATUS_OK)
        status = check_tensor(&desc->embedding, "The embedding", error);
    if (status == STATUS_OK)
        status = check_tensor(&desc->output, "The output matrix", error);
    for (size_t i = 0; i < desc->layers && status == STATUS_OK; i++)
        status = check_layer(desc, &desc->layer[i], error);
    return status;
}

enum status weights_slices(const struct model_desc *desc, const struct group *group, struct weights_slices *out,
                           struct error *error)
{
    enum status status = check_model(desc, error);
    if (status != STATUS_OK)
        return status;
    if (group->stages > desc->layers)
        return error_set(error, STATUS_UNSUPPORTED, "%u stages exceed the model's %zu layers.", group->stages,
                         desc->layers);
    if (group->stages > last_border(desc) + 1)
        return error_set(error, STATUS_UNSUPPORTED,
                         "The model's last %zu layers share keys and values, so they need one stage; use at most %zu "
                         "stages, not %u.",
                         desc->layers - last_border(desc), last_border(desc) + 1, group->stages);
    if (group->ranks > desc->q_heads)
        return error_set(error, STATUS_UNSUPPORTED, "%u ranks exceed the model's %zu query heads.", group->ranks,
                         desc->q_heads);
    struct weights_slices slices = {.rank = group->rank,
                                    .ranks = group->ranks,
                                    .layers = weights_layers(desc, group->stages, group->stage),
                                    .q_heads = group_deal(desc->q_heads, group->ranks, group->rank),
                                    .embedding = group->rank == 0 && (group->stage == 0 || desc->ple_dim > 0)};
    slices.kv_heads = kv_heads_of(slices.q_heads, desc->q_heads / desc->kv_heads);
    slices.hidden = deal_packs(desc->hidden, &slices);
    slices.ffn = deal_packs(desc->ffn, &slices);
    if (group_is_last_stage(group))
        slices.vocab = deal_packs(desc->vocab_size, &slices);
    *out = slices;
    return STATUS_OK;
}
