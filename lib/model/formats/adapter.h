/* model/formats/adapter: a LoRA adapter (Hu et al., 2021), read from a PEFT folder or a GGUF file.
 *
 * An adapter adds scale · B(A·x) to some of a layer's seven products. Whatever else its files ask for is refused by name,
 * since the answers would be wrong without it. The files are read into memory, so that the digest is of the very bytes
 * that are used. Immutable once open. */
#ifndef SHOAL_MODEL_FORMATS_ADAPTER_H
#define SHOAL_MODEL_FORMATS_ADAPTER_H

#include "base/buf.h"
#include "model/desc.h"

enum { ADAPTER_RANK_MAX = 512, ADAPTER_DIGEST_BYTES = 32 };

struct adapter_product {
    size_t layer;
    enum model_role role;
    struct model_tensor a, b; /* [rank, inputs] and [outputs, rank]; F32, F16 or BF16 */
    float scale;
};

struct adapter {
    uint8_t digest[ADAPTER_DIGEST_BYTES]; /* BLAKE2b of its files' SHA-256 sums, so that their list gives it, too */
    const struct family *family;          /* that a GGUF names; NULL: a folder, whose q and k lie in halves */
    struct adapter_product *products;
    size_t products_count;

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
/* Whether it has the shapes of that model, which may lack its weights. */
MUST_CHECK enum status adapter_check(const struct adapter *adapter, const struct model_desc *base, struct error *error);
void adapter_close(struct adapter *adapter); /* NULL is fine */

#endif
