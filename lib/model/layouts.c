/* layouts: see layouts.h. */
#include "model/layouts.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "model/family.h"
#include "model/owner.h"
#include "model/shape.h"
#include "model/view.h"

enum { PARTS_MAX = LAYOUTS_PARTS_MAX, NAME_BYTES = 160 };

/* How the parts of a tensor lie in it. */
enum order {
    JOINED,      /* one after another */
    BY_HEAD,     /* so, for each query head in turn */
    ALTERNATING, /* row by row */
    FLAT,        /* vectors one after another, in a tensor of any shape */
    EXPANSION    /* by head, and stacks: the first part is stored transposed */
};

struct layout {
    const char *gguf, *hf;            /* as in struct model_role_row */
    enum model_role parts[PARTS_MAX]; /* end with 0, which is never a later part */
    enum order order;
    unsigned trait; /* only in families that have it */
};

#define GATE_UP                                                                                                        \
    {                                                                                                                  \
        ROLE_EXPERT_GATE, ROLE_EXPERT_UP                                                                               \
    }

/* Tried before the roles' own names, in layers that want all of the parts. */
static const struct layout fused[] = {
    {"attn_q.weight", "self_attn.q_proj.weight", .parts = {ROLE_Q, ROLE_ATTN_GATE}, BY_HEAD},
    {"attn_qkv.weight", "self_attn.qkv_proj.weight", .parts = {ROLE_Q, ROLE_K, ROLE_V}},
    {"attn_qkv.bias", NULL, .parts = {ROLE_Q_BIAS, ROLE_K_BIAS, ROLE_V_BIAS}},
    {"ffn_up.weight", "mlp.gate_up_proj.weight", .parts = {ROLE_GATE, ROLE_UP}, JOINED, FAMILY_FUSED_UP},
    {NULL, "mlp.experts.gate_up_proj", .parts = GATE_UP, ALTERNATING, FAMILY_CLAMPED_EXPERTS},
    {NULL, "mlp.experts.gate_up_proj_bias", .parts = {ROLE_EXPERT_GATE_BIAS, ROLE_EXPERT_UP_BIAS}, ALTERNATING},
    {"ffn_gate_up_exps.weight", "mlp.experts.gate_up_proj", .parts = GATE_UP},
    {NULL, "experts.gate_up_proj", .parts = GATE_UP},
    {NULL, "block_sparse_moe.input_linear.weight", .parts = GATE_UP},
    {NULL, "block_sparse_moe.experts.gate_up_proj", .parts = GATE_UP},
    {"attn_qkv.weight", "linear_attn.in_proj_qkv.weight", .parts = {ROLE_DELTA_Q, ROLE_DELTA_K, ROLE_DELTA_V}},
    {"attn_qkv_gate.weight", NULL, .parts = {ROLE_DELTA_Q, ROLE_DELTA_K, ROLE_DELTA_V, ROLE_DELTA_Z}},
    {"ssm_beta_alpha.weight", NULL, .parts = {ROLE_DELTA_BETA, ROLE_DELTA_ALPHA}},
    {"ssm_conv1d.weight", "linear_attn.conv1d.weight",
     .parts = {ROLE_DELTA_Q_CONV, ROLE_DELTA_K_CONV, ROLE_DELTA_V_CONV}, FLAT},
    {"attn_q_b.weight", "self_attn.q_b_proj.weight", .parts = {ROLE_LATENT_Q, ROLE_LATENT_Q_ROT}, BY_HEAD},
    {"attn_q.weight", "self_attn.q_proj.weight", .parts = {ROLE_LATENT_Q, ROLE_LATENT_Q_ROT}, BY_HEAD},
    {"attn_kv_a_mqa.weight", "self_attn.kv_a_proj_with_mqa.weight", .parts = {ROLE_LATENT_KV, ROLE_LATENT_K_ROT}},
    {"attn_kv_b.weight", "self_attn.kv_b_proj.weight", .parts = {ROLE_LATENT_K_UP, ROLE_LATENT_V_UP}, EXPANSION},
};

/* Tried after them. A name that an earlier role has taken counts as absent. */
static const struct layout renamed[] = {
    {"ssm_out.weight", "linear_attn.out_proj.weight", .parts = {ROLE_O}, JOINED, FAMILY_RECURRENT},
    {"post_attention_norm.weight", "pre_feedforward_layernorm.weight", .parts = {ROLE_FFN_NORM}},
    {"ffn_gate_shexp.weight", "mlp.shared_expert.gate_proj.weight", .parts = {ROLE_GATE}},
    {"ffn_up_shexp.weight", "mlp.shared_expert.up_proj.weight", .parts = {ROLE_UP}},
    {"ffn_down_shexp.weight", "mlp.shared_expert.down_proj.weight", .parts = {ROLE_DOWN}},
    {NULL, "mlp.shared_experts.gate_proj.weight", .parts = {ROLE_GATE}},
    {NULL, "mlp.shared_experts.up_proj.weight", .parts = {ROLE_UP}},
    {NULL, "mlp.shared_experts.down_proj.weight", .parts = {ROLE_DOWN}},
    {"ffn_gate_inp_shexp.weight", "mlp.shared_expert_gate.weight", .parts = {ROLE_DENSE_WEIGHT}, FLAT},
    {NULL, "mlp.router.weight", .parts = {ROLE_ROUTER}},
    {NULL, "router.proj.weight", .parts = {ROLE_ROUTER}},
    {NULL, "block_sparse_moe.gate.weight", .parts = {ROLE_ROUTER}},
    {NULL, "block_sparse_moe.router.layer.weight", .parts = {ROLE_ROUTER}},
    {NULL, "block_sparse_moe.router.weight", .parts = {ROLE_ROUTER}},
    {"ffn_gate.#.weight", "block_sparse_moe.experts.#.w1.weight", .parts = {ROLE_EXPERT_GATE}},
    {"ffn_up.#.weight", "block_sparse_moe.experts.#.w3.weight", .parts = {ROLE_EXPERT_UP}},
    {"ffn_down.#.weight", "block_sparse_moe.experts.#.w2.weight", .parts = {ROLE_EXPERT_DOWN}},
    {NULL, "mlp.experts.down_proj", .parts = {ROLE_EXPERT_DOWN}},
    {NULL, "experts.down_proj", .parts = {ROLE_EXPERT_DOWN}},
    {NULL, "block_sparse_moe.output_linear.weight", .parts = {ROLE_EXPERT_DOWN}},
    {NULL, "block_sparse_moe.experts.down_proj", .parts = {ROLE_EXPERT_DOWN}},
};

/* Of the whole model. */
static const struct model_role_row embedding_row = {"token_embd.weight", "model.embed_tokens.weight", .rows = DIM_VOCAB,
                                                    .columns = DIM_HIDDEN};
static const struct model_role_row norm_row = {"output_norm.weight", "model.norm.weight", .rows = DIM_ONE,
                                               .columns = DIM_HIDDEN};
static const struct model_role_row output_row = {"output.weight", "lm_head.weight", .rows = DIM_VOCAB,
                                                 .columns = DIM_HIDDEN};

struct binder {
    struct tensors *tensors;
    struct model_desc *desc;
    bool is_folder;
    struct error *error;
    const char *names[ROLE_COUNT]; /* under which earlier layers had each role: for a message */
    /* The layer at hand. */
    size_t number;
    struct model_layer *layer;
    bool wanted[ROLE_COUNT]; /* it may have the role, and hasn't yet */
};

/* ---- names ---- */

static const char *in_dialect(const struct binder *binder, const char *gguf, const char *hf)
{
    return binder->is_folder ? hf : gguf;
}

/* A folder has its prediction head below mtp: what joins it to the model there, the rest in a layer of its own. */
static const char *full_name(const struct binder *binder, enum model_role role, const char *name, size_t expert,
                             char out[NAME_BYTES])
{
    const int stem = (int)strcspn(name, "#");
    size_t at;
    if (!binder->is_folder || binder->number < binder->desc->layers)
        at = (size_t)snprintf(out, NAME_BYTES, "%s.%zu.", in_dialect(binder, "blk", "model.layers"), binder->number);
    else
        at = (size_t)snprintf(out, NAME_BYTES, "mtp.%s", model_role(role)->part == PART_PREDICTOR ? "" : "layers.0.");
    if (name[stem] == '\0')
        snprintf(out + at, NAME_BYTES - at, "%s", name);
    else
        snprintf(out + at, NAME_BYTES - at, "%.*s%zu%s", stem, name, expert, name + stem + 1);
    return out;
}

/* NULL: there is no such name, or no such tensor. */
static struct tensors_entry *find(const struct binder *binder, enum model_role role, const char *name)
{
    char full[NAME_BYTES];
    return name == NULL ? NULL : tensors_find(binder->tensors, full_name(binder, role, name, 0, full));
}

static struct layout own_layout(enum model_role role)
{
    return (struct layout){model_role(role)->gguf, model_role(role)->hf, .parts = {role}};
}

static const char *name_of(const struct binder *binder, const struct layout *layout)
{
    return family_has(binder->desc->family, layout->trait) ? in_dialect(binder, layout->gguf, layout->hf) : NULL;
}

static size_t parts_count(const struct layout *layout)
{
    size_t count = 1;
    while (count < PARTS_MAX && layout->parts[count] != 0)
        count++;
    return count;
}

/* Whether the layer has a tensor of that role alone. */
static bool has_role(const struct binder *binder, enum model_role role)
{
    const struct layout own = own_layout(role);
    bool has = find(binder, role, name_of(binder, &own)) != NULL;
    for (size_t i = 0; i < COUNT_OF(renamed); i++)
        has |= renamed[i].parts[0] == role && find(binder, role, name_of(binder, &renamed[i])) != NULL;
    return has;
}

/* The first name of a layout with that role which is not in the file; NULL: there is none. */
static const char *absent_name(const struct binder *binder, enum model_role role, const struct layout *layouts,
                               size_t count)
{
    for (const struct layout *layout = layouts; layout < layouts + count; layout++) {
        const char *name = name_of(binder, layout);
        for (size_t i = 0; name != NULL && i < parts_count(layout); i++) {
            if (layout->parts[i] == role && find(binder, role, name) == NULL)
                return name;
        }
    }
    return NULL;
}

static enum status refuse_missing(const struct binder *binder, enum model_role role)
{
    const struct layout own = own_layout(role);
    const char *const names[] = {binder->names[role], absent_name(binder, role, &own, 1),
                                 absent_name(binder, role, renamed, COUNT_OF(renamed)),
                                 absent_name(binder, role, fused, COUNT_OF(fused))};
    const char *name = "weight";
    char full[NAME_BYTES];
    for (size_t i = COUNT_OF(names); i-- > 0;)
        name = names[i] != NULL ? names[i] : name;
    return tensors_missing(full_name(binder, role, name, 0, full), binder->error);
}

/* ---- cutting a tensor into its parts ---- */

/* What the hyper-parameters say of a layout's tensor. A slice is what it holds of one expert or head, or else all. */
struct shape {
    size_t parts, slices;
    bool is_vector, is_stack;
    size_t lengths[PARTS_MAX], length; /* the rows of each part and of all; of vectors, their elements */
    size_t columns;
    size_t groups; /* how often the parts take turns */
};

static struct shape shape_of(const struct binder *binder, const struct layout *layout)
{
    struct shape shape = {.parts = parts_count(layout)};
    for (size_t i = 0; i < shape.parts; i++) {
        const struct model_role_row *row = model_role(layout->parts[i]);
        shape.is_vector = row->rows == DIM_ONE;
        shape.is_stack = row->stack != DIM_ONE;
        shape.slices = model_layer_dim(binder->desc, binder->layer, row->stack);
        shape.columns = model_layer_dim(binder->desc, binder->layer, row->columns);
        const bool across = shape.is_vector || (layout->order == EXPANSION && i == 0);
        shape.lengths[i] = across ? shape.columns : model_layer_dim(binder->desc, binder->layer, row->rows);
        shape.length += shape.lengths[i];
    }
    shape.groups = layout->order == BY_HEAD       ? binder->desc->q_heads
                   : layout->order == ALTERNATING ? shape.lengths[0]
                                                  : 1;
    return shape;
}

/* Some folders store experts as [inputs, outputs]: gpt-oss's always unless they are quantised, others where the shape
 * shows it. */
static bool is_transposed(const struct binder *binder, const struct tensors_entry *entry, const struct shape *shape)
{
    if (!binder->is_folder || entry->dims != 3 || model_type_block(entry->tensor.type) != 1)
        return false;
    return family_has(binder->desc->family, FAMILY_CLAMPED_EXPERTS) ||
           (entry->tensor.columns != shape->columns && entry->tensor.columns == shape->length);
}

/* Checks an entry that holds `slices` of them, and gives the one numbered `i`. */
static enum status take_slice(const struct binder *binder, const struct layout *layout, const struct shape *shape,
                              struct tensors_entry *entry, bool holds_all, size_t i, struct model_tensor *out)
{
    const size_t slices = holds_all ? shape->slices : 1;
    const bool transposed = !shape->is_vector && is_transposed(binder, entry, shape);
    const size_t rows = shape->is_vector ? 1 : transposed ? shape->columns : shape->length;
    const size_t columns = shape->is_vector || transposed ? shape->length : shape->columns;
    enum status status = shape->is_vector ? tensors_check_floats(entry, binder->error) : STATUS_OK;
    if (status != STATUS_OK)
        return status;
    if (layout->order == FLAT && entry->tensor.rows * entry->tensor.columns == columns) {
        entry->tensor.columns = columns;
        entry->tensor.rows = entry->depth = entry->dims = 1;
    }
    if (holds_all && !shape->is_vector && layout->order != EXPANSION)
        status = tensors_use(entry, 3, slices, rows, columns, binder->desc, binder->error);
    else
        status = tensors_use(entry, shape->is_vector && !holds_all ? 1 : 2, 1, slices * rows, columns, binder->desc,
                             binder->error);
    if (status != STATUS_OK)
        return status;
    *out = view_rows(&entry->tensor, holds_all ? i * rows : 0, rows);
    if (transposed)
        *out = view_transposed(out);
    return STATUS_OK;
}

/* Makes a vector a contiguous one in F32, in memory of the description's own. NULL: there is none left. */
static float *copy_vector(struct model_desc *desc, struct model_tensor *vector)
{
    float *values = arena_alloc_array(desc_arena(desc), vector->columns, sizeof *values);
    for (size_t i = 0; values != NULL && i < vector->columns; i++)
        values[i] = model_vector_at(vector, i);
    *vector = (struct model_tensor){
        .data = (const uint8_t *)values, .type = MODEL_F32, .rows = 1, .columns = vector->columns};
    return values;
}

static enum status cut_slice(const struct binder *binder, const struct layout *layout, const struct shape *shape,
                             const struct model_tensor *slice, struct model_tensor *const parts[PARTS_MAX])
{
    const size_t groups = shape->groups;
    for (size_t i = 0, first = 0; i < shape->parts; first += shape->lengths[i++] / groups) {
        const size_t run = shape->lengths[i] / groups;
        if (!shape->is_vector) {
            *parts[i] = view_runs(slice, first, run, shape->length / groups);
            continue;
        }
        *parts[i] = view_columns(slice, first, shape->lengths[i]);
        parts[i]->row_stride = 0;
        if (groups > 1) {
            parts[i]->column_stride = shape->parts * model_type_block_bytes(slice->type);
            if (copy_vector(binder->desc, parts[i]) == NULL)
                return desc_no_memory(binder->error);
        }
    }
    if (layout->order != EXPANSION || shape->parts == 0)
        return STATUS_OK;
    if (model_type_block(slice->type) != 1 && slice->type != MODEL_FP8)
        return error_set(
            binder->error, STATUS_UNSUPPORTED,
            "tensor %s is in %s, whose blocks can't be transposed: use a GGUF that has attn_k_b and attn_v_b, "
            "as llama.cpp's converter has written since April 2025",
            name_of(binder, layout), model_type_name(slice->type));
    *parts[0] = view_transposed(parts[0]);
    return STATUS_OK;
}

/* `first` is the layout's tensor, or its first expert's. */
static enum status take(struct binder *binder, const struct layout *layout, struct tensors_entry *first)
{
    const struct shape shape = shape_of(binder, layout);
    const char *name = name_of(binder, layout);
    const bool is_each = strchr(name, '#') != NULL;
    struct model_tensor *stacks = NULL;
    if (shape.is_stack &&
        (stacks = arena_alloc_array(desc_arena(binder->desc), shape.parts * shape.slices, sizeof *stacks)) == NULL)
        return desc_no_memory(binder->error);
    for (size_t i = 0; i < shape.slices; i++) {
        char full[NAME_BYTES];
        struct model_tensor slice, *parts[PARTS_MAX];
        struct tensors_entry *entry =
            is_each ? tensors_find(binder->tensors, full_name(binder, layout->parts[0], name, i, full)) : first;
        if (entry == NULL)
            return tensors_missing(full, binder->error);
        if (entry->tensor.type != first->tensor.type)
            return error_set(binder->error, STATUS_UNSUPPORTED,
                             "tensor %s is in %s, but %s in %s: a layer's experts must have one type", entry->name,
                             model_type_name(entry->tensor.type), first->name, model_type_name(first->tensor.type));
        for (size_t part = 0; part < shape.parts; part++)
            parts[part] =
                stacks != NULL ? &stacks[part * shape.slices + i] : &binder->layer->tensor[layout->parts[part]];
        enum status status = take_slice(binder, layout, &shape, entry, shape.is_stack && !is_each, i, &slice);
        if (status == STATUS_OK)
            status = cut_slice(binder, layout, &shape, &slice, parts);
        if (status != STATUS_OK)
            return status;
    }
    for (size_t part = 0; part < shape.parts; part++) {
        const enum model_role role = layout->parts[part];
        binder->wanted[role] = false;
        binder->names[role] = name;
        if (stacks != NULL) {
            binder->layer->tensor[role] = stacks[part * shape.slices];
            binder->layer->tensor[role].stack = &stacks[part * shape.slices];
            binder->layer->tensor[role].count = shape.slices;
        }
    }
    return STATUS_OK;
}

static enum status try_layouts(struct binder *binder, const struct layout *layouts, size_t count)
{
    enum status status = STATUS_OK;
    for (const struct layout *layout = layouts; layout < layouts + count && status == STATUS_OK; layout++) {
        bool is_wanted = true;
        for (size_t i = 0; i < parts_count(layout); i++)
            is_wanted &= binder->wanted[layout->parts[i]];
        struct tensors_entry *entry = is_wanted ? find(binder, layout->parts[0], name_of(binder, layout)) : NULL;
        if (entry != NULL && !entry->used)
            status = take(binder, layout, entry);
    }
    return status;
}

/* ---- a layer ---- */

static void list_wanted(struct binder *binder)
{
    struct model_desc *desc = binder->desc;
    const struct model_layer *layer = binder->layer;
    const bool has[PART_COUNT] = {
        [PART_ALL] = true,
        [PART_ATTENTION] = layer->mixer == MODEL_ATTENTION,
        [PART_KV] = layer->mixer == MODEL_ATTENTION && layer->kv_back == 0,
        [PART_DENSE] = !layer->routed || desc_draft(desc)->shared_ffn != 0 || family_has(desc->family, FAMILY_BESIDE),
        [PART_EXPERTS] = layer->routed,
        [PART_CHOICE] = layer->routed && desc->experts.sigmoid,
        [PART_RECURRENT] = layer->mixer == MODEL_RECURRENT,
        [PART_LATENT] = layer->mixer == MODEL_LATENT,
        [PART_Q_RANK] = layer->mixer == MODEL_LATENT && desc->latent.q_rank != 0,
        [PART_PLE] = desc->ple_dim != 0,
        [PART_PREDICTOR] = binder->number >= desc->layers,
    };
    for (enum model_role role = 0; role < ROLE_COUNT; role++)
        binder->wanted[role] = has[model_role(role)->part] && family_has(desc->family, model_role(role)->trait) &&
                               layer->tensor[role].data == NULL;
    binder->wanted[ROLE_V] &= !desc_draft(desc)->keys_are_values || layer->window != 0;
}

/* A folder stores the logarithm of the decay's rate. */
static enum status convert_decay(const struct binder *binder)
{
    struct model_tensor *decay = &binder->layer->tensor[ROLE_DELTA_DECAY];
    float *values = copy_vector(binder->desc, decay);
    if (values == NULL)
        return desc_no_memory(binder->error);
    for (size_t i = 0; i < decay->columns; i++)
        values[i] = (float)-exp((double)values[i]);
    return STATUS_OK;
}

/* Gemma 4's scalar, and the unused keys and values that its folders may keep in layers that read another's. */
static enum status finish_varied(const struct binder *binder)
{
    static const struct model_role_row scalar_row = {.rows = DIM_ONE, .columns = DIM_ONE};
    struct model_layer *layer = binder->layer;
    struct model_tensor scalar;
    char name[NAME_BYTES];
    for (enum model_role role = 0; role < ROLE_COUNT && layer->kv_back != 0; role++) {
        const struct model_role_row *row = model_role(role);
        struct tensors_entry *entry =
            row->part == PART_KV ? find(binder, role, in_dialect(binder, row->gguf, row->hf)) : NULL;
        if (entry != NULL)
            entry->used = true;
    }
    if (layer->kv_back == 0 && layer->tensor[ROLE_V].data == NULL)
        layer->tensor[ROLE_V] = layer->tensor[ROLE_K];
    full_name(binder, ROLE_O, in_dialect(binder, "layer_output_scale.weight", "layer_scalar"), 0, name);
    const enum status status = tensors_take(binder->tensors, &scalar_row, name, binder->desc, &scalar, binder->error);
    if (status != STATUS_OK)
        return status;
    layer->output_scale = model_vector_at(&scalar, 0);
    if (!isnormal(layer->output_scale))
        return error_set(binder->error, STATUS_INVALID, "tensor %s is %g", name, (double)layer->output_scale);
    return STATUS_OK;
}

static enum status bind_layer(struct binder *binder, size_t number)
{
    struct model_desc *desc = binder->desc;
    struct model_layer *layer = binder->layer = &desc->layer[number];
    binder->number = number;
    layer->routed = family_has(desc->family, FAMILY_EXPERTS) && has_role(binder, ROLE_ROUTER);
    if (layer->routed && desc->experts.count == 0)
        return error_set(binder->error, STATUS_INVALID,
                         "layer %zu has a router, but the hyper-parameters give no number of experts", number);
    if (layer->routed && desc_draft(desc)->shared_ffn != 0)
        layer->own.ffn = desc_draft(desc)->shared_ffn;
    list_wanted(binder);
    enum status status = try_layouts(binder, fused, COUNT_OF(fused));
    for (enum model_role role = 0; role < ROLE_COUNT && status == STATUS_OK; role++) {
        const struct layout own = own_layout(role);
        status = try_layouts(binder, &own, 1);
    }
    if (status == STATUS_OK)
        status = try_layouts(binder, renamed, COUNT_OF(renamed));
    if (status == STATUS_OK && desc->experts.count != 0 && binder->wanted[ROLE_GATE] && !layer->routed)
        return refuse_missing(
            binder, binder->names[ROLE_GATE] != NULL && binder->names[ROLE_ROUTER] == NULL ? ROLE_GATE : ROLE_ROUTER);
    for (enum model_role role = 0; role < ROLE_COUNT && status == STATUS_OK; role++) {
        if (binder->wanted[role] && !model_role(role)->optional)
            status = refuse_missing(binder, role);
    }
    if (status == STATUS_OK && layer->mixer == MODEL_RECURRENT && binder->is_folder)
        status = convert_decay(binder);
    return status == STATUS_OK && family_has(desc->family, FAMILY_VARIED_LAYERS) ? finish_varied(binder) : status;
}

/* ---- the whole model ---- */

/* One table and one matrix hold the per-layer embeddings of all layers. The table may have rows that no token has. */
static enum status bind_ple(const struct binder *binder)
{
    static const struct model_role_row norm = {"per_layer_proj_norm.weight", "model.per_layer_projection_norm.weight",
                                               .rows = DIM_ONE, .columns = DIM_PLE};
    struct model_desc *desc = binder->desc;
    const size_t width = desc->ple_dim, all = desc->layers * width;
    const char *table_name = in_dialect(binder, "per_layer_token_embd.weight", "model.embed_tokens_per_layer.weight");
    const char *project_name = layouts_ple_project_name(binder->is_folder ? TENSORS_HF : TENSORS_GGUF);
    struct tensors_entry *table = tensors_find(binder->tensors, table_name),
                         *project = tensors_find(binder->tensors, project_name);
    struct model_tensor weights;
    if (table == NULL || project == NULL)
        return tensors_missing(table == NULL ? table_name : project_name, binder->error);
    if (width % model_type_block(table->tensor.type) != 0 || table->tensor.scales != NULL)
        return error_set(binder->error, STATUS_UNSUPPORTED,
                         "tensor %s is in %s, whose blocks don't divide a layer's %zu numbers", table_name,
                         model_type_name(table->tensor.type), width);
    enum status status =
        tensors_use(table, 2, 1, MAX_OF(table->tensor.rows, desc->vocab_size), all, desc, binder->error);
    if (status == STATUS_OK)
        status = tensors_use(project, 2, 1, all, desc->hidden, desc, binder->error);
    if (status == STATUS_OK)
        status =
            tensors_take(binder->tensors, &norm, in_dialect(binder, norm.gguf, norm.hf), desc, &weights, binder->error);
    for (size_t l = 0; l < desc->layers && status == STATUS_OK; l++) {
        const struct model_tensor tokens = view_rows(&table->tensor, 0, desc->vocab_size);
        desc->layer[l].tensor[ROLE_PLE_TABLE] = view_columns(&tokens, l * width, width);
        desc->layer[l].tensor[ROLE_PLE_PROJECT] = view_rows(&project->tensor, l * width, width);
        desc->layer[l].tensor[ROLE_PLE_NORM] = weights;
    }
    return status;
}

/* The first head is read, in families whose heads shoal knows. The model runs without the others. */
static enum status bind_predictors(struct binder *binder)
{
    struct model_desc *desc = binder->desc;
    const size_t claimed = desc->predictors, weights_bytes = desc->weights_bytes;
    const bool predicts = family_has(desc->family, FAMILY_PREDICTS);
    binder->number = desc->layers;
    desc->predictors = predicts && has_role(binder, ROLE_PREDICT_JOIN);
    const enum status status = desc->predictors != 0 ? bind_layer(binder, desc->layers) : STATUS_OK;
    desc->weights_bytes = weights_bytes;
    for (size_t i = 0; i <= claimed; i++) {
        char prefix[NAME_BYTES] = "mtp.";
        if (i < claimed)
            snprintf(prefix, sizeof prefix, "%s.%zu.", in_dialect(binder, "blk", "model.layers"), desc->layers + i);
        for (struct tensors_entry *entry = binder->tensors->first; entry != NULL && (i < claimed || predicts);
             entry = entry->next)
            entry->used |= strncmp(entry->name, prefix, strlen(prefix)) == 0;
    }
    return status;
}

/* Whether it has the embedding's shape and other weights. Training may have changed only a few rows, so all are compared. */
static bool is_own_output(const struct model_desc *desc, const struct tensors_entry *entry)
{
    enum { CHUNK_BYTES = 4 << 20 };
    const struct model_tensor *output = &entry->tensor, *embedding = &desc->embedding;
    if (entry->dims != 2 || output->rows != embedding->rows || output->columns != embedding->columns)
        return false;
    bool differs = output->type != embedding->type;
    for (size_t at = 0, bytes = model_tensor_bytes(output); at < bytes && !differs; at += CHUNK_BYTES) {
        const size_t length = MIN_OF(bytes - at, (size_t)CHUNK_BYTES);
        differs = memcmp(output->data + at, embedding->data + at, length) != 0;
        model_release(desc, output->data + at, length);
        model_release(desc, embedding->data + at, length);
    }
    return differs;
}

/* A tied output is the embedding's matrix. A GGUF says so by leaving the output out. A folder's configuration says so,
 * but as in transformers, a different matrix in the file wins. An embedding model needs no output. */
static enum status bind_output(const struct binder *binder)
{
    struct model_desc *desc = binder->desc;
    const char *name = in_dialect(binder, output_row.gguf, output_row.hf);
    struct tensors_entry *entry = tensors_find(binder->tensors, name);
    if (!binder->is_folder || (entry == NULL && desc->pooling != MODEL_POOLING_NONE))
        desc->tied = entry == NULL;
    else if (desc->tied && entry != NULL && desc->pooling == MODEL_POOLING_NONE)
        desc->tied = !is_own_output(desc, entry);
    if (desc->tied) {
        if (entry != NULL)
            entry->used = true;
        desc->output = desc->embedding;
        return STATUS_OK;
    }
    if (entry == NULL)
        return error_set(binder->error, STATUS_INVALID,
                         "tensor %s is missing, and config.json doesn't set tie_word_embeddings", name);
    return tensors_take(binder->tensors, &output_row, name, desc, &desc->output, binder->error);
}

enum status layouts_bind(struct tensors *tensors, enum tensors_dialect dialect, struct model_desc *desc,
                         struct error *error)
{
    struct binder binder = {.tensors = tensors, .desc = desc, .is_folder = dialect == TENSORS_HF, .error = error};
    enum status status = desc->ple_dim != 0 ? bind_ple(&binder) : STATUS_OK;
    for (size_t l = 0; l < desc->layers && status == STATUS_OK; l++)
        status = bind_layer(&binder, l);
    if (status == STATUS_OK)
        status = bind_predictors(&binder);
    if (status == STATUS_OK)
        status = tensors_take(tensors, &embedding_row, in_dialect(&binder, embedding_row.gguf, embedding_row.hf), desc,
                              &desc->embedding, error);
    if (status == STATUS_OK)
        status = tensors_take(tensors, &norm_row, in_dialect(&binder, norm_row.gguf, norm_row.hf), desc,
                              &desc->output_norm, error);
    if (status == STATUS_OK)
        status = bind_output(&binder);
    if (status == STATUS_OK)
        shape_settle(desc);
    return status;
}

/* ---- a matrix by its name ---- */

const char *layouts_ple_project_name(enum tensors_dialect dialect)
{
    return dialect == TENSORS_HF ? "model.per_layer_model_projection.weight" : "per_layer_model_proj.weight";
}

static bool describe(const struct binder *binder, struct layout layout, const char *name, struct layouts_matrix *out)
{
    const char *own = name_of(binder, &layout);
    const size_t stem = own != NULL ? strcspn(own, "#") : 0;
    if (own == NULL || strncmp(own, name, stem) != 0)
        return false;
    const bool is_each = own[stem] == '#';
    char *rest = (char *)name + stem;
    const size_t expert = is_each ? strtoul(name + stem, &rest, 10) : 0;
    const struct shape shape = shape_of(binder, &layout);
    if (strcmp(rest, own + stem + is_each) != 0 || expert >= shape.slices ||
        (shape.is_vector && layout.parts[0] != ROLE_DENSE_WEIGHT))
        return false;
    const bool is_unused = binder->layer->kv_back != 0 && model_role(layout.parts[0])->part == PART_KV;
    *out = (struct layouts_matrix){.slices = is_each ? 1 : shape.slices,
                                   .expert = expert,
                                   .rows = shape.is_vector ? 1 : shape.length,
                                   .columns = shape.columns,
                                   .parts = is_unused ? 0 : shape.parts};
    for (size_t i = 0; i < out->parts; i++) {
        if (binder->layer->tensor[layout.parts[i]].columns == 0)
            return false;
        out->roles[i] = layout.parts[i];
        out->first[i + 1] = out->first[i] + (shape.is_vector ? 1 : shape.lengths[i] / shape.groups);
    }
    return true;
}

bool layouts_find_matrix(const struct model_desc *desc, size_t layer, enum tensors_dialect dialect, const char *name,
                         struct layouts_matrix *out)
{
    const struct binder binder = {
        .desc = (struct model_desc *)desc, .is_folder = dialect == TENSORS_HF, .layer = &desc->layer[layer]};
    const char *project = layouts_ple_project_name(dialect);
    bool found = describe(&binder, (struct layout){project, project, .parts = {ROLE_PLE_PROJECT}}, name, out);
    out->slices = desc->layers;
    for (size_t i = 0; i < COUNT_OF(fused) && !found; i++)
        found = describe(&binder, fused[i], name, out);
    for (enum model_role role = 0; role < ROLE_COUNT && !found; role++)
        found = describe(&binder, own_layout(role), name, out);
    for (size_t i = 0; i < COUNT_OF(renamed) && !found; i++)
        found = describe(&binder, renamed[i], name, out);
    return found;
}
