/* grammar/compile: from a source to a grammar; and the cache of what was compiled. */
#include "grammar/compile.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "grammar/automaton/lock.h"
#include "grammar/grammar.h"
#include "grammar/schema/schema.h"
#include "grammar/schema_tools.h"
#include "grammar/syntax/choice.h"
#include "grammar/syntax/ebnf.h"
#include "grammar/syntax/regex.h"

static const char *const kind_names[GRAMMAR_KINDS] = {
    [GRAMMAR_JSON_OBJECT] = "json_object",
    [GRAMMAR_JSON_SCHEMA] = "json_schema",
    [GRAMMAR_REGEX] = "regex",
    [GRAMMAR_CHOICE] = "choice",
    [GRAMMAR_EBNF] = "grammar",
    [GRAMMAR_TOOLS] = "tools",
};

const char *grammar_kind_name(enum grammar_kind kind)
{
    return (unsigned)kind < GRAMMAR_KINDS ? kind_names[kind] : "unknown";
}

uint32_t grammar_build(struct builder *builder, enum grammar_kind kind, struct bytes source,
                       const struct grammar_options *options)
{
    switch (kind) {
    case GRAMMAR_JSON_OBJECT:
        return schema_build_objects(builder, BYTES_LITERAL("{}"), options, NULL);
    case GRAMMAR_JSON_SCHEMA:
        return schema_build(builder, source, options);
    case GRAMMAR_REGEX:
        return regex_build(builder, source, REGEX_WHOLE, BUILDER_UTF8);
    case GRAMMAR_CHOICE:
        return choice_build(builder, source);
    case GRAMMAR_EBNF:
        return ebnf_build(builder, source);
    case GRAMMAR_TOOLS:
        return schema_tools_build(builder, source, options);
    case GRAMMAR_KINDS:
        break;
    }
    return builder_fail(builder, STATUS_UNSUPPORTED, "there is no grammar of kind %d", (int)kind);
}

enum status grammar_compile(struct grammar_vocab *vocab, enum grammar_kind kind, struct bytes source,
                            const struct grammar_options *options, struct grammar **out, struct error *error)
{
    if (source.length > GRAMMAR_SOURCE_MAX)
        return error_set(error, STATUS_LIMIT, "the %s of %zu bytes is longer than %d", grammar_kind_name(kind),
                         source.length, GRAMMAR_SOURCE_MAX);
    struct builder *builder = builder_new();
    uint32_t root = grammar_build(builder, kind, source, options != NULL ? options : &(struct grammar_options){0});
    enum status status = builder_status(builder, error);
    if (status == STATUS_OK)
        status = grammar_from_builder(vocab, builder, root, out, error);
    builder_free(builder);
    return status;
}

/* ---- cache ---- */

struct cached {
    struct grammar *grammar; /* NULL: free */
    uint64_t hash;
    uint64_t used;
    enum grammar_kind kind;
    struct grammar_options options;
    struct bytes source; /* a copy */
};

struct grammar_cache {
    struct lock lock;
    struct grammar_vocab *vocab;
    struct cached *entries;
    size_t count;
    uint64_t clock;
};

struct grammar_cache *grammar_cache_new(struct grammar_vocab *vocab, size_t count_max)
{
    CHECK(count_max > 0);
    struct grammar_cache *cache = mem_new(struct grammar_cache);
    lock_init(&cache->lock);
    cache->vocab = grammar_vocab_ref(vocab);
    cache->entries = mem_new_array(struct cached, count_max);
    cache->count = count_max;
    return cache;
}

static void drop(struct cached *entry)
{
    grammar_unref(entry->grammar);
    mem_free((void *)(uintptr_t)entry->source.data);
    *entry = (struct cached){0};
}

void grammar_cache_free(struct grammar_cache *cache)
{
    if (cache == NULL)
        return;
    for (size_t i = 0; i < cache->count; i++)
        drop(&cache->entries[i]);
    grammar_vocab_unref(cache->vocab);
    mem_free(cache->entries);
    mem_free(cache);
}

/* The entry of that source, or NULL. */
static struct cached *find(struct grammar_cache *cache, const struct cached *wanted)
{
    for (size_t i = 0; i < cache->count; i++) {
        struct cached *entry = &cache->entries[i];
        if (entry->grammar != NULL && entry->hash == wanted->hash && entry->kind == wanted->kind &&
            entry->options.space == wanted->options.space && entry->options.strict == wanted->options.strict &&
            bytes_equal(entry->source, wanted->source))
            return entry;
    }
    return NULL;
}

static struct grammar *take(struct grammar_cache *cache, struct cached *entry)
{
    entry->used = ++cache->clock;
    return grammar_ref(entry->grammar);
}

/* Keeps a freshly compiled one in the place of the least recently used; somebody else's of the same source wins. */
static struct grammar *keep(struct grammar_cache *cache, struct cached fresh)
{
    struct cached *entry = find(cache, &fresh);
    if (entry != NULL) {
        struct grammar *kept = take(cache, entry);
        drop(&fresh);
        return kept;
    }
    entry = &cache->entries[0];
    for (size_t i = 1; i < cache->count; i++)
        if (cache->entries[i].used < entry->used)
            entry = &cache->entries[i];
    drop(entry);
    *entry = fresh;
    return take(cache, entry);
}

enum status grammar_cache_get(struct grammar_cache *cache, enum grammar_kind kind, struct bytes source,
                              const struct grammar_options *options, struct grammar **out, struct error *error)
{
    struct cached wanted = {.kind = kind, .source = source, .hash = hash_xx64(source.data, source.length, kind)};
    if (options != NULL)
        wanted.options = *options;
    lock_take(&cache->lock);
    struct cached *entry = find(cache, &wanted);
    if (entry != NULL)
        *out = take(cache, entry);
    lock_give(&cache->lock);
    if (entry != NULL)
        return STATUS_OK;
    enum status status = grammar_compile(cache->vocab, kind, source, options, &wanted.grammar, error);
    if (status != STATUS_OK)
        return status;
    wanted.source = bytes_of(mem_dup(source.data, source.length), source.length);
    lock_take(&cache->lock);
    *out = keep(cache, wanted);
    lock_give(&cache->lock);
    return STATUS_OK;
}
