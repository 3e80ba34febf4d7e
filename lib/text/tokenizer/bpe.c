/* bpe: the tables, and pieces by them.
 *
 * `merges` maps a pair of ids to its merge, `words` a token's text to its id; both are flat open-addressing tables,
 * filled once. Most pairs don't merge: a bitmap by the pair's hash, small enough for a core's own cache, answers that
 * without the table, and pairs of single bytes have a table of their own. A piece that isn't one token by itself is cut
 * where no merge reaches across (text/tokenizer/bpe_cuts) before it is merged.
 */
#include "text/tokenizer/bpe.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "text/tokenizer/alphabet.h"
#include "text/tokenizer/bpe_table.h"

enum { WHOLE_MAX = 16, AFFIXED_IDS_MAX = 64 << 20 };

static size_t table_size(size_t count)
{
    size_t size = 16;
    while (size < count * 2)
        size *= 2;
    return size;
}

/* ---- words -------------------------------------------------------------------------------------------------- */

static bool is_model_token(const struct vocab_token *token)
{
    return token->kind != VOCAB_UNUSED && token->kind != VOCAB_BYTE;
}

static inline uint64_t check_of(struct bytes word, uint64_t hash)
{
    return word.length > 8 ? hash : word_hash_load(word.data, word.length);
}

static inline bool is_at(const struct bpe *bpe, const struct word_slot *slot, struct bytes word, uint64_t check)
{
    if (slot->check != check || slot->length != MIN_OF(word.length, (size_t)UINT16_MAX))
        return false;
    if (word.length <= 8)
        return true;
    struct bytes key = bpe->keys[slot->id_plus_1 - 1];
    return key.length == word.length && word_hash_same(key.data, word.data, word.length);
}

/* NULL: it is no token. */
static struct word_slot *find_slot(const struct bpe *bpe, struct bytes word)
{
    uint64_t hash = word_hash(word), check = check_of(word, hash);
    for (size_t i = hash & bpe->words_mask;; i = (i + 1) & bpe->words_mask) {
        struct word_slot *slot = &bpe->words[i];
        if (slot->id_plus_1 == 0)
            return NULL;
        if (is_at(bpe, slot, word, check))
            return slot;
    }
}

static uint32_t find_word(const struct bpe *bpe, struct bytes word)
{
    const struct word_slot *slot = find_slot(bpe, word);
    return slot == NULL ? NO_ID : slot->id_plus_1 - 1;
}

/* Of equal texts a normal token is preferred, then the lower id. */
static void put_word(struct bpe *bpe, uint32_t id)
{
    bool normal = bpe->vocab->tokens[id].kind == VOCAB_NORMAL;
    struct bytes word = bpe->keys[id];
    uint64_t hash = word_hash(word), check = check_of(word, hash);
    for (size_t i = hash & bpe->words_mask;; i = (i + 1) & bpe->words_mask) {
        struct word_slot *slot = &bpe->words[i];
        if (slot->id_plus_1 == 0) {
            *slot = (struct word_slot){.check = check,
                                       .id_plus_1 = id + 1,
                                       .length = (uint16_t)MIN_OF(word.length, (size_t)UINT16_MAX),
                                       .reach = normal ? REACH_UNKNOWN : REACH_OTHER};
            return;
        }
        if (!is_at(bpe, slot, word, check))
            continue;
        if (slot->reach == REACH_OTHER && normal) {
            slot->id_plus_1 = id + 1;
            slot->reach = REACH_UNKNOWN;
        }
        return;
    }
}

/* The code point of two bytes of UTF-8. */
static uint32_t two_byte_point(const uint8_t *bytes)
{
    return (bytes[0] & 0x1fU) << 6 | (bytes[1] & 0x3fU);
}

static void find_two_bytes(struct bpe *bpe)
{
    for (uint32_t point = 0; point < COUNT_OF(bpe->two_bytes); point++) {
        const uint8_t bytes[2] = {(uint8_t)(0xc0 | point >> 6), (uint8_t)(0x80 | (point & 0x3f))};
        bpe->two_bytes[point] = find_slot(bpe, bytes_of(bytes, sizeof(bytes)));
    }
}

static void build_words(struct bpe *bpe)
{
    const struct vocab *vocab = bpe->vocab;
    size_t size = table_size(vocab->count);
    bpe->words = mem_alloc_table(size, sizeof *bpe->words);
    bpe->words_mask = size - 1;
    bpe->keys = mem_alloc_table(vocab->count, sizeof *bpe->keys);
    for (size_t i = 0; i < COUNT_OF(bpe->byte_ids); i++)
        bpe->byte_ids[i] = NO_ID;
    for (uint32_t id = 0; id < vocab->count; id++) {
        const struct vocab_token *token = &vocab->tokens[id];
        if (bpe->spm && token->kind == VOCAB_BYTE && token->bytes.length == 1)
            bpe->byte_ids[token->bytes.data[0]] = id;
        bpe->keys[id] = bpe->spm || token->bytes.length == 0 ? token->piece : token->bytes;
        if (is_model_token(token) && bpe->keys[id].length > 0)
            put_word(bpe, id);
    }
    for (unsigned byte = 0; byte < 256 && !bpe->spm; byte++) {
        uint8_t key = (uint8_t)byte;
        uint32_t id = find_word(bpe, bytes_of(&key, 1));
        if (id != NO_ID && vocab->tokens[id].kind == VOCAB_NORMAL)
            bpe->byte_ids[byte] = id;
    }
    find_two_bytes(bpe);
}

/* ---- merges ------------------------------------------------------------------------------------------------- */

/* A token that stands for other text than its key: the unknown one, or a byte's. */
static bool stands_in(const struct bpe *bpe, uint32_t id)
{
    const struct vocab_token *token = &bpe->vocab->tokens[id];
    return (int32_t)id == bpe->from->unk_id || (bpe->spm ? token->kind == VOCAB_BYTE : token->bytes.length == 0) ||
           bpe->keys[id].length == 0;
}

/* Of equal pairs the last counts, as in the reference. */
static void put_merge(struct bpe *bpe, uint32_t left, uint32_t right, uint32_t number, uint32_t merged)
{
    uint64_t hash = hash_pair(left, right), slot = slot_of(left, right);
    size_t i = hash & bpe->merges_mask, bit = (size_t)(hash >> 32) & bpe->maybe_mask;
    while (bpe->merges[i] != NO_SLOT && bpe->merges[i] >> MERGE_BITS != slot >> MERGE_BITS)
        i = (i + 1) & bpe->merges_mask;
    uint8_t kind = bpe->vocab->tokens[merged].kind;
    bool control = kind == VOCAB_CONTROL || kind == VOCAB_UNKNOWN;
    bpe->merges[i] = slot | number;
    bpe->maybe[bit / 64] |= (uint64_t)1 << bit % 64;
    bpe->merged[number] = merged | (control ? (uint32_t)CONTROL_BIT : 0);
    bpe->control_merges = bpe->control_merges || control;
    if (stands_in(bpe, left) || stands_in(bpe, right))
        bpe->cuts.never = true;
    else
        bpe_cuts_put(&bpe->cuts, bpe->keys[left], bpe->keys[right]);
}

static enum status make_merges(struct bpe *bpe, size_t count, struct error *error)
{
    if (count > MERGES_MAX)
        return error_set(error, STATUS_LIMIT, "%s has more than %d merges", bpe->from->source_name, MERGES_MAX);
    size_t size = table_size(count - count / 4), bits = table_size(count * 4);
    bpe->merges = mem_alloc_table(size, sizeof *bpe->merges);
    bpe->merges_mask = size - 1;
    memset(bpe->merges, 0xff, size * sizeof *bpe->merges);
    bits = MAX_OF(bits, (size_t)64);
    bpe->maybe = mem_new_array(uint64_t, bits / 64);
    bpe->maybe_mask = bits - 1;
    bpe->merged = mem_new_array(uint32_t, count);
    bpe->ranks_count = count;
    bpe_cuts_init(&bpe->cuts, count);
    return STATUS_OK;
}

static enum status build_ranked_merges(struct bpe *bpe, struct error *error)
{
    const struct vocab_tokenizer *from = bpe->from;
    enum status status = make_merges(bpe, from->merges_count, error);
    if (status != STATUS_OK)
        return status;
    for (size_t i = 0; i < from->merges_count; i++) {
        const struct vocab_merge *merge = &from->merges[i];
        if (merge->left >= bpe->vocab->count || merge->right >= bpe->vocab->count || merge->merged >= bpe->vocab->count)
            return error_set(error, STATUS_INVALID, "merge %zu of %s names an id beyond the vocabulary", i,
                             from->source_name);
        put_merge(bpe, merge->left, merge->right, (uint32_t)i, merge->merged);
    }
    return STATUS_OK;
}

struct scored {
    float score;
    uint32_t id;
};

static int compare_scored(const void *a, const void *b)
{
    const struct scored *x = a, *y = b;
    if (x->score != y->score)
        return x->score > y->score ? -1 : 1;
    return x->id < y->id ? -1 : x->id > y->id;
}

static size_t next_point(struct bytes text, size_t at)
{
    do
        at++;
    while (at < text.length && (text.data[at] & 0xc0) == 0x80);
    return at;
}

/* Every way to cut a token's text into two tokens is a merge; equal scores rank equal, so that the leftmost pair wins
 * as in SentencePiece. Called twice: to count (put = false), then to fill. */
static size_t scored_merges(struct bpe *bpe, const struct scored *order, size_t count, bool put)
{
    size_t found = 0;
    uint32_t rank = 0;
    for (size_t i = 0; i < count; i++) {
        if (i > 0 && order[i].score != order[i - 1].score)
            rank++;
        struct bytes key = bpe->keys[order[i].id];
        for (size_t cut = next_point(key, 0); cut < key.length; cut = next_point(key, cut)) {
            uint32_t left = find_word(bpe, bytes_of(key.data, cut));
            uint32_t right = left == NO_ID ? NO_ID : find_word(bpe, bytes_of(key.data + cut, key.length - cut));
            if (right == NO_ID)
                continue;
            if (put) {
                bpe->ranks[found] = rank;
                put_merge(bpe, left, right, (uint32_t)found, order[i].id);
            }
            found++;
        }
    }
    return found;
}

static enum status build_scored_merges(struct bpe *bpe, struct error *error)
{
    const struct vocab *vocab = bpe->vocab;
    struct scored *order = mem_new_array(struct scored, vocab->count);
    size_t count = 0;
    for (uint32_t id = 0; id < vocab->count; id++) {
        const struct vocab_token *token = &vocab->tokens[id];
        if (token->kind != VOCAB_NORMAL || token->piece.length == 0 || token->score != token->score)
            continue;
        if (token->piece.length > SCORED_PIECE_MAX) {
            mem_free(order);
            return error_set(error, STATUS_LIMIT, "token %u of %s has %zu bytes, more than %d", id,
                             bpe->from->source_name, token->piece.length, SCORED_PIECE_MAX);
        }
        if (find_word(bpe, bpe->keys[id]) == id)
            order[count++] = (struct scored){.score = token->score, .id = id};
    }
    qsort(order, count, sizeof *order, compare_scored);
    size_t merges = scored_merges(bpe, order, count, false);
    enum status status = make_merges(bpe, merges, error);
    if (status == STATUS_OK) {
        bpe->ranks = mem_new_array(uint32_t, merges);
        bpe->ranks_count = MAX_OF(merges, count); /* every score may be a rank, also one that no merge has */
        scored_merges(bpe, order, count, true);
    }
    mem_free(order);
    return status;
}

/* Every character of GPT-2's alphabet is a token, and the model sees no other. */
static bool spelled_in_full(const struct bpe *bpe)
{
    const struct vocab_rules *pre = &bpe->from->pre_tokenizers, *before = &bpe->from->normalizers;
    bool spelled = pre->count > 0
                       ? pre->list[pre->count - 1].kind == RULE_BYTE_LEVEL
                       : before->count > 0 && before->list[before->count - 1].kind == RULE_BYTES_AS_CHARACTERS;
    struct buf character;
    buf_init(&character, 8);
    for (unsigned byte = 0; byte < 256 && spelled; byte++) {
        buf_clear(&character);
        alphabet_append((uint8_t)byte, &character);
        uint32_t id = find_word(bpe, buf_bytes(&character));
        spelled = id != NO_ID && bpe->vocab->tokens[id].kind == VOCAB_NORMAL;
    }
    buf_free(&character);
    return spelled;
}

/* Whether every character makes a symbol, if only the unknown one: where some make none, what stands around them comes
 * together. */
static bool drops_nothing(const struct bpe *bpe)
{
    bool bytes = !bpe->spm || bpe->from->byte_fallback;
    for (size_t i = 0; i < COUNT_OF(bpe->byte_ids) && bytes; i++)
        bytes = bpe->byte_ids[i] != NO_ID;
    return bytes || bpe->from->unk_id >= 0 || (bpe->spm && spelled_in_full(bpe));
}

static void build_byte_ranks(struct bpe *bpe)
{
    if (bpe->spm || bpe->control_merges)
        return;
    bpe->byte_ranks = mem_new_array(uint32_t, 1 << 16);
    for (unsigned pair = 0; pair < 1 << 16; pair++) {
        uint32_t left = bpe->byte_ids[pair >> 8], right = bpe->byte_ids[pair & 255];
        bpe->byte_ranks[pair] = left == NO_ID || right == NO_ID ? NO_RANK : pair_rank(bpe, left, right, true);
    }
}

enum status bpe_new(const struct vocab *vocab, const struct vocab_tokenizer *from, struct bpe **out,
                    struct error *error)
{
    if (vocab->count == 0 || vocab->count > 1 << ID_BITS)
        return error_set(error, STATUS_INVALID, "%s has %zu tokens", from->source_name, vocab->count);
    if (from->unk_id >= 0 && (size_t)from->unk_id >= vocab->count)
        return error_set(error, STATUS_INVALID, "the unknown token's id of %s is beyond the vocabulary",
                         from->source_name);
    struct bpe *bpe = mem_new(struct bpe);
    bpe->vocab = vocab;
    bpe->from = from;
    bpe->spm = from->model == VOCAB_MODEL_BPE_SPM;
    build_words(bpe);
    enum status status = from->merge_by_score ? build_scored_merges(bpe, error) : build_ranked_merges(bpe, error);
    if (status != STATUS_OK) {
        bpe_free(bpe);
        return status;
    }
    build_byte_ranks(bpe);
    /* With affixes a part would look like a word of its own. */
    bpe->cuts.never = bpe->cuts.never || from->continuing.length + from->word_end.length > 0 || !drops_nothing(bpe);
    *out = bpe;
    return STATUS_OK;
}

void bpe_free(struct bpe *bpe)
{
    if (bpe == NULL)
        return;
    mem_free(bpe->merges);
    mem_free(bpe->merged);
    mem_free(bpe->ranks);
    mem_free(bpe->maybe);
    mem_free(bpe->byte_ranks);
    bpe_cuts_free(&bpe->cuts);
    mem_free(bpe->words);
    mem_free(bpe->keys);
    mem_free(bpe);
}

void bpe_scratch_free(struct bpe_scratch *scratch)
{
    mem_free(scratch->ids);
    mem_free(scratch->symbols);
    mem_free(scratch->heap);
    mem_free(scratch->ranked);
    mem_free(scratch->last);
    mem_free(scratch->places);
    mem_free(scratch->late);
    word_cache_free(&scratch->cache);
    *scratch = (struct bpe_scratch){0};
}

/* ---- encoding ----------------------------------------------------------------------------------------------- */

static void reserve_ids(struct bpe_scratch *scratch, size_t count)
{
    ARRAY_RESERVE(scratch->ids, scratch->capacity, count);
}

static bool is_control(const struct bpe *bpe, uint32_t id)
{
    uint8_t kind = bpe->vocab->tokens[id].kind;
    return kind == VOCAB_CONTROL || kind == VOCAB_UNKNOWN;
}

static size_t byte_symbols(const struct bpe *bpe, struct bytes piece, bool *after_unknown, uint32_t *ids)
{
    size_t count = 0;
    for (size_t i = 0; i < piece.length; i++) {
        uint32_t id = bpe->byte_ids[piece.data[i]];
        if (id == NO_ID && bpe->from->unk_id >= 0) {
            id = (uint32_t)bpe->from->unk_id;
            if (bpe->from->fuse_unk && *after_unknown)
                continue;
        }
        *after_unknown = (int32_t)id == bpe->from->unk_id;
        if (id != NO_ID) /* without an unknown token the references drop what the vocabulary lacks */
            ids[count++] = id;
    }
    return count;
}

/* Appends a character without a token of its own: its bytes', if all are there, else the unknown token. */
static size_t fall_back(const struct bpe *bpe, struct bytes character, bool *after_unknown, uint32_t *ids, size_t count)
{
    bool whole = bpe->from->byte_fallback;
    for (size_t i = 0; i < character.length && whole; i++)
        whole = bpe->byte_ids[character.data[i]] != NO_ID;
    if (whole) {
        *after_unknown = false;
        for (size_t i = 0; i < character.length; i++)
            ids[count++] = bpe->byte_ids[character.data[i]];
        return count;
    }
    if (bpe->from->unk_id < 0 || (*after_unknown && bpe->from->fuse_unk))
        return count;
    *after_unknown = true;
    ids[count++] = (uint32_t)bpe->from->unk_id;
    return count;
}

/* A character as the vocabulary spells it at its place in the word. */
static struct bytes with_affixes(const struct bpe *bpe, struct bytes character, bool first, bool last,
                                 struct buf *spelled)
{
    struct bytes prefix = bpe->from->continuing, suffix = bpe->from->word_end;
    if (prefix.length + suffix.length == 0)
        return character;
    buf_clear(spelled);
    if (!first)
        buf_append_bytes(spelled, prefix);
    buf_append_bytes(spelled, character);
    if (last)
        buf_append_bytes(spelled, suffix);
    return buf_bytes(spelled);
}

static size_t spm_symbols(const struct bpe *bpe, struct bytes piece, bool control, bool *after_unknown, uint32_t *ids)
{
    size_t count = 0;
    struct buf spelled;
    buf_init(&spelled, 1 << 10);
    for (size_t at = 0; at < piece.length;) {
        size_t end = next_point(piece, at);
        struct bytes character =
            with_affixes(bpe, bytes_of(piece.data + at, end - at), at == 0, end == piece.length, &spelled);
        uint32_t id = find_word(bpe, character);
        if (id != NO_ID && (control || !is_control(bpe, id))) {
            ids[count++] = id;
            *after_unknown = false;
        } else {
            count = fall_back(bpe, character, after_unknown, ids, count);
        }
        at = end;
    }
    buf_free(&spelled);
    return count;
}

/* One part of a piece; *after_unknown: the part in front of it ends with the unknown token. */
struct part {
    struct bytes text;
    bool whole; /* it is all of the piece, whose caller keeps what it gives */
    bool control;
    bool *after_unknown;
};

/* How many ids a byte of text may become: a character that falls back does so with what was put to it. */
static size_t ids_a_byte(const struct bpe *bpe)
{
    return bpe->from->byte_fallback ? 1 + bpe->from->continuing.length + bpe->from->word_end.length : 1;
}

/* Merges the part in scratch->ids; returns how many are left. */
static size_t merge_part(const struct bpe *bpe, struct bpe_scratch *scratch, const struct part *part)
{
    uint32_t ranks[SCAN_MAX];
    struct bytes text = part->text;
    reserve_ids(scratch, text.length * ids_a_byte(bpe));
    uint32_t *ids = scratch->ids;
    size_t count = bpe->spm ? spm_symbols(bpe, text, part->control, part->after_unknown, ids)
                            : byte_symbols(bpe, text, part->after_unknown, ids);
    if (count < 2)
        return count;
    if (bpe->byte_ranks == NULL || count != text.length || count > SCAN_MAX)
        return bpe_merge(bpe, scratch, count, part->control);
    for (size_t i = 0; i + 1 < count; i++)
        ranks[i] = bpe->byte_ranks[text.data[i] << 8 | text.data[i + 1]];
    return bpe_merge_ranked(bpe, ids, ranks, count, part->control);
}

static uint8_t reach_of(const struct word_slot *slot)
{
    return slot == NULL ? REACH_NO : atomic_load_explicit(&slot->reach, memory_order_relaxed);
}

/* The token whose text is the whole word, if a piece may be it; or NULL. */
static struct word_slot *find_normal(const struct bpe *bpe, struct bytes word)
{
    struct word_slot *slot = find_slot(bpe, word);
    return reach_of(slot) == REACH_OTHER ? NULL : slot;
}

static enum status push_all(const uint32_t *ids, size_t count, struct ids *out)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; i < count && status == STATUS_OK; i++)
        status = ids_push(out, ids[i]);
    return status;
}

/* What a part gives is kept, as it is where no unknown token in front of it can fuse with its first. */
static enum status encode_part(const struct bpe *bpe, struct bpe_scratch *scratch, const struct part *part,
                               struct ids *out)
{
    if (part->text.length == 2 && (part->text.data[0] & 0xe0) == 0xc0) {
        const struct word_slot *slot = bpe->two_bytes[two_byte_point(part->text.data)];
        if (reach_of(slot) == REACH_YES) {
            *part->after_unknown = false;
            return ids_push(out, slot->id_plus_1 - 1);
        }
    }
    bool known = false, fuses = *part->after_unknown && bpe->from->fuse_unk;
    struct word_cache_entry *entry =
        part->whole ? NULL : word_cache_find(&scratch->cache, part->text, part->control, &known);
    if (known && fuses && entry->unknown && entry->count == 1)
        return STATUS_OK; /* nothing but unknown: it is the same token still */
    if (known && !fuses) {
        *part->after_unknown = entry->unknown;
        return push_all(entry->ids, entry->count, out);
    }
    struct word_slot *slot = find_normal(bpe, part->text);
    uint8_t reach = reach_of(slot);
    uint32_t word = slot == NULL ? NO_ID : slot->id_plus_1 - 1;
    const uint32_t *ids = &word;
    size_t count = 1;
    if (reach == REACH_YES) {
        *part->after_unknown = false;
    } else {
        count = merge_part(bpe, scratch, part);
        ids = scratch->ids;
    }
    if (reach == REACH_UNKNOWN) {
        reach = count == 1 && ids[0] == word ? REACH_YES : REACH_NO;
        atomic_store_explicit(&slot->reach, reach, memory_order_relaxed);
    }
    if (entry != NULL && !fuses && word_cache_put(entry, part->text, part->control, ids, count))
        entry->unknown = *part->after_unknown;
    return push_all(ids, count, out);
}

static enum status encode_piece(const struct bpe *bpe, struct bpe_scratch *scratch, struct bytes piece, bool control,
                                bool *after_unknown, struct ids *out)
{
    struct part part = {.control = control, .after_unknown = after_unknown};
    if (bpe->from->ignore_merges || piece.length <= WHOLE_MAX) { /* most short pieces are one token */
        const struct word_slot *slot = find_normal(bpe, piece);
        if (slot != NULL && (bpe->from->ignore_merges || reach_of(slot) == REACH_YES))
            return ids_push(out, slot->id_plus_1 - 1);
    }
    enum status status = STATUS_OK;
    for (size_t at = 0; at < piece.length && status == STATUS_OK; at += part.text.length) {
        part.text = bytes_of(piece.data + at, bpe_cuts_next(&bpe->cuts, piece, at) - at);
        part.whole = part.text.length == piece.length;
        status = encode_part(bpe, scratch, &part, out);
    }
    return status;
}

enum status bpe_encode(const struct bpe *bpe, struct bpe_scratch *scratch, struct bytes piece, bool control,
                       struct ids *out)
{
    bool known = false, after_unknown = false;
    size_t before = out->count;
    CHECK(piece.length <= BPE_PIECE_MAX);
    if (piece.length == 0)
        return STATUS_OK;
    if (ids_a_byte(bpe) > 1 && piece.length > AFFIXED_IDS_MAX / ids_a_byte(bpe))
        return STATUS_LIMIT;
    struct word_cache_entry *entry = word_cache_find(&scratch->cache, piece, control, &known);
    if (known)
        return push_all(entry->ids, entry->count, out);
    enum status status = encode_piece(bpe, scratch, piece, control, &after_unknown, out);
    if (entry != NULL && status == STATUS_OK && out->count > before && /* without any ids there may be no array */
        word_cache_put(entry, piece, control, out->data + before, out->count - before))
        entry->unknown = after_unknown; /* it may come again as a part of another piece */
    return status;
}

enum status bpe_encode_all(const struct bpe *bpe, struct bpe_scratch *scratch, const struct bytes *pieces, size_t count,
                           bool control, struct ids *out)
{
    const struct word_cache_entry *entries[BPE_PIECES_MAX];
    CHECK(count <= BPE_PIECES_MAX);
    word_cache_open(&scratch->cache);
    for (size_t i = 0; i < count; i++) {
        const uint64_t hash =
            word_hash(bytes_of(pieces[i].data, MIN_OF(pieces[i].length, (size_t)WORD_CACHE_LENGTH_MAX)));
        entries[i] = word_cache_place(&scratch->cache, hash);
        __builtin_prefetch(entries[i]);
        __builtin_prefetch(&bpe->words[hash & bpe->words_mask]);
    }
    for (size_t i = 0; i < count; i++) {
        const struct word_cache_entry *entry = entries[i];
        if (word_cache_has(entry, pieces[i], control) && out->capacity - out->count >= WORD_CACHE_IDS_MAX) {
            memcpy(out->data + out->count, entry->ids, sizeof entry->ids);
            out->count += entry->count;
            continue;
        }
        const enum status status = bpe_encode(bpe, scratch, pieces[i], control, out);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}
