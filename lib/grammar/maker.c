/* grammar/maker.c: see maker.h. */
#include "grammar/maker.h"

#include "base/check.h"
#include "base/mem.h"
#include "grammar/automaton/lock.h"

struct grammar_maker {
    const struct model_desc *desc;
    size_t count_max;
    struct lock lock; /* over what follows */
    bool tried;
    enum status status; /* of that */
    struct error error;
    struct grammar_vocab *vocab;
    struct grammar_cache *cache;
};

struct grammar_maker *grammar_maker_new(const struct model_desc *desc, size_t count_max)
{
    struct grammar_maker *maker = mem_new(struct grammar_maker);
    maker->desc = desc;
    maker->count_max = count_max;
    lock_init(&maker->lock);
    return maker;
}

void grammar_maker_free(struct grammar_maker *maker)
{
    if (maker == NULL)
        return;
    if (maker->cache != NULL)
        grammar_cache_free(maker->cache);
    grammar_vocab_unref(maker->vocab);
    mem_free(maker);
}

static enum status make_vocab(const struct model_desc *desc, struct grammar_vocab **out, struct error *error)
{
    const struct grammar_vocab_options options = {.eos = desc->eos_ids,
                                                  .eos_count = MIN_OF(desc->eos_count, (size_t)GRAMMAR_EOS_MAX),
                                                  .ids = desc->vocab_size,
                                                  .opening_space = desc->tokenizer.strip_leading_space};
    if (desc->vocab == NULL)
        return error_set(error, STATUS_UNSUPPORTED, "the model has no vocabulary, so its output can't be constrained");
    return grammar_vocab_new(desc->vocab, &options, out, error);
}

/* True: it was tried before, and *status says how it went. */
static bool was_tried(struct grammar_maker *maker, enum status *status, struct error *error)
{
    lock_take(&maker->lock);
    const bool tried = maker->tried;
    *status = maker->status;
    if (tried && *status != STATUS_OK)
        *error = maker->error;
    lock_give(&maker->lock);
    return tried;
}

/* Two threads may make the tables at once, outside the lock: the first to finish stays. */
enum status grammar_maker_prepare(struct grammar_maker *maker, struct error *error)
{
    enum status status;
    struct grammar_vocab *vocab = NULL;
    if (was_tried(maker, &status, error))
        return status;
    status = make_vocab(maker->desc, &vocab, error);
    lock_take(&maker->lock);
    if (!maker->tried) {
        maker->tried = true;
        maker->status = status;
        if (status == STATUS_OK) {
            maker->vocab = grammar_vocab_ref(vocab);
            maker->cache = grammar_cache_new(vocab, maker->count_max);
        } else
            maker->error = *error;
    }
    lock_give(&maker->lock);
    grammar_vocab_unref(vocab);
    return status;
}

enum status grammar_maker_get(struct grammar_maker *maker, enum grammar_kind kind, struct bytes source,
                              const struct grammar_options *options, struct grammar **out, struct error *error)
{
    enum status status = grammar_maker_prepare(maker, error);
    return status == STATUS_OK ? grammar_cache_get(maker->cache, kind, source, options, out, error) : status;
}

size_t grammar_maker_mask_words(const struct grammar_maker *maker)
{
    return grammar_mask_words(maker->vocab);
}
