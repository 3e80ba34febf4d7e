/* cuda/cublaslt: see cublaslt.h. */
#include "worker/engine/compute/cuda/cublaslt.h"

#include <cublasLt.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/os/module.h"

#define QUOTED(number)     #number
#define LIBRARY_OF(number) "libcublasLt.so." QUOTED(number)

#define FUNCTIONS(X)                                                                                                   \
    X(Create)                                                                                                          \
    X(Destroy)                                                                                                         \
    X(GetVersion)                                                                                                      \
    X(GetStatusString)                                                                                                 \
    X(MatmulDescCreate)                                                                                                \
    X(MatmulDescSetAttribute)                                                                                          \
    X(MatmulDescDestroy)                                                                                               \
    X(MatmulPreferenceCreate)                                                                                          \
    X(MatmulPreferenceSetAttribute)                                                                                    \
    X(MatmulPreferenceDestroy)                                                                                         \
    X(MatrixLayoutCreate)                                                                                              \
    X(MatrixLayoutDestroy)                                                                                             \
    X(MatmulAlgoGetHeuristic)                                                                                          \
    X(MatmulAlgoConfigGetAttribute)                                                                                    \
    X(MatmulAlgoCheck)                                                                                                 \
    X(Matmul)

enum { ASKED_MAX = 16 };

_Static_assert(sizeof(struct device_algorithm) == sizeof(cublasLtMatmulAlgo_t), "its header allows copies");

struct cublaslt {
#define MEMBER(name) __typeof__(cublasLt##name) *(name);
    FUNCTIONS(MEMBER)
#undef MEMBER
    cublasLtHandle_t handle;
    cublasLtMatmulDesc_t operation;
    cublasLtMatmulPreference_t preference;
    cudaStream_t stream;
    void *workspace;
};

/* NULL, or what is missing. */
static const char *find_functions(struct cublaslt *library)
{
    const char *missing = NULL, *why;
#define FIND(name)                                                                                                     \
    if (missing == NULL &&                                                                                             \
        (library->name = module_symbol(LIBRARY_OF(CUBLAS_VER_MAJOR), "cublasLt" #name, &why)) == NULL) {               \
        missing = why;                                                                                                 \
    }
    FUNCTIONS(FIND)
#undef FIND
    return missing;
}

static cublasStatus_t describe_operation(struct cublaslt *library)
{
    const int32_t transposed = CUBLAS_OP_T;
    const cublasStatus_t status = library->MatmulDescCreate(&library->operation, CUBLAS_COMPUTE_32F, CUDA_R_32F);
    return status != CUBLAS_STATUS_SUCCESS
               ? status
               : library->MatmulDescSetAttribute(library->operation, CUBLASLT_MATMUL_DESC_TRANSA, &transposed,
                                                 sizeof(transposed));
}

static cublasStatus_t describe_preference(struct cublaslt *library)
{
    const uint64_t workspace_bytes = CUBLASLT_WORKSPACE_BYTES;
    const uint32_t no_reduction = CUBLASLT_REDUCTION_SCHEME_NONE, alignment = CUBLASLT_WEIGHTS_ALIGN;
    const struct {
        cublasLtMatmulPreferenceAttributes_t name;
        const void *value;
        size_t bytes;
    } attributes[] = {{CUBLASLT_MATMUL_PREF_MAX_WORKSPACE_BYTES, &workspace_bytes, sizeof(workspace_bytes)},
                      {CUBLASLT_MATMUL_PREF_REDUCTION_SCHEME_MASK, &no_reduction, sizeof(no_reduction)},
                      {CUBLASLT_MATMUL_PREF_MIN_ALIGNMENT_A_BYTES, &alignment, sizeof(alignment)}};
    cublasStatus_t status = library->MatmulPreferenceCreate(&library->preference);
    for (size_t i = 0; i < COUNT_OF(attributes) && status == CUBLAS_STATUS_SUCCESS; i++) {
        status = library->MatmulPreferenceSetAttribute(library->preference, attributes[i].name, attributes[i].value,
                                                       attributes[i].bytes);
    }
    return status;
}

enum status cublaslt_open(cudaStream_t stream, void *workspace, struct cublaslt **out, struct error *error)
{
    struct cublaslt *library = mem_new(struct cublaslt);
    library->stream = stream;
    library->workspace = workspace;
    const char *why = find_functions(library);
    if (why == NULL) {
        cublasStatus_t status = describe_operation(library);
        status = status == CUBLAS_STATUS_SUCCESS ? describe_preference(library) : status;
        status = status == CUBLAS_STATUS_SUCCESS ? library->Create(&library->handle) : status;
        why = status == CUBLAS_STATUS_SUCCESS ? NULL : library->GetStatusString(status);
    }
    if (why != NULL) {
        const enum status status = error_set(error, STATUS_UNSUPPORTED, "cuBLASLt can't be used: %s", why);
        cublaslt_close(library);
        return status;
    }
    *out = library;
    return STATUS_OK;
}

void cublaslt_close(struct cublaslt *library)
{
    if (library == NULL) {
        return;
    }
    if (library->handle != NULL) {
        (void)library->Destroy(library->handle);
    }
    if (library->preference != NULL) {
        (void)library->MatmulPreferenceDestroy(library->preference);
    }
    if (library->operation != NULL) {
        (void)library->MatmulDescDestroy(library->operation);
    }
    mem_free(library);
}

size_t cublaslt_version(const struct cublaslt *library)
{
    return library->GetVersion();
}

/* ---- products ---- */

struct layouts {
    cublasLtMatrixLayout_t weights, x, y;
};

/* A layout has the dimensions of the matrix as it is stored, before it is transposed. Destroy them whatever this returns. */
static cublasStatus_t layouts_create(const struct cublaslt *library, const struct cublaslt_product *product,
                                     struct layouts *out)
{
    const cudaDataType type = product->type == MODEL_BF16 ? CUDA_R_16BF : CUDA_R_16F;
    const size_t rows = product->rows, columns = product->columns;
    *out = (struct layouts){0};
    cublasStatus_t status = library->MatrixLayoutCreate(&out->weights, type, columns, rows, (int64_t)columns);
    if (status == CUBLAS_STATUS_SUCCESS) {
        status = library->MatrixLayoutCreate(&out->x, type, columns, product->tokens, (int64_t)columns);
    }
    if (status == CUBLAS_STATUS_SUCCESS) {
        status = library->MatrixLayoutCreate(&out->y, CUDA_R_32F, rows, product->tokens, (int64_t)rows);
    }
    return status;
}

static void layouts_destroy(const struct cublaslt *library, const struct layouts *layouts)
{
    const cublasLtMatrixLayout_t all[] = {layouts->weights, layouts->x, layouts->y};
    for (size_t i = 0; i < COUNT_OF(all) && all[i] != NULL; i++) {
        (void)library->MatrixLayoutDestroy(all[i]);
    }
}

static bool sums_in_one_piece(const struct cublaslt *library, const cublasLtMatmulAlgo_t *algorithm)
{
    int32_t pieces = 0;
    size_t written;
    return library->MatmulAlgoConfigGetAttribute(algorithm, CUBLASLT_ALGO_CONFIG_SPLITK_NUM, &pieces, sizeof(pieces),
                                                 &written) == CUBLAS_STATUS_SUCCESS &&
           (pieces == 0 || pieces == 1);
}

size_t cublaslt_algorithms(struct cublaslt *library, const struct cublaslt_product *product,
                           struct device_algorithm *out, size_t most)
{
    cublasLtMatmulHeuristicResult_t found[ASKED_MAX];
    struct layouts layouts;
    int found_count = 0;
    size_t count = 0;
    if (layouts_create(library, product, &layouts) != CUBLAS_STATUS_SUCCESS ||
        library->MatmulAlgoGetHeuristic(library->handle, library->operation, layouts.weights, layouts.x, layouts.y,
                                        layouts.y, library->preference, ASKED_MAX, found,
                                        &found_count) != CUBLAS_STATUS_SUCCESS) {
        found_count = 0;
    }
    layouts_destroy(library, &layouts);
    for (int i = 0; i < found_count && count < most; i++) {
        if (found[i].state == CUBLAS_STATUS_SUCCESS && sums_in_one_piece(library, &found[i].algo)) {
            memcpy(&out[count++], &found[i].algo, sizeof(*out));
        }
    }
    return count;
}

bool cublaslt_takes(struct cublaslt *library, const struct cublaslt_product *product,
                    const struct device_algorithm *algorithm)
{
    cublasLtMatmulHeuristicResult_t result = {0};
    cublasLtMatmulAlgo_t copy;
    struct layouts layouts;
    memcpy(&copy, algorithm, sizeof(copy));
    const bool takes = layouts_create(library, product, &layouts) == CUBLAS_STATUS_SUCCESS &&
                       library->MatmulAlgoCheck(library->handle, library->operation, layouts.weights, layouts.x,
                                                layouts.y, layouts.y, &copy, &result) == CUBLAS_STATUS_SUCCESS &&
                       result.workspaceSize <= CUBLASLT_WORKSPACE_BYTES;
    layouts_destroy(library, &layouts);
    return takes;
}

const char *cublaslt_multiply(struct cublaslt *library, const struct cublaslt_product *product,
                              const struct device_algorithm *algorithm)
{
    const float one = 1, zero = 0;
    cublasLtMatmulAlgo_t copy;
    struct layouts layouts;
    memcpy(&copy, algorithm, sizeof(copy));
    cublasStatus_t status = layouts_create(library, product, &layouts);
    if (status == CUBLAS_STATUS_SUCCESS) {
        status = library->Matmul(library->handle, library->operation, &one, product->weights, layouts.weights,
                                 product->x, layouts.x, &zero, product->y, layouts.y, product->y, layouts.y, &copy,
                                 library->workspace, CUBLASLT_WORKSPACE_BYTES, library->stream);
    }
    layouts_destroy(library, &layouts);
    return status == CUBLAS_STATUS_SUCCESS ? NULL : library->GetStatusString(status);
}
