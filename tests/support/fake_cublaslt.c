/* Stands in for cuBLASLt, as far as the CUDA module calls it, where devices' memory is the host's (fake_cuda.c). It follows
 * NVIDIA's header, not the module: matrices are stored by columns, layouts give their dimensions before op(), and
 * D = alpha · op(A) · op(B) + beta · C. A call that breaks a rule of sizes, types or alignment ends the program.
 *
 * FAKE_CUBLASLT names the mood of the handles that are created next; see `moods`. */
#include <cublasLt.h>
#include <math.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "tests/support/fake_cuda.h"
#include "worker/engine/compute/types/half.h"

enum mood {
    HONEST,
    OTHER_VERSION,
    BATCH,
    NARROW,
    PLACE,
    WRONG,
    COARSE,
    NOT_FINITE,
    SPLIT,
    NONE,
    NO_DEVICE,
    LATE,
    REFUSES
};

static const char *const moods[] = {
    [HONEST] = "honest",         /* of its algorithms for a size, some sum in the same order */
    [OTHER_VERSION] = "version", /* the same, of another release */
    [BATCH] = "batch",           /* the order of sums depends on the number of tokens */
    [NARROW] = "narrow",         /* has algorithms for 128 tokens only */
    [PLACE] = "place",           /* the order depends on the token's place */
    [WRONG] = "wrong",           /* leaves the last term out */
    [COARSE] = "coarse",         /* sums in half precision */
    [NOT_FINITE] = "nan",
    [SPLIT] = "split", /* all its algorithms split k, whatever is preferred */
    [NONE] = "none",   /* has no algorithm */
    [NO_DEVICE] = "no-device",
    [LATE] = "late",      /* honest while tested; mixes tokens up where they are padded with zeros */
    [REFUSES] = "refuses" /* honest while tested; refuses padded tokens */
};

/* What is in the opaque structs. */
struct cublasLtContext {
    enum mood mood;
};

struct operation {
    int32_t transposed_a, transposed_b;
};

struct layout {
    cudaDataType type;
    size_t rows, columns, leading;
};

struct preference {
    uint64_t workspace_bytes;
    uint32_t reductions, alignment_a;
};

struct algorithm {
    uint64_t run;    /* terms that are summed before they join the total */
    uint64_t pieces; /* of k */
    uint64_t workspace_bytes, alignment_a;
    uint64_t tokens; /* the only count that it takes */
};

static enum mood mood_now(void)
{
    const char *name = getenv("FAKE_CUBLASLT");
    enum mood mood = HONEST;
    while (name != NULL && strcmp(name, moods[mood]) != 0) {
        CHECK(++mood < COUNT_OF(moods));
    }
    return mood;
}

static void *copy_of(const void *value, size_t bytes)
{
    void *copy = malloc(bytes);
    CHECK(copy != NULL);
    return memcpy(copy, value, bytes);
}

static cublasStatus_t destroy(void *object)
{
    CHECK(object != NULL);
    free(object);
    return CUBLAS_STATUS_SUCCESS;
}

static cublasStatus_t set(void *to, size_t bytes, const void *from, size_t given_bytes)
{
    CHECK(given_bytes == bytes);
    memcpy(to, from, bytes);
    return CUBLAS_STATUS_SUCCESS;
}

/* ---- descriptors; parameters have the header's names ---- */

cublasStatus_t cublasLtCreate(cublasLtHandle_t *lightHandle)
{
    const struct cublasLtContext context = {mood_now()};
    if (context.mood == NO_DEVICE) {
        return CUBLAS_STATUS_NOT_INITIALIZED;
    }
    *lightHandle = copy_of(&context, sizeof(context));
    return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtDestroy(cublasLtHandle_t lightHandle)
{
    return destroy(lightHandle);
}

size_t cublasLtGetVersion(void)
{
    return CUBLAS_VERSION + (mood_now() == OTHER_VERSION);
}

const char *cublasLtGetStatusString(cublasStatus_t status)
{
    return status == CUBLAS_STATUS_NOT_INITIALIZED ? "the library was not initialized" : "an error of the stand-in";
}

cublasStatus_t cublasLtMatmulDescCreate(cublasLtMatmulDesc_t *matmulDesc, cublasComputeType_t computeType,
                                        cudaDataType_t scaleType)
{
    CHECK(computeType == CUBLAS_COMPUTE_32F && scaleType == CUDA_R_32F);
    *matmulDesc = copy_of(&(struct operation){CUBLAS_OP_N, CUBLAS_OP_N}, sizeof(struct operation));
    return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtMatmulDescSetAttribute(cublasLtMatmulDesc_t matmulDesc, cublasLtMatmulDescAttributes_t attr,
                                              const void *buf, size_t sizeInBytes)
{
    struct operation *operation = (void *)matmulDesc;
    CHECK(attr == CUBLASLT_MATMUL_DESC_TRANSA || attr == CUBLASLT_MATMUL_DESC_TRANSB);
    return set(attr == CUBLASLT_MATMUL_DESC_TRANSA ? &operation->transposed_a : &operation->transposed_b,
               sizeof(int32_t), buf, sizeInBytes);
}

cublasStatus_t cublasLtMatmulDescDestroy(cublasLtMatmulDesc_t matmulDesc)
{
    return destroy(matmulDesc);
}

cublasStatus_t cublasLtMatmulPreferenceCreate(cublasLtMatmulPreference_t *pref)
{
    *pref = copy_of(&(struct preference){0, CUBLASLT_REDUCTION_SCHEME_MASK, 256}, sizeof(struct preference));
    return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtMatmulPreferenceSetAttribute(cublasLtMatmulPreference_t pref,
                                                    cublasLtMatmulPreferenceAttributes_t attr, const void *buf,
                                                    size_t sizeInBytes)
{
    struct preference *preference = (void *)pref;
    if (attr == CUBLASLT_MATMUL_PREF_MAX_WORKSPACE_BYTES) {
        return set(&preference->workspace_bytes, sizeof(uint64_t), buf, sizeInBytes);
    }
    CHECK(attr == CUBLASLT_MATMUL_PREF_REDUCTION_SCHEME_MASK || attr == CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_A_BYTES);
    return set(attr == CUBLASLT_MATMUL_PREF_REDUCTION_SCHEME_MASK ? &preference->reductions : &preference->alignment_a,
               sizeof(uint32_t), buf, sizeInBytes);
}

cublasStatus_t cublasLtMatmulPreferenceDestroy(cublasLtMatmulPreference_t pref)
{
    return destroy(pref);
}

cublasStatus_t cublasLtMatrixLayoutCreate(cublasLtMatrixLayout_t *matLayout, cudaDataType type, uint64_t rows,
                                          uint64_t cols, int64_t ld)
{
    CHECK(rows > 0 && cols > 0 && ld >= (int64_t)rows);
    CHECK(ld * (type == CUDA_R_32F ? 4 : 2) % 16 == 0); /* for tensor cores */
    *matLayout = copy_of(&(struct layout){type, rows, cols, (size_t)ld}, sizeof(struct layout));
    return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtMatrixLayoutDestroy(cublasLtMatrixLayout_t matLayout)
{
    return destroy(matLayout);
}

/* ---- algorithms ---- */

/* op(A) is m × k, op(B) is k × n. */
struct problem {
    struct operation operation;
    struct layout a, b, d;
    size_t m, n, k;
};

static struct problem problem_of(const void *operation, const void *a, const void *b, const void *c, const void *d)
{
    struct problem p = {.operation = *(const struct operation *)operation,
                        .a = *(const struct layout *)a,
                        .b = *(const struct layout *)b,
                        .d = *(const struct layout *)d};
    const struct layout *added = c;
    const bool plain_a = p.operation.transposed_a == CUBLAS_OP_N, plain_b = p.operation.transposed_b == CUBLAS_OP_N;
    p.m = p.d.rows;
    p.n = p.d.columns;
    p.k = plain_a ? p.a.columns : p.a.rows;
    CHECK((plain_a ? p.a.rows : p.a.columns) == p.m);
    CHECK((plain_b ? p.b.rows : p.b.columns) == p.k && (plain_b ? p.b.columns : p.b.rows) == p.n);
    CHECK(p.a.type == p.b.type && (p.a.type == CUDA_R_16BF || p.a.type == CUDA_R_16F) && p.d.type == CUDA_R_32F);
    CHECK(added->type == p.d.type && added->rows == p.m && added->columns == p.n);
    return p;
}

static struct algorithm algorithm_of(const cublasLtMatmulAlgo_t *algo)
{
    struct algorithm algorithm;
    CHECK(algo != NULL); /* else the library would choose */
    memcpy(&algorithm, algo, sizeof(algorithm));
    return algorithm;
}

cublasStatus_t cublasLtMatmulAlgoGetHeuristic(cublasLtHandle_t lightHandle, cublasLtMatmulDesc_t operationDesc,
                                              cublasLtMatrixLayout_t Adesc, cublasLtMatrixLayout_t Bdesc,
                                              cublasLtMatrixLayout_t Cdesc, cublasLtMatrixLayout_t Ddesc,
                                              cublasLtMatmulPreference_t preference, int requestedAlgoCount,
                                              cublasLtMatmulHeuristicResult_t heuristicResultsArray[],
                                              int *returnAlgoCount)
{
    const struct problem p = problem_of(operationDesc, Adesc, Bdesc, Cdesc, Ddesc);
    const struct preference *wish = (void *)preference;
    const enum mood mood = lightHandle->mood;
    const uint64_t run = mood == BATCH && p.n != 128 ? 8 : 16;
    /* For few tokens, the most promising one sums in another order. */
    const uint64_t runs[] = {p.n < 64 ? 4 : run, run};
    const bool splits = mood == SPLIT || wish->reductions != CUBLASLT_REDUCTION_SCHEME_NONE;
    CHECK(requestedAlgoCount > 0);
    *returnAlgoCount = 0;
    if (mood == NONE || (mood == NARROW && p.n != 128)) {
        return CUBLAS_STATUS_NOT_SUPPORTED;
    }
    for (int i = 0; i < (p.n < 64 ? 2 : 1) && i < requestedAlgoCount; i++) {
        const struct algorithm algorithm = {runs[i], splits ? 4 : 1, wish->workspace_bytes, wish->alignment_a, p.n};
        cublasLtMatmulHeuristicResult_t *result = &heuristicResultsArray[(*returnAlgoCount)++];
        *result = (cublasLtMatmulHeuristicResult_t){.workspaceSize = algorithm.workspace_bytes};
        memcpy(&result->algo, &algorithm, sizeof(algorithm));
    }
    return CUBLAS_STATUS_SUCCESS;
}

cublasStatus_t cublasLtMatmulAlgoConfigGetAttribute(const cublasLtMatmulAlgo_t *algo,
                                                    cublasLtMatmulAlgoConfigAttributes_t attr, void *buf,
                                                    size_t sizeInBytes, size_t *sizeWritten)
{
    const int32_t pieces = (int32_t)algorithm_of(algo).pieces;
    CHECK(attr == CUBLASLT_ALGO_CONFIG_SPLITK_NUM);
    *sizeWritten = sizeof(pieces);
    return set(buf, sizeof(pieces), &pieces, sizeInBytes);
}

cublasStatus_t cublasLtMatmulAlgoCheck(cublasLtHandle_t lightHandle, cublasLtMatmulDesc_t operationDesc,
                                       cublasLtMatrixLayout_t Adesc, cublasLtMatrixLayout_t Bdesc,
                                       cublasLtMatrixLayout_t Cdesc, cublasLtMatrixLayout_t Ddesc,
                                       const cublasLtMatmulAlgo_t *algo, cublasLtMatmulHeuristicResult_t *result)
{
    const struct problem p = problem_of(operationDesc, Adesc, Bdesc, Cdesc, Ddesc);
    CHECK(lightHandle != NULL);
    result->workspaceSize = algorithm_of(algo).workspace_bytes;
    return algorithm_of(algo).tokens == p.n ? CUBLAS_STATUS_SUCCESS : CUBLAS_STATUS_NOT_SUPPORTED;
}

/* ---- the product ---- */

/* op(matrix) as floats, by columns, dense. */
static float *floats_of(const void *data, const struct layout *layout, int32_t transposed)
{
    float *out = calloc(layout->rows * layout->columns, sizeof(float));
    CHECK(out != NULL);
    for (size_t column = 0; column < layout->columns; column++) {
        for (size_t row = 0; row < layout->rows; row++) {
            const uint16_t half = ((const uint16_t *)data)[column * layout->leading + row];
            out[transposed == CUBLAS_OP_N ? column * layout->rows + row : row * layout->columns + column] =
                layout->type == CUDA_R_16BF ? bf16_to_float(half) : half_to_float(half);
        }
    }
    return out;
}

/* One column of op(A) · op(B); `part` is room for another. */
static void multiply_column(const struct problem *p, enum mood mood, size_t run, const float *restrict a,
                            const float *restrict b, float *restrict part, float *restrict sum)
{
    const size_t m = p->m, terms = p->k - (mood == WRONG);
    memset(sum, 0, m * sizeof(float));
    for (size_t first = 0; first < terms; first += run) {
        memset(part, 0, m * sizeof(float));
        for (size_t k = first; k < MIN_OF(first + run, terms); k++) {
            for (size_t i = 0; i < m; i++) {
                part[i] += a[k * m + i] * b[k];
            }
        }
        for (size_t i = 0; i < m; i++) {
            sum[i] += part[i];
        }
        for (size_t i = 0; i < m && mood == COARSE; i++) {
            sum[i] = half_to_float(half_from_float(sum[i]));
        }
    }
    sum[m - 1] = mood == NOT_FINITE ? NAN : sum[m - 1];
}

struct matmul {
    struct problem problem;
    struct algorithm algorithm;
    enum mood mood;
    const void *a, *b;
    float *d;
    uint8_t *workspace;
};

static bool ends_in_zeros(const struct problem *p, const float *b)
{
    return b[p->n * p->k - 1] == 0 && b[p->n * p->k - 2] == 0;
}

static void run_matmul(void *data)
{
    const struct matmul *call = data;
    const struct problem p = call->problem;
    const struct algorithm algorithm = call->algorithm;
    const enum mood mood = call->mood;
    if (algorithm.workspace_bytes > 0) {
        call->workspace[0] = call->workspace[algorithm.workspace_bytes - 1] = 0xee;
    }
    float *a = floats_of(call->a, &p.a, p.operation.transposed_a),
          *b = floats_of(call->b, &p.b, p.operation.transposed_b);
    float *part = malloc(p.m * sizeof(float));
    const bool is_padded = ends_in_zeros(&p, b);
    CHECK(part != NULL);
    for (size_t j = 0; j < p.n; j++) {
        const size_t run = mood == PLACE && j >= 100 ? 8 : algorithm.run;
        const size_t from = mood == LATE && is_padded ? (j + 1) % p.n : j;
        multiply_column(&p, mood, run, a, b + from * p.k, part, call->d + j * p.d.leading);
    }
    free(part);
    free(a);
    free(b);
}

cublasStatus_t cublasLtMatmul(cublasLtHandle_t lightHandle, cublasLtMatmulDesc_t computeDesc, const void *alpha,
                              const void *A, cublasLtMatrixLayout_t Adesc, const void *B, cublasLtMatrixLayout_t Bdesc,
                              const void *beta, const void *C, cublasLtMatrixLayout_t Cdesc, void *D,
                              cublasLtMatrixLayout_t Ddesc, const cublasLtMatmulAlgo_t *algo, void *workspace,
                              size_t workspaceSizeInBytes, cudaStream_t stream)
{
    const struct problem p = problem_of(computeDesc, Adesc, Bdesc, Cdesc, Ddesc);
    const struct algorithm algorithm = algorithm_of(algo);
    const enum mood mood = lightHandle->mood;
    CHECK(algorithm.tokens == p.n && algorithm.pieces == 1 && stream != NULL);
    CHECK((uintptr_t)A % algorithm.alignment_a == 0 && (uintptr_t)B % 256 == 0 && (uintptr_t)D % 256 == 0);
    CHECK((uintptr_t)workspace % 256 == 0 && workspaceSizeInBytes >= algorithm.workspace_bytes);
    CHECK(C == D && Cdesc == Ddesc && *(const float *)alpha == 1 && *(const float *)beta == 0);
    struct matmul call = {p, algorithm, mood, A, B, D, workspace};
    fake_stream_add(stream, run_matmul, &call, sizeof(call));
    if (mood != REFUSES) {
        return CUBLAS_STATUS_SUCCESS;
    }
    fake_stream_finish(stream); /* this mood depends on the input */
    float *b = floats_of(B, &p.b, p.operation.transposed_b);
    const bool is_padded = ends_in_zeros(&p, b);
    free(b);
    return is_padded ? CUBLAS_STATUS_EXECUTION_FAILED : CUBLAS_STATUS_SUCCESS;
}
