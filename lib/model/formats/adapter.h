/* model/formats/adapter: a LoRA adapter (Hu et al., 2021), read from a PEFT folder or a GGUF file.
 *
 * An adapter adds scale · B(A·x) to some of the layers' products. Whatever else its files ask for is refused by name,
 * since the answers would be wrong without it. The files are read into memory, so that the digest is of the very bytes
 * that are used. Immutable once open. */
#ifndef SHOAL_MODEL_FORMATS_ADAPTER_H
#define SHOAL_MODEL_FORMATS_ADAPTER_H

#include "base/arena.h"
#include "base/buf.h"
#include "model/desc.h"

enum { ADAPTER_RANK_MAX = 512, ADAPTER_DIGEST_BYTES = 32 };

/* A matrix that the adapter changes, as its file has it. */
struct adapter_module {
    size_t layer;
    char name[64];            /* of the base's tensor, after the layer's number */
    struct model_tensor a, b; /* F32, F16 or BF16 */
    double alpha;
    size_t rank;        /* that the configuration gives; 0: the shapes tell */
    bool is_stabilised; /* alpha is divided by the rank's root */
    bool is_parameter;  /* one of PEFT's target_parameters, which may be all of a layer's experts */
};

/* What it adds to one of a base's products. */
struct adapter_product {
    size_t layer;
    enum model_role role;
    size_t index;             /* in the role's stack */
    struct model_tensor a, b; /* views: [rank, inputs] and [outputs, rank] */
    float scale;
};

struct adapter_fit {
    struct adapter_product *products;
    size_t count, capacity;
    enum model_rope_layout rope_layout; /* of B's rows */
    struct arena copies;
};

struct adapter {
    uint8_t digest[ADAPTER_DIGEST_BYTES]; /* BLAKE2b of its files' SHA-256 sums, so that their list gives it, too */
    const struct family *family;          /* that a GGUF names; NULL: a folder */
    struct adapter_module *modules;
    size_t modules_count;

    struct buf file; /* what they point into; private */
};

/* Whether the path has an adapter rather than a model. */
bool adapter_is_at(const char *path);
/* Where a node's folder of adapters has the one with that digest; mem_free. */
char *adapter_place(const char *folder, const uint8_t digest[ADAPTER_DIGEST_BYTES]);
/* The size of the file with its weights, which is about the memory that it takes; 0: there is none. */
uint64_t adapter_bytes_at(const char *path);
/* With a `digest`, CORRUPT: the files are others. */
MUST_CHECK enum status adapter_open(const char *path, const uint8_t *digest, struct adapter **out, struct error *error);
/* From adapter_config.json and adapter_model.safetensors, or from a GGUF and no `config`. `weights` must outlive it. */
MUST_CHECK enum status adapter_read(struct bytes config, struct bytes weights, struct adapter **out,
                                    struct error *error);
/* The base was opened with its weights, which are not read. The adapter must outlive *out, which is to be freed in any case. */
MUST_CHECK enum status adapter_fit(const struct adapter *adapter, const struct model_desc *base,
                                   struct adapter_fit *out, struct error *error);
void adapter_fit_free(struct adapter_fit *fit);
/* Whether it fits. */
MUST_CHECK enum status adapter_check(const struct adapter *adapter, const struct model_desc *base, struct error *error);
void adapter_close(struct adapter *adapter); /* NULL is fine */

#endif
