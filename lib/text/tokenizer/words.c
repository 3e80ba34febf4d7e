/* words: two tries: what a client may write, and, where it differs, everything. */
#include "text/tokenizer/words.h"

#include <math.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "text/tokenizer/trie.h"

static const double UNKNOWN_PENALTY = 10; /* below the lowest score */

struct words {
    const struct vocab *vocab;
    const struct vocab_tokenizer *from;
    struct trie tries[2];   /* without control tokens, with them */
    uint32_t continuing[2]; /* WordPiece: the node behind the prefix */
    int32_t byte_ids[256];  /* byte fallback, or -1 */
    double unknown_score;
    bool single; /* precision: SentencePiece adds up floats */
};

/* The best way to get to a place: the score, the token that ends here, and where it begins. */
struct words_node {
    double score;
    int32_t id;
    uint32_t begin; /* NOT_REACHED: no way yet */
};
enum { NOT_REACHED = UINT32_MAX };

void words_scratch_free(struct words_scratch *scratch)
{
    mem_free(scratch->nodes);
    word_cache_free(&scratch->cache);
    *scratch = (struct words_scratch){0};
}

static bool is_control(const struct vocab_token *token)
{
    return token->kind == VOCAB_CONTROL || token->kind == VOCAB_UNKNOWN;
}

static void fill(struct words *words)
{
    size_t total = 0;
    for (size_t id = 0; id < words->vocab->count; id++)
        total += words->vocab->tokens[id].in_model ? words->vocab->tokens[id].piece.length : 0;
    trie_init(&words->tries[0], total);
    trie_init(&words->tries[1], total);
    for (uint32_t id = 0; id < words->vocab->count; id++) {
        const struct vocab_token *token = &words->vocab->tokens[id];
        if (token->kind == VOCAB_BYTE && token->bytes.length == 1)
            words->byte_ids[token->bytes.data[0]] = (int32_t)id;
        if (!token->in_model || token->piece.length == 0)
            continue;
        if (!is_control(token))
            trie_put(&words->tries[0], token->piece, id);
        trie_put(&words->tries[1], token->piece, id);
    }
    trie_seal(&words->tries[0]);
    trie_seal(&words->tries[1]);
}

enum status words_new(const struct vocab *vocab, const struct vocab_tokenizer *from, struct words **out,
                      struct error *error)
{
    if (from->model == VOCAB_MODEL_UNIGRAM && from->scores == NULL)
        return error_set(error, STATUS_INVALID, "%s has no scores", from->source_name);
    struct words *words = mem_new(struct words);
    words->vocab = vocab;
    words->from = from;
    words->single = from->sentencepiece != NULL;
    for (size_t i = 0; i < COUNT_OF(words->byte_ids); i++)
        words->byte_ids[i] = -1;
    fill(words);
    double lowest = INFINITY;
    for (size_t id = 0; id < vocab->count && from->model == VOCAB_MODEL_UNIGRAM; id++) {
        /* SentencePiece looks at normal pieces only. */
        if (vocab->tokens[id].in_model && (!words->single || vocab->tokens[id].kind == VOCAB_NORMAL))
            lowest = fmin(lowest, from->scores[id]);
    }
    words->unknown_score = lowest - UNKNOWN_PENALTY;
    if (words->single)
        words->unknown_score = (float)words->unknown_score;
    for (size_t i = 0; i < COUNT_OF(words->tries); i++)
        words->continuing[i] = trie_walk(&words->tries[i], TRIE_ROOT, from->continuing);
    *out = words;
    return STATUS_OK;
}

void words_free(struct words *words)
{
    if (words == NULL)
        return;
    trie_free(&words->tries[0]);
    trie_free(&words->tries[1]);
    mem_free(words);
}

static size_t character_length(struct bytes text, size_t at)
{
    size_t end = at + 1;
    while (end < text.length && (text.data[end] & 0xc0) == 0x80)
        end++;
    return end - at;
}

static enum status push_unknown(const struct words *words, struct ids *out, struct error *error)
{
    if (words->from->unk_id < 0)
        return error_set(error, STATUS_INVALID, "the text has an unknown word, and %s has no unknown token",
                         words->from->source_name);
    return ids_push(out, (uint32_t)words->from->unk_id);
}

/* ---- Unigram ------------------------------------------------------------------------------------------------ */

static void offer(struct words_node *node, double score, int32_t id, uint32_t begin, bool single)
{
    if (single)
        score = (float)score;
    if (node->begin == NOT_REACHED || score > node->score)
        *node = (struct words_node){.score = score, .id = id, .begin = begin};
}

/* Fills nodes[0 … length]. */
static void viterbi(const struct words *words, const struct trie *trie, struct bytes piece, struct words_node *nodes)
{
    for (size_t i = 0; i <= piece.length; i++)
        nodes[i] = (struct words_node){.begin = NOT_REACHED};
    for (size_t at = 0; at < piece.length;) {
        size_t character = character_length(piece, at);
        double here = nodes[at].score;
        bool single = false;
        uint32_t node = TRIE_ROOT;
        for (size_t end = at; end < piece.length;) {
            node = trie_step(trie, node, piece.data[end++]);
            if (node == TRIE_NONE)
                break;
            int32_t id = trie_id(trie, node);
            if (id < 0)
                continue;
            offer(&nodes[end], here + words->from->scores[id], id, (uint32_t)at, words->single);
            single = single || end - at == character;
        }
        if (!single)
            offer(&nodes[at + character], here + words->unknown_score, words->from->unk_id, (uint32_t)at,
                  words->single);
        at += character;
    }
}

/* What no token covers: its bytes' tokens if all are there, else the unknown one. */
static enum status push_uncovered(const struct words *words, const struct trie *trie, struct bytes text,
                                  struct ids *out, struct error *error)
{
    uint32_t node = trie_walk(trie, TRIE_ROOT, text);
    if (node != TRIE_NONE && trie_id(trie, node) >= 0)
        return ids_push(out, (uint32_t)trie_id(trie, node));
    bool whole = words->from->byte_fallback;
    for (size_t i = 0; i < text.length && whole; i++)
        whole = words->byte_ids[text.data[i]] >= 0;
    if (!whole)
        return push_unknown(words, out, error);
    for (size_t i = 0; i < text.length; i++) {
        enum status status = ids_push(out, (uint32_t)words->byte_ids[text.data[i]]);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}

static enum status encode_unigram(const struct words *words, const struct trie *trie, struct words_scratch *scratch,
                                  struct bytes piece, struct ids *out, struct error *error)
{
    ARRAY_RESERVE(scratch->nodes, scratch->capacity, piece.length + 1);
    struct words_node *nodes = scratch->nodes;
    viterbi(words, trie, piece, nodes);
    /* Turn the links round: nodes[i].begin becomes where the token that starts at i ends. */
    uint32_t end = (uint32_t)piece.length, behind = end;
    int32_t behind_id = -1;
    for (;;) {
        uint32_t begin = nodes[end].begin;
        int32_t id = nodes[end].id;
        nodes[end].begin = behind;
        nodes[end].id = behind_id;
        if (end == 0)
            break;
        behind = end;
        behind_id = id;
        end = begin;
    }
    for (uint32_t at = 0; at < piece.length;) {
        int32_t id = nodes[at].id;
        uint32_t next = nodes[at].begin;
        enum status status;
        if (id == words->from->unk_id) { /* a run of unknown ones is one */
            while (next < piece.length && nodes[next].id == id)
                next = nodes[next].begin;
            status = push_uncovered(words, trie, bytes_of(piece.data + at, next - at), out, error);
        } else {
            status = ids_push(out, (uint32_t)id);
        }
        if (status != STATUS_OK)
            return status;
        at = next;
    }
    return STATUS_OK;
}

/* ---- WordPiece, WordLevel ----------------------------------------------------------------------------------- */

static bool too_long(const struct words *words, struct bytes piece)
{
    if (piece.length <= words->from->word_characters_max)
        return false;
    size_t characters = 0;
    for (size_t i = 0; i < piece.length; i++)
        characters += (piece.data[i] & 0xc0) != 0x80;
    return characters > words->from->word_characters_max;
}

static enum status encode_wordpiece(const struct words *words, const struct trie *trie, uint32_t continuing,
                                    struct bytes piece, struct ids *out, struct error *error)
{
    size_t before = out->count;
    if (too_long(words, piece))
        return push_unknown(words, out, error);
    for (size_t at = 0; at < piece.length;) {
        uint32_t node = at == 0 ? (uint32_t)TRIE_ROOT : continuing;
        size_t best_end = at;
        int32_t best = -1;
        for (size_t end = at; end < piece.length && node != TRIE_NONE;) {
            node = trie_step(trie, node, piece.data[end++]);
            if (node != TRIE_NONE && trie_id(trie, node) >= 0) {
                best = trie_id(trie, node);
                best_end = end;
            }
        }
        if (best < 0) { /* one part that is unknown makes the whole word unknown */
            out->count = before;
            return push_unknown(words, out, error);
        }
        enum status status = ids_push(out, (uint32_t)best);
        if (status != STATUS_OK)
            return status;
        at = best_end;
    }
    return STATUS_OK;
}

static enum status encode(const struct words *words, struct words_scratch *scratch, struct bytes piece, bool control,
                          struct ids *out, struct error *error)
{
    const struct trie *trie = &words->tries[control];
    switch (words->from->model) {
    case VOCAB_MODEL_UNIGRAM:
        return encode_unigram(words, trie, scratch, piece, out, error);
    case VOCAB_MODEL_WORDPIECE:
        return encode_wordpiece(words, trie, words->continuing[control], piece, out, error);
    default: {
        uint32_t node = trie_walk(trie, TRIE_ROOT, piece);
        int32_t id = node == TRIE_NONE ? -1 : trie_id(trie, node);
        return id >= 0 ? ids_push(out, (uint32_t)id) : push_unknown(words, out, error);
    }
    }
}

enum status words_encode(const struct words *words, struct words_scratch *scratch, struct bytes piece, bool control,
                         struct ids *out, struct error *error)
{
    bool known = false;
    size_t before = out->count;
    CHECK(piece.length < NOT_REACHED);
    if (piece.length == 0)
        return STATUS_OK;
    struct word_cache_entry *entry = word_cache_find(&scratch->cache, piece, control, &known);
    if (!known) {
        enum status status = encode(words, scratch, piece, control, out, error);
        if (status == STATUS_OK && entry != NULL)
            (void)word_cache_put(entry, piece, control, out->data + before, out->count - before);
        return status;
    }
    for (size_t i = 0; i < entry->count; i++) {
        enum status status = ids_push(out, entry->ids[i]);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}
