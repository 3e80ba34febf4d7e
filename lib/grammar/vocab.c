/* grammar/vocab: copies the token bytes out of model/vocab and makes the trie and the slices. */
#include "grammar/vocab.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"

const unsigned slice_reach[SLICE_LEVELS] = {2, 4, 6, 9, 14, SLICE_REACH_MAX};

static bool matches_bytes(const struct vocab_token *token)
{
    return (token->kind == VOCAB_NORMAL || token->kind == VOCAB_BYTE || token->kind == VOCAB_USER_DEFINED) &&
           token->bytes.length > 0 && token->bytes.length <= VOCAB_TOKEN_BYTES_MAX;
}

static bool is_text(const struct grammar_vocab *to, const struct vocab *vocab, size_t id)
{
    return matches_bytes(&vocab->tokens[id]) && !grammar_vocab_is_eos(to, (uint32_t)id);
}

/* False: there is too much of it. */
static bool copy_tokens(struct grammar_vocab *to, const struct vocab *vocab)
{
    size_t total = 0;
    for (size_t i = 0; i < vocab->count; i++)
        if (is_text(to, vocab, i))
            total += vocab->tokens[i].bytes.length;
    if (total > VOCAB_TEXT_MAX)
        return false;
    to->tokens_count = vocab->count;
    to->text_at = mem_new_array(uint32_t, vocab->count + 1);
    to->text = mem_alloc(total);
    uint32_t at = 0;
    for (size_t i = 0; i < vocab->count; i++) {
        const struct bytes bytes = vocab->tokens[i].bytes;
        to->text_at[i] = at;
        if (!is_text(to, vocab, i))
            continue;
        memcpy(to->text + at, bytes.data, bytes.length);
        at += (uint32_t)bytes.length;
        to->token_bytes_max = MAX_OF(to->token_bytes_max, (uint32_t)bytes.length);
        if (bytes.length == 1)
            byte_set_add(&to->alphabet.bytes, bytes.data[0], bytes.data[0]);
    }
    to->text_at[vocab->count] = at;
    return true;
}

/* Tokens on their way into a trie. */
struct pile {
    struct token_trie_entry *entries;
    size_t count;
};

/* `all` tokens, sorted; of the slice that is being made, what its tries are made of. Each has room for all. */
struct piles {
    struct pile all, whole, rest, tails, far;
};

static void pile_add(struct pile *pile, struct token_trie_entry entry)
{
    pile->entries[pile->count++] = entry;
}

/* How many bytes of the slice's characters a text begins with. */
static uint32_t front_of(const struct slice *slice, struct bytes text)
{
    size_t front = 0;
    while (front < text.length) {
        size_t length = utf8_character_bytes(bytes_of(text.data + front, text.length - front));
        if (length == 0 || (length == 1 ? !byte_set_has(&slice->single, text.data[front]) : !slice->multi))
            break;
        front += length;
    }
    return (uint32_t)front;
}

static void make_level(struct grammar_vocab *vocab, struct slice *slice, size_t level, struct piles *piles)
{
    const struct pile *whole = &piles->whole;
    piles->far.count = 0;
    slice->levels[level].near = mem_new_array(uint32_t, vocab->words);
    for (size_t i = 0; i < whole->count; i++) {
        if (whole->entries[i].length > slice_reach[level]) {
            pile_add(&piles->far, whole->entries[i]);
        } else {
            mask_set(slice->levels[level].near, whole->entries[i].id);
            slice->levels[level].near_count++;
        }
    }
    slice->levels[level].far = token_tries_add(&vocab->tries, piles->far.entries, piles->far.count, true);
}

static void make_slice(struct grammar_vocab *vocab, struct slice *slice, struct piles *piles)
{
    struct pile *cut = &piles->far; /* tails that something was taken off of; the others are sorted as they are */
    piles->whole.count = piles->rest.count = piles->tails.count = cut->count = 0;
    slice->whole = mem_new_array(uint32_t, vocab->words);
    for (size_t i = 0; i < piles->all.count; i++) {
        const struct token_trie_entry entry = piles->all.entries[i];
        uint32_t front = front_of(slice, bytes_of(vocab->text + entry.at, entry.length));
        pile_add(front == entry.length ? &piles->whole : &piles->rest, entry);
        if (front == entry.length)
            mask_set(slice->whole, entry.id);
        else
            pile_add(front == 0 ? &piles->tails : cut,
                     (struct token_trie_entry){entry.at + front, entry.length - front, entry.id});
    }
    slice->whole_count = (uint32_t)piles->whole.count;
    const size_t sorted = piles->tails.count;
    for (size_t i = 0; i < cut->count; i++)
        pile_add(&piles->tails, cut->entries[i]);
    token_trie_sort(vocab->text, piles->tails.entries, piles->tails.count, sorted);
    /* Where characters have one byte, the tokens that begin with another one are all among the tails. */
    slice->tails = token_tries_add(&vocab->tries, piles->tails.entries, piles->tails.count, !slice->multi);
    slice->rest = token_tries_add(&vocab->tries, piles->rest.entries, piles->rest.count, true);
    for (size_t level = 0; level < SLICE_LEVELS; level++)
        make_level(vocab, slice, level, piles);
}

/* What JSON strings hold; names; words; small letters. */
static void make_slices(struct grammar_vocab *vocab, struct piles *piles)
{
    static const char *const singles[SLICES] = {"  !!#[]\x7f", "09AZaz__--", "09AZaz", "az"};
    for (size_t i = 0; i < SLICES; i++) {
        for (const char *pair = singles[i]; *pair != 0; pair += 2)
            byte_set_add(&vocab->slices[i].single, (uint8_t)pair[0], (uint8_t)pair[1]);
        vocab->slices[i].multi = i == 0;
        make_slice(vocab, &vocab->slices[i], piles);
    }
}

static void make_tries(struct grammar_vocab *vocab)
{
    struct piles piles;
    struct pile *const each[] = {&piles.all, &piles.whole, &piles.rest, &piles.tails, &piles.far};
    for (size_t i = 0; i < COUNT_OF(each); i++)
        *each[i] = (struct pile){.entries = mem_new_array(struct token_trie_entry, vocab->tokens_count)};
    for (uint32_t i = 0; i < vocab->tokens_count; i++) {
        const uint32_t at = vocab->text_at[i], end = vocab->text_at[i + 1];
        if (at < end)
            pile_add(&piles.all, (struct token_trie_entry){at, end - at, i});
    }
    vocab->tries.text = vocab->text;
    token_trie_sort(vocab->text, piles.all.entries, piles.all.count, 0);
    vocab->all = token_tries_add(&vocab->tries, piles.all.entries, piles.all.count, false);
    make_slices(vocab, &piles);
    token_tries_finish(&vocab->tries);
    for (size_t i = 0; i < COUNT_OF(each); i++)
        mem_free(each[i]->entries);
}

enum status grammar_vocab_new(const struct vocab *vocab, const struct grammar_vocab_options *options,
                              struct grammar_vocab **out, struct error *error)
{
    size_t ids = options->ids == 0 ? vocab->count : options->ids;
    if (ids < vocab->count || ids > TRIE_TOKENS_MAX)
        return error_set(error, STATUS_INVALID, "%zu logits don't fit a vocabulary of %zu tokens", ids, vocab->count);
    if (options->eos_count == 0 || options->eos_count > GRAMMAR_EOS_MAX)
        return error_set(error, STATUS_UNSUPPORTED,
                         "structured output needs a model with 1 to %d end-of-sequence ids, this one has %zu",
                         GRAMMAR_EOS_MAX, options->eos_count);
    for (size_t i = 0; i < options->eos_count; i++)
        if (options->eos[i] >= ids)
            return error_set(error, STATUS_INVALID, "the end-of-sequence id %u is outside the vocabulary",
                             options->eos[i]);
    struct grammar_vocab *made = mem_new(struct grammar_vocab);
    atomic_init(&made->references, 1);
    made->ids = ids;
    made->words = (ids + 31) / 32;
    memcpy(made->eos, options->eos, options->eos_count * sizeof *made->eos);
    made->eos_count = options->eos_count;
    made->opening_space = options->opening_space;
    made->alphabet.ids = (uint32_t)vocab->count;
    if (!copy_tokens(made, vocab)) {
        grammar_vocab_unref(made);
        return error_set(error, STATUS_UNSUPPORTED, "structured output needs a vocabulary of at most %d MiB of text",
                         VOCAB_TEXT_MAX >> 20);
    }
    make_tries(made);
    *out = made;
    return STATUS_OK;
}

struct grammar_vocab *grammar_vocab_ref(struct grammar_vocab *vocab)
{
    atomic_fetch_add(&vocab->references, 1);
    return vocab;
}

void grammar_vocab_unref(struct grammar_vocab *vocab)
{
    if (vocab == NULL || atomic_fetch_sub(&vocab->references, 1) > 1)
        return;
    token_tries_free(&vocab->tries);
    for (size_t i = 0; i < SLICES; i++) {
        mem_free(vocab->slices[i].whole);
        for (size_t level = 0; level < SLICE_LEVELS; level++)
            mem_free(vocab->slices[i].levels[level].near);
    }
    mem_free(vocab->text_at);
    mem_free(vocab->text);
    mem_free(vocab);
}

size_t grammar_mask_words(const struct grammar_vocab *vocab)
{
    return vocab->words;
}

bool grammar_vocab_is_eos(const struct grammar_vocab *vocab, uint32_t id)
{
    for (size_t i = 0; i < vocab->eos_count; i++)
        if (vocab->eos[i] == id)
            return true;
    return false;
}
