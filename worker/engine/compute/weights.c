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
#include "model/roles.h"
#include "model/view.h"
#include "worker/engine/compute/types/half.h"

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
    size_t taps;                    /* not 0: it is [channels][taps], wanted as [channels / 16][taps][16] */
    float more, times;              /* each by so much larger, then multiplied */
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

/* ── packing ─────────────────────────────────────────────────────────────────────────────────────────────────── */

size_t weights_matrix_bytes(enum model_type type, size_t rows, size_t columns)
{
    return backend_packs(rows) * types_pack_bytes(type, columns);
}

/* Which row of the file becomes row `row`, both counted within whole heads. */
static size_t source_row(const struct job *job, size_t row)
{
    if (job->taps > 0) {
        const size_t line = row / BACKEND_PACK;
        return (line / job->taps * BACKEND_PACK + row % BACKEND_PACK) * job->taps + line % job->taps;
    }
    if (job->rope_head_dim == 0)
        return row;
    const size_t head = row / job->rope_head_dim, i = row % job->rope_head_dim, half = job->rope_dim / 2;
    if (i >= job->rope_dim)
        return row;
    return head * job->rope_head_dim + (i < half ? 2 * i : 2 * (i - half) + 1);
}

static void pack_one(const struct job *job, size_t pack)
{
    const struct model_tensor *tensor = job->tensor;
    const size_t bytes = model_row_bytes(tensor), first = pack * BACKEND_PACK;
    uint8_t *gathered = tensor->column_stride != 0 ? mem_alloc(BACKEND_PACK * bytes) : NULL;
    const uint8_t *rows[BACKEND_PACK] = {0};
    for (size_t o = 0; o < BACKEND_PACK && first + o < job->matrix.rows; o++)
        rows[o] = model_tensor_row(tensor, source_row(job, job->row_first + first + o),
                                   gathered != NULL ? gathered + o * bytes : NULL);
    uint8_t *to = job->matrix.data + pack * job->matrix.pack_bytes;
    types_pack_rows(tensor, rows, to); /* the slab is zeroed */
    mem_free(gathered);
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
        job->vector[i] = (element_of(job->tensor, source_row(job, job->row_first + i)) + job->more) * job->times;
}

static struct backend_matrix matrix_of(const struct model_tensor *tensor, size_t rows, uint8_t *data)
{
    return (struct backend_matrix){.type = tensor->type,
                                   .rows = rows,
                                   .columns = tensor->columns,
                                   .packs = backend_packs(rows),
                                   .pack_bytes = types_pack_bytes(tensor->type, tensor->columns),
                                   .data = data};
}

static struct backend_matrix pack_job(struct job job, size_t rows, uint8_t *data)
{
    job.matrix = matrix_of(job.tensor, rows, data);
    memset(data, 0, job.matrix.packs * job.matrix.pack_bytes);
    for (size_t pack = 0; pack < job.matrix.packs; pack++)
        pack_one(&job, pack);
    return job.matrix;
}

void weights_pack(const struct model_tensor *tensor, uint8_t *data, struct backend_matrix *out)
{
    *out = pack_job((struct job){.tensor = tensor}, tensor->rows, data);
}

/* How a role's tensor is copied, from a file that has its heads in that layout. */
static struct job role_job(const struct model_desc *desc, const struct model_layer *layer, enum model_role role,
                           enum model_rope_layout layout)
{
    const struct model_role_row *row = model_role(role);
    struct job job = {.tensor = &layer->tensor[role],
                      .more = row->norm && desc->norms_less_one ? 1.0F : 0.0F,
                      .times = role == ROLE_ROUTER_NORM ? desc->experts.input_scale : 1.0F};
    if (row->columns == DIM_DELTA_KEY_TAPS || row->columns == DIM_DELTA_VALUE_TAPS)
        job.taps = desc->recurrent.taps;
    if (row->rotated && layout == MODEL_ROPE_PAIRS) {
        job.rope_dim = model_rope_dim(desc, layer->rope);
        job.rope_head_dim = layer->mixer == MODEL_LATENT ? job.rope_dim : model_layer_sizes(desc, layer).head_dim;
    }
    return job;
}

void weights_pack_slice(const struct model_desc *desc, const struct weights_slices *slices,
                        const struct model_layer *layer, enum model_role role, const struct model_tensor *tensor,
                        enum model_rope_layout layout, uint8_t *data, struct backend_matrix *out)
{
    const struct group_slice rows = weights_part(desc, slices, layer, role).rows;
    struct job job = role_job(desc, layer, role, layout);
    job.tensor = tensor;
    job.row_first = rows.first;
    *out = pack_job(job, rows.count, data);
}

/* ── the walk ────────────────────────────────────────────────────────────────────────────────────────────────── */

static uint8_t *builder_take(struct builder *builder, size_t bytes)
{
    uint8_t *at = builder->slab == NULL ? NULL : builder->slab + builder->used;
    builder->used += (bytes + SLAB_ALIGN - 1) / SLAB_ALIGN * SLAB_ALIGN;
    return at;
}

/* Lists the job for tensor `i` of the part. */
static struct job *builder_job(struct builder *builder, struct job job, struct weights_part part, size_t i)
{
    struct job *listed = builder->slab == NULL ? &builder->counted : &builder->jobs[builder->jobs_count];
    builder->jobs_count++;
    *listed = job;
    listed->tensor = model_stack_at(job.tensor, part.stack.first + i);
    listed->row_first = part.rows.first;
    listed->matrix.rows = part.rows.count;
    return listed;
}

static struct backend_matrix add_matrix(struct builder *builder, struct job job, struct weights_part part)
{
    const size_t bytes = weights_matrix_bytes(job.tensor->type, part.rows.count, job.tensor->columns);
    struct backend_matrix first = {0};
    for (size_t i = 0; i < part.stack.count; i++) {
        const struct backend_matrix matrix = matrix_of(job.tensor, part.rows.count, builder_take(builder, bytes));
        builder_job(builder, job, part, i)->matrix = matrix;
        if (i == 0)
            first = matrix;
    }
    return first;
}

static const float *add_vector(struct builder *builder, struct job job, struct weights_part part)
{
    if (job.tensor->data == NULL)
        return NULL;
    float *data = (float *)(void *)builder_take(builder, part.stack.count * part.rows.count * sizeof(float));
    for (size_t i = 0; i < part.stack.count; i++)
        builder_job(builder, job, part, i)->vector = data != NULL ? data + i * part.rows.count : NULL;
    return data;
}

static void add_layer(struct builder *builder, const struct weights_slices *slices, const struct model_layer *from,
                      struct weights_layer *to)
{
    const struct model_desc *desc = builder->desc;
    const struct model_sizes sizes = model_layer_sizes(desc, from);
    const bool v_is_k = from->tensor[ROLE_V].data != NULL && from->tensor[ROLE_V].data == from->tensor[ROLE_K].data;
    *to = (struct weights_layer){.kv_heads = weights_kv_heads(desc, slices, from),
                                 .per_kv = desc->q_heads / sizes.kv_heads,
                                 .head_dim = sizes.head_dim,
                                 .rope_dim = model_rope_dim(desc, from->rope),
                                 .ffn = sizes.ffn,
                                 .attended = model_layer_dim(desc, from, DIM_ATTENDED),
                                 .window = from->window,
                                 .kv_back = from->kv_back,
                                 .rope = from->rope,
                                 .mixer = from->mixer,
                                 .routed = from->routed,
                                 .output_scale = from->output_scale};
    for (enum model_role role = 0; role < ROLE_COUNT; role++) {
        if (from->tensor[role].columns == 0)
            continue;
        const struct weights_part part = weights_part(desc, slices, from, role);
        const struct job job = role_job(desc, from, role, desc->rope_layout);
        to->first_row[role] = part.rows.first;
        if (role == ROLE_V && v_is_k && desc->rope_layout == MODEL_ROPE_HALVES)
            to->matrix[role] = to->matrix[ROLE_K];
        else if (weights_is_matrix(role))
            to->matrix[role] = add_matrix(builder, job, part);
        else
            to->vector[role] = add_vector(builder, job, part);
    }
}

static struct weights_part single(size_t first, size_t count)
{
    return (struct weights_part){.stack = {0, 1}, .rows = {first, count}};
}

static void build(struct builder *builder, const struct weights_slices *slices, struct weights *weights)
{
    const struct model_desc *desc = builder->desc;
    for (size_t i = 0; i < slices->layers.count; i++)
        add_layer(builder, slices, &desc->layer[slices->layers.first + i], &weights->layer[i]);
    if (slices->layers.first + slices->layers.count == desc->layers) { /* a rank without rows norms tokens, too */
        /* The logits are linear in the last norm's weights, which so can carry their scale. */
        const struct job norm = {.tensor = &desc->output_norm,
                                 .more = desc->norms_less_one ? 1.0F : 0.0F,
                                 .times = desc->logit_scale != 0 ? desc->logit_scale : 1.0F};
        weights->output_norm = add_vector(builder, norm, single(0, desc->hidden));
        if (slices->borrowed)
            return;
        weights->output = add_matrix(builder, (struct job){.tensor = &desc->output},
                                     single(slices->vocab.first, slices->vocab.count));
    }
    if (slices->embedding) {
        const bool shared = desc->output.data == desc->embedding.data && slices->vocab.count == desc->vocab_size;
        weights->embedding =
            shared ? weights->output
                   : add_matrix(builder, (struct job){.tensor = &desc->embedding}, single(0, desc->vocab_size));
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

/* The packs up to `last` are done, and most of those before. Rows that are a small part of their pages stay: other jobs
 * would read those pages again and again. */
static void release(const struct packing *packing, const struct job *job, size_t first, size_t last)
{
    const struct model_tensor *tensor = job->tensor;
    const uint8_t *data = model_row_place(tensor, job->row_first);
    const size_t span = (size_t)(model_row_place(tensor, job->row_first + job->matrix.rows - 1) - data);
    const size_t bytes = span / job->matrix.packs;
    const size_t from = first * bytes / RELEASE_BYTES * RELEASE_BYTES;
    const size_t to = last == job->matrix.packs ? span : last * bytes / RELEASE_BYTES * RELEASE_BYTES;
    if (to > from && span <= 2 * job->matrix.rows * model_row_bytes(tensor))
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
    uint8_t files[32], hash[32], numbers[15 * 8];
    const uint64_t values[] = {slices->layers.first,  slices->layers.count,   slices->q_heads.first,
                               slices->q_heads.count, slices->kv_heads.first, slices->kv_heads.count,
                               slices->hidden.first,  slices->hidden.count,   slices->ffn.first,
                               slices->ffn.count,     slices->vocab.first,    slices->vocab.count,
                               slices->embedding,     slices->rank,           slices->ranks};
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
