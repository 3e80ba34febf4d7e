/* gguf_write: see gguf_write.h. The layout is the one that gguf.c reads. */
#include "model/gguf_write.h"

#define TYPE_NUMBER(name, number, block, block_bytes) number,
static const uint32_t TYPE_NUMBERS[MODEL_TYPE_COUNT] = {MODEL_TYPES(TYPE_NUMBER)};

void gguf_list_init(struct gguf_list *list)
{
    *list = (struct gguf_list){0};
    buf_init(&list->bytes, GGUF_WRITE_HEAD_MAX);
}

void gguf_list_free(struct gguf_list *list)
{
    buf_free(&list->bytes);
}

static void append_u64(struct buf *out, uint64_t value)
{
    buf_append_u32le(out, (uint32_t)value);
    buf_append_u32le(out, (uint32_t)(value >> 32));
}

void gguf_append_f32(struct buf *out, float value)
{
    uint32_t bits = 0;
    memcpy(&bits, &value, sizeof(bits));
    buf_append_u32le(out, bits);
}

void gguf_append_string(struct buf *out, struct bytes value)
{
    append_u64(out, value.length);
    buf_append_bytes(out, value);
}

static struct buf *begin_value(struct gguf_list *values, const char *prefix, const char *key, enum gguf_type type)
{
    append_u64(&values->bytes, strlen(prefix) + 1 + strlen(key));
    buf_printf(&values->bytes, "%s.%s", prefix, key);
    buf_append_u32le(&values->bytes, type);
    values->count++;
    return &values->bytes;
}

void gguf_put_u32(struct gguf_list *values, const char *prefix, const char *key, uint64_t value)
{
    buf_append_u32le(begin_value(values, prefix, key, GGUF_U32), (uint32_t)value);
}

void gguf_put_i32(struct gguf_list *values, const char *prefix, const char *key, int32_t value)
{
    buf_append_u32le(begin_value(values, prefix, key, GGUF_I32), (uint32_t)value);
}

void gguf_put_f32(struct gguf_list *values, const char *prefix, const char *key, double value)
{
    gguf_append_f32(begin_value(values, prefix, key, GGUF_F32), (float)value);
}

void gguf_put_bool(struct gguf_list *values, const char *prefix, const char *key, bool value)
{
    buf_append_u8(begin_value(values, prefix, key, GGUF_BOOL), value);
}

void gguf_put_string(struct gguf_list *values, const char *prefix, const char *key, struct bytes value)
{
    gguf_append_string(begin_value(values, prefix, key, GGUF_STRING), value);
}

void gguf_put_array(struct gguf_list *values, const char *prefix, const char *key, enum gguf_type element,
                    uint64_t count)
{
    buf_append_u32le(begin_value(values, prefix, key, GGUF_ARRAY), element);
    append_u64(&values->bytes, count);
}

void gguf_put_copy(struct gguf_list *values, struct bytes key, const struct gguf_value *value)
{
    struct buf *out = &values->bytes;
    gguf_append_string(out, key);
    buf_append_u32le(out, value->type);
    if (value->type == GGUF_ARRAY) {
        buf_append_u32le(out, value->element);
        append_u64(out, value->count);
    } else if (value->type == GGUF_STRING) {
        append_u64(out, value->raw.length);
    }
    buf_append_bytes(out, value->raw);
    values->count++;
}

uint64_t gguf_tensor_bytes(enum model_type type, size_t rows, size_t columns)
{
    return rows * (columns / model_type_block(type)) * model_type_block_bytes(type);
}

uint64_t gguf_padded(uint64_t bytes)
{
    return (bytes + GGUF_WRITE_ALIGNMENT - 1) / GGUF_WRITE_ALIGNMENT * GGUF_WRITE_ALIGNMENT;
}

void gguf_put_tensor(struct gguf_list *tensors, const char *name, enum model_type type, size_t depth, size_t rows,
                     size_t columns)
{
    struct buf *out = &tensors->bytes;
    gguf_append_string(out, bytes_of_text(name));
    buf_append_u32le(out, depth > 0 ? 3 : rows > 1 ? 2 : 1);
    append_u64(out, columns);
    if (depth > 0 || rows > 1) {
        append_u64(out, rows);
    }
    if (depth > 0) {
        append_u64(out, depth);
    }
    buf_append_u32le(out, TYPE_NUMBERS[type]);
    append_u64(out, tensors->weights_bytes);
    tensors->weights_bytes += gguf_padded(gguf_tensor_bytes(type, (depth > 0 ? depth : 1) * rows, columns));
    tensors->count++;
}

void gguf_write_head(const struct gguf_list *values, const struct gguf_list *tensors, struct buf *out)
{
    static const uint8_t zeros[GGUF_WRITE_ALIGNMENT];
    buf_append_text(out, "GGUF");
    buf_append_u32le(out, 3);
    append_u64(out, tensors->count);
    append_u64(out, values->count);
    buf_append_bytes(out, buf_bytes(&values->bytes));
    buf_append_bytes(out, buf_bytes(&tensors->bytes));
    buf_append(out, zeros, gguf_padded(out->length) - out->length);
}
