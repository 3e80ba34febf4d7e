/* kv_batch: see kv_batch.h. A key whose value is nil counts as absent. */
#include "worker/proxy/mirror/kv_batch.h"

#include "base/check.h"
#include "proto/codec_read.h"

enum { DEPTH_MAX = 8 };

/* An event while its keys come, in any order. */
struct reading {
    struct kv_batch_event event;
    bool is_other, is_sparse;
    uint32_t plain_blocks; /* before the first with an image; 0: there is none */
    bool has_adapter, is_our_adapter;
};

static bool read_as(struct cursor *cursor, enum codec_type type, struct codec_item *out)
{
    return codec_read(cursor, out) == STATUS_OK && out->type == type;
}

static bool is_text(const struct codec_item *item, const char *text)
{
    return item->type == CODEC_STR && bytes_equal(item->bytes, bytes_of_text(text));
}

static bool names_our_adapter(const struct codec_item *item)
{
    return item->type == CODEC_STR && bytes_starts_with(item->bytes, BYTES_LITERAL(KV_BATCH_ADAPTER_PREFIX));
}

static bool is_integer(const struct codec_item *item)
{
    return item->type == CODEC_UINT || item->type == CODEC_NEGATIVE;
}

static uint64_t bits_of(const struct codec_item *item)
{
    return item->type == CODEC_UINT ? item->number : (uint64_t)item->negative;
}

/* With EAGLE or MTP, SGLang lists each token in a pair with its successor. */
static bool read_number(struct cursor *items, struct codec_item *out)
{
    struct codec_item successor;
    if (codec_read(items, out) != STATUS_OK)
        return false;
    if (out->type != CODEC_ARRAY)
        return is_integer(out);
    return out->count == 2 && codec_read(items, out) == STATUS_OK && is_integer(out) &&
           codec_read(items, &successor) == STATUS_OK && is_integer(&successor);
}

/* Integers whose bits are at most `max`. */
static bool read_list(const struct codec_item *value, struct cursor items, uint64_t max, struct kv_batch_list *out)
{
    if (value->type != CODEC_ARRAY)
        return false;
    *out = (struct kv_batch_list){items, value->count};
    for (uint32_t i = 0; i < value->count; i++) {
        struct codec_item item;
        if (!read_number(&items, &item) || bits_of(&item) > max)
            return false;
    }
    return true;
}

/* For each block nil, or what else its hash covers. Apart from our adapter's name, a lone string on a chain's first
 * block is the salt. */
static bool read_extra_keys(struct reading *reading, const struct codec_item *value, struct cursor items)
{
    if (value->type != CODEC_ARRAY)
        return false;
    for (uint32_t block = 0; block < value->count && !reading->is_other; block++) {
        struct codec_item keys, salt;
        if (codec_read(&items, &keys) != STATUS_OK)
            return false;
        struct cursor rest = items;
        const bool is_adapted =
            keys.type == CODEC_ARRAY && keys.count > 0 && read_as(&rest, CODEC_STR, &salt) && names_our_adapter(&salt);
        items = is_adapted ? rest : items;
        if (block == 0 && keys.type == CODEC_ARRAY && keys.count == 1U + is_adapted &&
            read_as(&items, CODEC_STR, &salt))
            reading->event.salt = salt.bytes;
        else if (keys.type != CODEC_NIL && !(is_adapted && keys.count == 1)) {
            reading->is_other = block == 0;
            reading->plain_blocks = block;
            break;
        }
    }
    return true;
}

/* `items` stands after `value`: at its first item, if it is an array. False: the value does not fit the key. */
static bool read_field(struct reading *reading, const struct codec_item *key, const struct codec_item *value,
                       struct cursor items)
{
    struct kv_batch_event *event = &reading->event;
    if (is_text(key, "type")) {
        event->type = is_text(value, "BlockStored")        ? KV_BATCH_STORED
                      : is_text(value, "BlockRemoved")     ? KV_BATCH_REMOVED
                      : is_text(value, "AllBlocksCleared") ? KV_BATCH_CLEARED
                                                           : KV_BATCH_OTHER;
    } else if (is_text(key, "block_hashes")) {
        return read_list(value, items, UINT64_MAX, &event->hashes);
    } else if (is_text(key, "token_ids")) {
        /* SGLang has wide hashes for an image's tokens. Cut to 32 bits, they name blocks that no router looks for. */
        return read_list(value, items, INT64_MAX, &event->ids);
    } else if (is_text(key, "extra_keys")) {
        return read_extra_keys(reading, value, items);
    } else if (is_text(key, "parent_block_hash")) {
        event->has_parent = true;
        event->parent = bits_of(value);
        return is_integer(value);
    } else if (is_text(key, "block_size")) {
        event->block_tokens = value->number;
        return value->type == CODEC_UINT && value->number <= UINT32_MAX;
    } else if (is_text(key, "group_idx")) {
        event->group = value->number;
        return value->type == CODEC_UINT;
    } else if (is_text(key, "cache_salt")) {
        event->salt = value->bytes;
        return value->type == CODEC_STR;
    } else if (is_text(key, "medium")) {
        event->is_host = is_text(value, "CPU") || is_text(value, "CPU_PINNED");
        reading->is_other |= !is_text(value, "GPU") && !event->is_host;
    } else if (is_text(key, "kv_cache_spec_kind")) {
        reading->is_sparse =
            is_text(value, "mamba") || is_text(value, "sliding_window") || is_text(value, "sliding_window_mla");
        reading->is_other |=
            !reading->is_sparse && !is_text(value, "full_attention") && !is_text(value, "mla_attention");
    } else if (is_text(key, "kv_cache_spec_sliding_window")) {
        event->window_tokens = value->number;
        return value->type == CODEC_UINT;
    } else if (is_text(key, "lora_id") || is_text(key, "lora_name")) {
        reading->has_adapter = true;
        reading->is_our_adapter |= names_our_adapter(value);
    }
    return true;
}

enum status kv_batch_open(struct bytes payload, struct kv_batch_list *events, struct error *error)
{
    struct cursor cursor = cursor_of(payload);
    struct codec_item batch, list;
    if (!read_as(&cursor, CODEC_ARRAY, &batch) || batch.count < 2 || codec_skip(&cursor, 0) != STATUS_OK ||
        !read_as(&cursor, CODEC_ARRAY, &list))
        return error_set(error, STATUS_INVALID, "A batch of KV events does not start with a time and a list.");
    *events = (struct kv_batch_list){cursor, list.count};
    return STATUS_OK;
}

enum status kv_batch_next(struct kv_batch_list *events, struct kv_batch_event *out, struct error *error)
{
    CHECK(events->left > 0);
    events->left--;
    struct cursor *cursor = &events->cursor;
    struct codec_item map = {0};
    if (!read_as(cursor, CODEC_MAP, &map)) {
        if (map.type == CODEC_ARRAY)
            return error_set(error, STATUS_UNSUPPORTED, "KV events come as arrays, not maps. Upgrade the server.");
        return error_set(error, STATUS_INVALID, "A KV event is not a map.");
    }
    struct reading reading = {.event.type = KV_BATCH_OTHER};
    struct codec_item misfit = {.type = CODEC_NIL};
    for (uint32_t i = 0; i < map.count; i++) {
        struct codec_item key, value;
        const bool has_key = read_as(cursor, CODEC_STR, &key);
        struct cursor items = *cursor;
        if (!has_key || codec_skip(cursor, DEPTH_MAX) != STATUS_OK || codec_read(&items, &value) != STATUS_OK)
            return error_set(error, STATUS_INVALID, "A KV event is damaged or cut short at byte %zu.", cursor->at);
        if (value.type != CODEC_NIL && !read_field(&reading, &key, &value, items))
            misfit = key;
    }
    struct kv_batch_event *event = &reading.event;
    if ((reading.is_other || reading.has_adapter != reading.is_our_adapter) && event->type != KV_BATCH_CLEARED)
        event->type = KV_BATCH_OTHER;
    if (event->type != KV_BATCH_OTHER && misfit.type == CODEC_STR)
        return error_set(error, STATUS_INVALID, "A KV event's %.*s has an unexpected type or range.",
                         (int)misfit.bytes.length, (const char *)misfit.bytes.data);
    if (event->type == KV_BATCH_STORED && reading.is_sparse)
        event->type = KV_BATCH_CHECKPOINTS;
    /* vLLM leaves out the hashes of blocks that it skips, but not their ids. */
    if (event->type == KV_BATCH_STORED && event->ids.left != event->hashes.left * event->block_tokens)
        event->type = KV_BATCH_OTHER;
    if (reading.plain_blocks > 0 && reading.plain_blocks < event->hashes.left) {
        event->hashes.left = reading.plain_blocks;
        event->ids.left = (uint32_t)(reading.plain_blocks * event->block_tokens);
    }
    *out = *event;
    return STATUS_OK;
}

uint64_t kv_batch_number(struct kv_batch_list *list)
{
    struct codec_item item;
    CHECK(list->left > 0 && read_number(&list->cursor, &item));
    list->left--;
    return bits_of(&item);
}
