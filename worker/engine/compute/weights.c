/* weights: one walk over the matrices of a slice serves three times: it adds up the slab, lays it out, and makes the
 * list of packing jobs, which the pool's threads then take pack by pack. See backend.h for the packed formats. */
#include "worker/engine/compute/weights.h"

#include <errno.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/mman.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/log.h"
#include "base/mem.h"
#include "model/features.h"
#include "model/roles.h"
#include "worker/engine/compute/cpu/half.h"

enum {
    SLAB_ALIGN = 64,
    JOB_PACKS = 8,
    HUGE_PAGE = 2 << 20,
    RELEASE_BYTES = 4 << 20, /* of the file are given back at a time, or it would be in memory twice */
    AGREE_JOBS = 16          /* that are compared with what another process has packed */
};

/* One matrix or vector to copy. */
struct job {
    const struct model_tensor *tensor;
    struct backend_matrix matrix; /* matrix.data: where to */
    size_t row_first;
    size_t rope_head_dim, rope_dim; /* not 0: rows are heads in pairs layout, wanted in halves */
    float *vector;                  /* not NULL: a vector becomes floats instead, */
    float more;                     /* each by so much larger */
};

/* The walk's state: with `slab` NULL it only counts. */
struct builder {
    const struct model_desc *desc;
    uint8_t *slab;
    size_t used;
    struct job *jobs;
    size_t jobs_count;
    struct job counted; /* where the counting walk's jobs go */
};

/* ── what a member holds ─────────────────────────────────────────────────────────────────────────────────────── */

/* Rows of a matrix dealt in packs of 16. */
static struct group_slice deal_rows(size_t rows, const struct group *group)
{
    const struct group_slice packs = group_deal(backend_packs(rows), group->ranks, group->rank);
    const size_t first = MIN_OF(packs.first * BACKEND_PACK, rows);
    return (struct group_slice){first, MIN_OF((packs.first + packs.count) * BACKEND_PACK, rows) - first};
}

static bool is_matrix(enum model_role role)
{
    return model_role(role)->rows != DIM_ONE;
}

static enum status check_tensor(const struct model_tensor *tensor, const char *name, struct error *error)
{
    if (tensor->columns % model_type_block(tensor->type) != 0)
        return error_set(error, STATUS_UNSUPPORTED, "%s is %s with %zu columns, which is not a multiple of %zu.", name,
                         model_type_name(tensor->type), tensor->columns, model_type_block(tensor->type));
    return STATUS_OK;
}

static enum status check_model(const struct model_desc *desc, struct error *error)
{
    const char *feature = model_feature_beyond(desc, 0);
    if (feature != NULL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "The model has %s, which this engine can't compute; use --engine vllm.", feature);
    if (desc->head_dim > BACKEND_HEAD_DIM_MAX || desc->head_dim % 2 != 0 || desc->rope_dim > desc->head_dim ||
        desc->rope_dim % 2 != 0)
        return error_set(error, STATUS_UNSUPPORTED, "Heads of %zu with %zu rotated are not supported (even, up to %d).",
                         desc->head_dim, desc->rope_dim, BACKEND_HEAD_DIM_MAX);
    if (desc->kv_heads == 0 || desc->q_heads % desc->kv_heads != 0)
        return error_set(error, STATUS_UNSUPPORTED, "%zu query heads on %zu key heads are not supported.",
                         desc->q_heads, desc->kv_heads);
    enum status status = check_tensor(&desc->embedding, "The embedding", error);
    if (status == STATUS_OK)
        status = check_tensor(&desc->output, "The output matrix", error);
    for (size_t i = 0; i < desc->layers && status == STATUS_OK; i++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT && status == STATUS_OK; role++) {
            if (is_matrix(role))
                status = check_tensor(&desc->layer[i].tensor[role], "A layer's matrix", error);
        }
    }
    return status;
}

static double tensor_bytes(const struct model_tensor *tensor)
{
    return (double)tensor->rows * (double)tensor->columns * (double)model_type_block_bytes(tensor->type) /
           (double)model_type_block(tensor->type);
}

/* How many layers the output matrix is. One stream takes the time that a step's bytes take to read, many take that of
 * its products; where the output's type is a finer one than the layers', it has more of the bytes than of the products.
 * What was measured is between the two, nearer to the bytes: behind layers in Q4_1, a matrix in Q8_0 with 13.6 times a
 * layer's bytes and 8 times its products took as long as 11.9 layers with 4 streams, and 11.6 with 16. */
static double output_as_layers(const struct model_desc *desc)
{
    double bytes = 0, products = 0;
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        const struct model_tensor *tensor = &desc->layer[0].tensor[role];
        if (!is_matrix(role))
            continue;
        bytes += tensor_bytes(tensor);
        products += (double)tensor->rows * (double)tensor->columns;
    }
    const double output_products = (double)desc->output.rows * (double)desc->output.columns;
    return (2 * tensor_bytes(&desc->output) / bytes + output_products / products) / 3;
}

/* A stage's layers, so that a decode step takes about as long on all stages. Of a prompt only the last token needs the
 * output matrix: its prefill is uneven. */
struct group_slice weights_layers(const struct model_desc *desc, unsigned stages, unsigned stage)
{
    if (stages == 1)
        return (struct group_slice){0, desc->layers};
    const double output_layers = output_as_layers(desc);
    const double share = ((double)desc->layers + output_layers) / stages - output_layers;
    const size_t last = MIN_OF(share > 1 ? (size_t)(share + 0.5) : 1, desc->layers - (stages - 1));
    if (stage + 1 == stages)
        return (struct group_slice){desc->layers - last, last};
    return group_deal(desc->layers - last, stages - 1, stage);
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
    if (group->ranks > desc->q_heads)
        return error_set(error, STATUS_UNSUPPORTED, "%u ranks exceed the model's %zu query heads.", group->ranks,
                         desc->q_heads);
    const size_t per_kv = desc->q_heads / desc->kv_heads;
    struct weights_slices slices = {.layers = weights_layers(desc, group->stages, group->stage),
                                    .q_heads = group_deal(desc->q_heads, group->ranks, group->rank),
                                    .hidden = deal_rows(desc->hidden, group),
                                    .ffn = deal_rows(desc->ffn, group),
                                    .embedding = group_is_head(group)};
    slices.kv_heads.first = slices.q_heads.first / per_kv;
    slices.kv_heads.count = (slices.q_heads.first + slices.q_heads.count - 1) / per_kv + 1 - slices.kv_heads.first;
    if (group_is_last_stage(group))
        slices.vocab = deal_rows(desc->vocab_size, group);
    *out = slices;
    return STATUS_OK;
}

/* ── packing ─────────────────────────────────────────────────────────────────────────────────────────────────── */

size_t weights_matrix_bytes(enum model_type type, size_t rows, size_t columns)
{
    return backend_packs(rows) * types_pack_bytes(type, columns);
}

/* Which row of the file becomes row `row`, both counted within whole heads. */
static size_t source_row(const struct job *job, size_t row)
{
    if (job->rope_head_dim == 0)
        return row;
    const size_t head = row / job->rope_head_dim, i = row % job->rope_head_dim, half = job->rope_dim / 2;
    if (i >= job->rope_dim)
        return row;
    return head * job->rope_head_dim + (i < half ? 2 * i : 2 * (i - half) + 1);
}

static size_t row_bytes(const struct model_tensor *tensor)
{
    return tensor->columns / model_type_block(tensor->type) * model_type_block_bytes(tensor->type);
}

static void pack_one(const struct job *job, size_t pack)
{
    const struct model_tensor *tensor = job->tensor;
    const uint8_t *rows[BACKEND_PACK];
    for (size_t o = 0; o < BACKEND_PACK; o++) {
        const size_t row = pack * BACKEND_PACK + o;
        rows[o] =
            row < job->matrix.rows ? tensor->data + source_row(job, job->row_first + row) * row_bytes(tensor) : NULL;
    }
    uint8_t *to = job->matrix.data + pack * job->matrix.pack_bytes;
    types_pack(tensor->type, rows, tensor->columns, to); /* the slab is zeroed */
}

static float element_of(const struct model_tensor *tensor, size_t i)
{
    uint16_t half;
    float value;
    if (tensor->type == MODEL_F32) {
        memcpy(&value, tensor->data + 4 * i, 4);
        return value;
    }
    memcpy(&half, tensor->data + 2 * i, 2);
    return tensor->type == MODEL_F16 ? half_to_float(half) : bf16_to_float(half);
}

static void copy_vector(const struct job *job)
{
    for (size_t i = 0; i < job->matrix.rows; i++)
        job->vector[i] = element_of(job->tensor, source_row(job, job->row_first + i)) + job->more;
}

static struct backend_matrix pack_job(struct job job, size_t rows, uint8_t *data)
{
    const struct model_tensor *tensor = job.tensor;
    job.matrix = (struct backend_matrix){.type = tensor->type,
                                         .rows = rows,
                                         .columns = tensor->columns,
                                         .packs = backend_packs(rows),
                                         .pack_bytes = types_pack_bytes(tensor->type, tensor->columns),
                                         .data = data};
    memset(data, 0, weights_matrix_bytes(tensor->type, rows, tensor->columns));
    for (size_t pack = 0; pack < job.matrix.packs; pack++)
        pack_one(&job, pack);
    return job.matrix;
}

void weights_pack(const struct model_tensor *tensor, uint8_t *data, struct backend_matrix *out)
{
    *out = pack_job((struct job){.tensor = tensor}, tensor->rows, data);
}

/* ── the walk ────────────────────────────────────────────────────────────────────────────────────────────────── */

static uint8_t *builder_take(struct builder *builder, size_t bytes)
{
    uint8_t *at = builder->slab == NULL ? NULL : builder->slab + builder->used;
    builder->used += (bytes + SLAB_ALIGN - 1) / SLAB_ALIGN * SLAB_ALIGN;
    return at;
}

static struct job *builder_job(struct builder *builder, const struct model_tensor *tensor, struct group_slice rows,
                               bool rope)
{
    struct job *job = builder->slab == NULL ? &builder->counted : &builder->jobs[builder->jobs_count];
    builder->jobs_count++;
    *job = (struct job){.tensor = tensor, .row_first = rows.first};
    job->matrix.rows = rows.count;
    if (rope && builder->desc->rope_layout == MODEL_ROPE_PAIRS) {
        job->rope_head_dim = builder->desc->head_dim;
        job->rope_dim = builder->desc->rope_dim;
    }
    return job;
}

static struct backend_matrix add_matrix(struct builder *builder, const struct model_tensor *tensor,
                                        struct group_slice rows, bool rope)
{
    uint8_t *data = builder_take(builder, weights_matrix_bytes(tensor->type, rows.count, tensor->columns));
    const struct backend_matrix matrix = {.type = tensor->type,
                                          .rows = rows.count,
                                          .columns = tensor->columns,
                                          .packs = backend_packs(rows.count),
                                          .pack_bytes = types_pack_bytes(tensor->type, tensor->columns),
                                          .data = data};
    builder_job(builder, tensor, rows, rope)->matrix = matrix;
    return matrix;
}

static const float *add_vector(struct builder *builder, const struct model_tensor *tensor, struct group_slice range,
                               const struct model_role_row *row)
{
    if (tensor->data == NULL)
        return NULL;
    float *data = (float *)(void *)builder_take(builder, range.count * sizeof(float));
    struct job *job = builder_job(builder, tensor, range, row->rotated);
    job->vector = data;
    job->more = row->norm && builder->desc->norms_less_one ? 1.0F : 0.0F;
    return data;
}

/* The rows of a matrix, or the elements of a vector, that a member needs: those of its outputs, or of its heads; what
 * is as wide as the residual stream it needs whole. */
static struct group_slice part_of(const struct model_desc *desc, const struct weights_slices *slices,
                                  enum model_role role)
{
    const struct model_role_row *row = model_role(role);
    switch (is_matrix(role) ? row->rows : row->columns) {
    case DIM_Q:
        return (struct group_slice){slices->q_heads.first * desc->head_dim, slices->q_heads.count * desc->head_dim};
    case DIM_KV:
        return (struct group_slice){slices->kv_heads.first * desc->head_dim, slices->kv_heads.count * desc->head_dim};
    case DIM_FFN:
        return slices->ffn;
    default:
        return is_matrix(role) ? slices->hidden : (struct group_slice){0, model_dim(desc, row->columns)};
    }
}

void weights_pack_slice(const struct model_desc *desc, const struct weights_slices *slices, enum model_role role,
                        const struct model_tensor *tensor, enum model_rope_layout layout, uint8_t *data,
                        struct backend_matrix *out)
{
    const struct group_slice part = part_of(desc, slices, role);
    const bool is_permuted = model_role(role)->rotated && layout == MODEL_ROPE_PAIRS;
    const struct job job = {.tensor = tensor,
                            .row_first = part.first,
                            .rope_head_dim = is_permuted ? desc->head_dim : 0,
                            .rope_dim = desc->rope_dim};
    *out = pack_job(job, part.count, data);
}

static void add_layer(struct builder *builder, const struct weights_slices *slices, const struct model_layer *from,
                      struct weights_layer *to)
{
    to->window = from->window;
    to->rope = from->rope;
    for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
        const struct group_slice part = part_of(builder->desc, slices, role);
        const struct model_role_row *row = model_role(role);
        if (is_matrix(role))
            to->matrix[role] = add_matrix(builder, &from->tensor[role], part, row->rotated);
        else
            to->vector[role] = add_vector(builder, &from->tensor[role], part, row);
    }
}

static void build(struct builder *builder, const struct weights_slices *slices, struct weights *weights)
{
    const struct model_desc *desc = builder->desc;
    const bool last = slices->vocab.count > 0;
    for (size_t i = 0; i < slices->layers.count; i++)
        add_layer(builder, slices, &desc->layer[slices->layers.first + i], &weights->layer[i]);
    if (last) {
        weights->output_norm = add_vector(builder, &desc->output_norm, (struct group_slice){0, desc->hidden},
                                          model_role(ROLE_ATTN_NORM)); /* is like any other */
        weights->output = add_matrix(builder, &desc->output, slices->vocab, false);
    }
    if (slices->embedding) {
        const bool shared = desc->output.data == desc->embedding.data && slices->vocab.count == desc->vocab_size;
        weights->embedding =
            shared ? weights->output
                   : add_matrix(builder, &desc->embedding, (struct group_slice){0, desc->vocab_size}, false);
    }
}

size_t weights_bytes(const struct model_desc *desc, const struct weights_slices *slices)
{
    struct weights scratch = {.layer = mem_new_array(struct weights_layer, slices->layers.count)};
    struct builder builder = {.desc = desc};
    build(&builder, slices, &scratch);
    mem_free(scratch.layer);
    return builder.used;
}

struct packing {
    const struct model_desc *desc;
    const struct job *jobs;
    size_t jobs_count;
    _Atomic size_t *next; /* [jobs_count]: the next pack to take */
};

/* The packs up to `last` are done, and most of those before. */
static void release(const struct packing *packing, const struct job *job, size_t first, size_t last)
{
    const size_t bytes = BACKEND_PACK * row_bytes(job->tensor);
    const uint8_t *data = job->tensor->data + job->row_first * row_bytes(job->tensor);
    const size_t from = first * bytes / RELEASE_BYTES * RELEASE_BYTES;
    const size_t to = last == job->matrix.packs ? last * bytes : last * bytes / RELEASE_BYTES * RELEASE_BYTES;
    if (to > from)
        model_release(packing->desc, data + from, to - from);
}

static void pack_jobs(void *context, unsigned thread)
{
    struct packing *packing = context;
    for (size_t i = 0; i < packing->jobs_count; i++) {
        const struct job *job = &packing->jobs[(i + thread * packing->jobs_count / 8) % packing->jobs_count];
        const size_t count = job->vector != NULL ? 1 : job->matrix.packs;
        for (;;) {
            struct pool_range range = pool_take(&packing->next[job - packing->jobs], count, JOB_PACKS);
            if (range.first == range.last)
                break;
            if (job->vector != NULL)
                copy_vector(job);
            for (size_t pack = range.first; pack < range.last && job->vector == NULL; pack++)
                pack_one(job, pack);
            if (job->vector == NULL)
                release(packing, job, range.first, range.last);
        }
    }
}

/* ── the slab ────────────────────────────────────────────────────────────────────────────────────────────────── */

static size_t slab_bytes(size_t used)
{
    return (used + HUGE_PAGE - 1) / HUGE_PAGE * HUGE_PAGE;
}

/* All that the slab's bytes follow from but the program's own way to pack, which `agrees` looks at. The model's hash has
 * samples of the weights only: the files are told by their places and times. False: they have none. */
static bool key_of(const struct model_desc *desc, const struct weights_slices *slices,
                   uint8_t out[WEIGHTS_SHARED_KEY_BYTES])
{
    uint8_t files[32], hash[32], numbers[13 * 8];
    const uint64_t values[] = {slices->layers.first,  slices->layers.count,   slices->q_heads.first,
                               slices->q_heads.count, slices->kv_heads.first, slices->kv_heads.count,
                               slices->hidden.first,  slices->hidden.count,   slices->ffn.first,
                               slices->ffn.count,     slices->vocab.first,    slices->vocab.count,
                               slices->embedding};
    if (!model_files_id(desc, files))
        return false;
    CHECK(sizeof values == sizeof numbers);
    for (size_t i = 0; i < COUNT_OF(values); i++)
        store_u64le(numbers + 8 * i, values[i]);
    const struct bytes parts[] = {BYTES_LITERAL("shoal packed weights"), bytes_of(files, sizeof files),
                                  bytes_of(desc->hash, sizeof desc->hash), bytes_of(numbers, sizeof numbers)};
    crypto_blake2b(hash, bytes_of(NULL, 0), parts, COUNT_OF(parts));
    memcpy(out, hash, WEIGHTS_SHARED_KEY_BYTES);
    return true;
}

uint64_t weights_present(const struct model_desc *desc, const struct weights_slices *slices, uint64_t *shareable)
{
    uint8_t key[WEIGHTS_SHARED_KEY_BYTES];
    *shareable = 0;
    if (!key_of(desc, slices, key) || !weights_shared_works())
        return 0;
    *shareable = slab_bytes(weights_bytes(desc, slices));
    return weights_shared_present(key, *shareable);
}

/* Lays the slab out, and lists what to copy into it. */
static void lay_out(struct weights *weights, const struct model_desc *desc, size_t jobs_count, struct packing *out)
{
    *out = (struct packing){
        .desc = desc, .jobs = mem_new_array(struct job, jobs_count), .next = mem_new_array(_Atomic size_t, jobs_count)};
    struct builder builder = {.desc = desc, .slab = weights->slab, .jobs = (struct job *)out->jobs};
    build(&builder, &weights->slices, weights);
    out->jobs_count = builder.jobs_count;
}

static void forget_jobs(struct packing *packing)
{
    mem_free((void *)packing->jobs);
    mem_free((void *)packing->next);
}

/* Whether what a job would write is there already: of a matrix its first pack, of a vector all. */
static bool is_done(const struct job *job)
{
    const size_t bytes = job->vector != NULL ? job->matrix.rows * sizeof(float) : job->matrix.pack_bytes;
    struct job again = *job;
    if (job->matrix.rows == 0)
        return true;
    uint8_t *scratch = mem_alloc(bytes);
    if (job->vector != NULL) {
        again.vector = (float *)(void *)scratch;
        copy_vector(&again);
    } else {
        again.matrix.data = scratch;
        pack_one(&again, 0);
    }
    const bool is_same = memcmp(scratch, job->vector != NULL ? (uint8_t *)job->vector : job->matrix.data, bytes) == 0;
    mem_free(scratch);
    return is_same;
}

/* Another build of this program may pack otherwise. It would do so everywhere: a few places tell. */
static bool agrees(const struct packing *packing)
{
    const size_t step = packing->jobs_count / AGREE_JOBS + 1;
    for (size_t i = 0; i < packing->jobs_count; i += step) {
        if (!is_done(&packing->jobs[i]))
            return false;
    }
    return true;
}

/* False: the slab is to be the caller's own. */
static bool share(struct weights *weights, const struct model_desc *desc, size_t jobs_count, struct pool *pool,
                  struct packing *packing)
{
    uint8_t key[WEIGHTS_SHARED_KEY_BYTES];
    if (!key_of(desc, &weights->slices, key) ||
        !weights_shared_take(&weights->shared, key, weights->slab_bytes, desc->path, pool))
        return false;
    weights->slab = weights->shared.memory;
    lay_out(weights, desc, jobs_count, packing);
    weights->found = weights->shared.whole;
    if (!weights->found || agrees(packing))
        return true;
    LOG_W("engine", "weights_not_shared", "bytes=%zu detail=\"they were packed by another version of shoal\"",
          weights->slab_bytes);
    forget_jobs(packing);
    weights_shared_close(&weights->shared);
    weights->slab = NULL;
    weights->found = false;
    return false;
}

static enum status take_own(struct weights *weights, struct error *error)
{
    void *slab = mmap(NULL, weights->slab_bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (slab == MAP_FAILED)
        return error_set_errno(error, STATUS_NO_MEMORY, errno, "Not enough memory for the weights (%zu bytes)",
                               weights->slab_bytes);
    (void)madvise(slab, weights->slab_bytes, MADV_HUGEPAGE);
    weights->slab = slab;
    return STATUS_OK;
}

enum status weights_open(struct weights *weights, const struct model_desc *desc, const struct weights_slices *slices,
                         struct pool *pool, struct error *error)
{
    *weights = (struct weights){.slices = *slices, .layer = mem_new_array(struct weights_layer, slices->layers.count)};
    struct builder builder = {.desc = desc};
    struct packing packing;
    build(&builder, slices, weights);
    weights->slab_bytes = slab_bytes(builder.used);
    if (!share(weights, desc, builder.jobs_count, pool, &packing)) {
        enum status status = take_own(weights, error);
        if (status != STATUS_OK) {
            weights_close(weights);
            return status;
        }
        lay_out(weights, desc, builder.jobs_count, &packing);
    }
    if (!weights->found)
        pool_run(pool, pack_jobs, &packing);
    if (!weights->found && weights->shared.file > 0)
        weights_shared_seal(&weights->shared);
    model_release(desc, NULL, 0);
    forget_jobs(&packing);
    return STATUS_OK;
}

static void give_back(struct weights *weights)
{
    if (weights->shared.file > 0)
        weights_shared_close(&weights->shared);
    else if (weights->slab != NULL)
        munmap(weights->slab, weights->slab_bytes);
    weights->slab = NULL;
}

static void *moved(const struct weights *weights, const void *from, uint8_t *to)
{
    return from == NULL ? NULL : to + ((const uint8_t *)from - weights->slab);
}

void weights_move(struct weights *weights, uint8_t *to)
{
    for (size_t i = 0; i < weights->slices.layers.count; i++) {
        struct weights_layer *layer = &weights->layer[i];
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            layer->matrix[role].data = moved(weights, layer->matrix[role].data, to);
            layer->vector[role] = moved(weights, layer->vector[role], to);
        }
    }
    weights->embedding.data = moved(weights, weights->embedding.data, to);
    weights->output.data = moved(weights, weights->output.data, to);
    weights->output_norm = moved(weights, weights->output_norm, to);
    give_back(weights);
}

void weights_close(struct weights *weights)
{
    give_back(weights);
    mem_free(weights->layer);
    *weights = (struct weights){0};
}
