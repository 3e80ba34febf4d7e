/* tokenizer_config: see tokenizer_config.h. */
#include "model/vocabulary/tokenizer_config.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/map.h"
#include "model/owner.h"

struct bytes tokenizer_config_token(const struct json *token)
{
    return json_string(json_kind(token) == JSON_OBJECT ? json_get(token, "content") : token);
}

void tokenizer_config_merge(struct json *config, const struct json *map)
{
    const bool is_outdated = json_get(config, "added_tokens_decoder") != NULL;
    const struct json *value;
    struct bytes key;
    for (void *at = NULL; !is_outdated && json_next(map, &at, &key, &value);)
        json_put(config, key, json_share(value));
}

void tokenizer_config_name_token(struct model_desc *desc, struct bytes name, struct bytes text)
{
    struct model_named_token *token = desc->named_tokens;
    while (token->name[0] != '\0' && !bytes_is(name, token->name))
        token++;
    if (token == desc->named_tokens + MODEL_NAMED_TOKENS_MAX || name.length >= sizeof token->name || text.length == 0 ||
        text.length >= sizeof token->text)
        return;
    (void)bytes_to_text(token->name, sizeof token->name, name);
    (void)bytes_to_text(token->text, sizeof token->text, text);
}

void tokenizer_config_name_tokens(const struct json *config, struct model_desc *desc)
{
    const struct json *places[] = {config, json_get(config, "extra_special_tokens"),
                                   json_get(config, "model_specific_special_tokens")};
    const struct json *value;
    struct bytes key;
    for (size_t i = 0; i < COUNT_OF(places); i++) {
        for (void *at = NULL; json_next(places[i], &at, &key, &value);) {
            if (bytes_ends_with(key, BYTES_LITERAL("_token")) && !bytes_is(key, "bos_token") &&
                !bytes_is(key, "eos_token"))
                tokenizer_config_name_token(desc, key, tokenizer_config_token(value));
        }
    }
}

/* Of the texts that the configuration names as special. */
static void list_specials(const struct json *config, struct map *out)
{
    const struct json *value;
    struct bytes key;
    for (void *at = NULL; json_next(config, &at, &key, &value);) {
        const bool is_list = json_kind(value) == JSON_ARRAY;
        for (size_t i = 0; bytes_contains(key, "_token") && i < (is_list ? json_count(value) : 1); i++) {
            const struct bytes text = tokenizer_config_token(is_list ? json_at(value, i) : value);
            if (text.length > 0 && map_get(out, text) == NULL && map_put(out, text, out) != STATUS_OK)
                return;
        }
    }
}

static bool grow(struct model_desc *desc, size_t count)
{
    struct vocab *vocab = desc->vocab;
    struct vocab_token *tokens = arena_alloc_array(desc_arena(desc), count, sizeof *tokens);
    double *scores = arena_alloc_array(desc_arena(desc), count, sizeof *scores);
    if (tokens == NULL || scores == NULL)
        return false;
    for (size_t id = 0; id < count; id++)
        tokens[id] = id < vocab->count ? vocab->tokens[id] : (struct vocab_token){.kind = VOCAB_UNUSED};
    if (desc->tokenizer.scores != NULL)
        desc->tokenizer.scores = memcpy(scores, desc->tokenizer.scores, vocab->count * sizeof *scores);
    *vocab = (struct vocab){tokens, count};
    return true;
}

/* `entry` has the token's flags, if it is an object. False: there is no memory. */
static bool add_token(struct model_desc *desc, struct vocab_token *token, struct bytes text, const struct json *entry,
                      bool is_special)
{
    if (token->kind != VOCAB_UNUSED && (!bytes_equal(token->piece, text) || desc->tokenizer.sentencepiece != NULL))
        return true;
    if (token->kind == VOCAB_UNUSED)
        token->bytes = token->piece = bytes_of(desc_text(desc, text), text.length);
    if (token->kind == VOCAB_UNUSED || token->kind == VOCAB_NORMAL) {
        token->kind = is_special ? VOCAB_CONTROL : VOCAB_USER_DEFINED;
        token->bytes = is_special ? (struct bytes){0} : token->bytes;
        token->normalized = !is_special;
    }
    token->lstrip = json_bool(json_get(entry, "lstrip"), token->lstrip);
    token->rstrip = json_bool(json_get(entry, "rstrip"), token->rstrip);
    token->single_word = json_bool(json_get(entry, "single_word"), token->single_word);
    token->normalized = json_bool(json_get(entry, "normalized"), token->normalized);
    return token->piece.data != NULL;
}

/* added_tokens_decoder maps ids to tokens, and added_tokens.json texts to ids. */
static size_t id_of(struct bytes key, const struct json *value)
{
    return json_kind(value) == JSON_OBJECT ? strtoul((const char *)key.data, NULL, 10)
                                           : (size_t)json_integer(value, -1);
}

static bool add_tokens(const struct json *config, const struct json *listed, struct model_desc *desc)
{
    const size_t rows = desc->vocab_size != 0 ? MIN_OF(desc->vocab_size, (size_t)MODEL_VOCAB_MAX) : MODEL_VOCAB_MAX;
    const struct json *value;
    struct bytes key;
    struct map specials;
    size_t count = 0;
    for (void *at = NULL; json_next(listed, &at, &key, &value);)
        count = id_of(key, value) < rows ? MAX_OF(count, id_of(key, value) + 1) : count;
    bool is_ok = count <= desc->vocab->count || grow(desc, count);
    map_init(&specials, MODEL_VOCAB_MAX);
    list_specials(config, &specials);
    for (void *at = NULL; is_ok && json_next(listed, &at, &key, &value);) {
        const struct bytes text = json_kind(value) == JSON_OBJECT ? tokenizer_config_token(value) : key;
        const size_t id = id_of(key, value);
        if (id >= count || text.length == 0)
            continue;
        if (desc->vocab->tokens[id].kind == VOCAB_UNUSED && !desc->add_bos &&
            bytes_equal(text, tokenizer_config_token(json_get(config, "bos_token"))))
            desc->bos_id = (int32_t)id;
        is_ok = add_token(desc, &desc->vocab->tokens[id], text, value,
                          json_bool(json_get(value, "special"), map_get(&specials, text) != NULL));
    }
    map_free(&specials);
    return is_ok;
}

/* A tokenizer's class builds these steps from its arguments, whatever tokenizer.json says. The generic classes don't. */
static void follow_class(const struct json *config, struct vocab_tokenizer *tokenizer)
{
    const struct bytes class = json_string(json_get(config, "tokenizer_class"));
    const struct json *lower = json_get(config, "do_lower_case");
    const bool is_generic = bytes_contains(class, "PreTrained") || bytes_contains(class, "Backend");
    struct vocab_rule *rule = tokenizer->normalizers.list;
    if (tokenizer->normalizers.count == 1 && rule->kind == RULE_BERT_NORMALIZER &&
        (bytes_contains(class, "BertTokenizer") || (lower != NULL && !is_generic))) {
        rule->lower = json_bool(lower, true);
        rule->accents = json_bool(json_get(config, "strip_accents"), rule->lower);
        rule->chinese = json_bool(json_get(config, "tokenize_chinese_chars"), true);
    }
    if (tokenizer->model == VOCAB_MODEL_BPE_BYTES && tokenizer->regexes_count == 1 &&
        (bytes_contains(class, "GPT2") || bytes_contains(class, "Roberta")))
        tokenizer->add_prefix_space = json_bool(json_get(config, "add_prefix_space"), tokenizer->add_prefix_space);
}

enum status tokenizer_config_apply(const struct json *config, const struct json *added, struct model_desc *desc,
                                   struct error *error)
{
    const struct json *decoder = json_get(config, "added_tokens_decoder");
    follow_class(config, &desc->tokenizer);
    return add_tokens(config, decoder != NULL ? decoder : added, desc) ? STATUS_OK : desc_no_memory(error);
}
