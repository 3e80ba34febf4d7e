/* model/gguf_write: the head of a GGUF file (v3): typed metadata, then the table of tensors. The caller writes the weights
 * after it, each padded to GGUF_WRITE_ALIGNMENT. Pure. */
#ifndef SHOAL_MODEL_GGUF_WRITE_H
#define SHOAL_MODEL_GGUF_WRITE_H

#include "base/buf.h"
#include "model/gguf.h"

enum { GGUF_WRITE_ALIGNMENT = 32, GGUF_WRITE_HEAD_MAX = 1 << 30 };

/* One of the head's two lists. */
struct gguf_list {
    struct buf bytes;
    uint64_t count;
    uint64_t weights_bytes; /* of tensors, with padding */
};

void gguf_list_init(struct gguf_list *list);
void gguf_list_free(struct gguf_list *list);

/* Keys begin with `prefix` and a point. */
void gguf_put_u32(struct gguf_list *values, const char *prefix, const char *key, uint64_t value);
void gguf_put_i32(struct gguf_list *values, const char *prefix, const char *key, int32_t value);
void gguf_put_f32(struct gguf_list *values, const char *prefix, const char *key, double value);
void gguf_put_bool(struct gguf_list *values, const char *prefix, const char *key, bool value);
void gguf_put_string(struct gguf_list *values, const char *prefix, const char *key, struct bytes value);
/* The caller appends `count` elements to values->bytes. */
void gguf_put_array(struct gguf_list *values, const char *prefix, const char *key, enum gguf_type element,
                    uint64_t count);
void gguf_append_f32(struct buf *out, float value);
void gguf_append_string(struct buf *out, struct bytes value);
/* A value as it was read from another file. */
void gguf_put_copy(struct gguf_list *values, struct bytes key, const struct gguf_value *value);

/* Bytes that such a tensor takes in the file: without padding, and with it. */
uint64_t gguf_tensor_bytes(enum model_type type, size_t rows, size_t columns);
uint64_t gguf_padded(uint64_t bytes);
/* `depth` matrices of that shape; 0: it has no third dimension. */
void gguf_put_tensor(struct gguf_list *tensors, const char *name, enum model_type type, size_t depth, size_t rows,
                     size_t columns);

/* Appends the whole head, padded. */
void gguf_write_head(const struct gguf_list *values, const struct gguf_list *tensors, struct buf *out);

#endif
