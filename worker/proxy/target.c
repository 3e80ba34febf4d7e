/* worker/proxy/target.c: see target.h. */
#include "worker/proxy/target.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/utf8.h"
#include "proto/settings.h"

enum { PROBE_IDS_MAX = 256, PROBE_BYTES_MAX = 4096 };

static void begin(struct target *target, const struct kind *kind, const struct model_desc *desc, bool shares_cache)
{
    *target = (struct target){.kind = kind,
                              .desc = desc,
                              .shares_cache = shares_cache,
                              .caches = shares_cache || (kind->features & (KIND_CACHE_SALT | KIND_HOSTED))};
    ids_init(&target->probe, PROBE_IDS_MAX);
}

void target_open_passed(struct target *target, const struct kind *kind, const struct model_desc *desc,
                        bool shares_cache, enum passed_task task)
{
    begin(target, kind, desc, shares_cache);
    target->task = task;
    target->embeds = task != PASSED_CHAT;
    CHECK(ids_push(&target->probe, 0) == STATUS_OK);
}

enum status target_open(struct target *target, const struct kind *kind, const struct model_desc *desc,
                        bool shares_cache, struct error *error)
{
    struct tokenizer *tokenizer;
    begin(target, kind, desc, shares_cache);
    target->embeds = desc->pooling != MODEL_POOLING_NONE;
    if (desc->pooling == MODEL_POOLING_SCORE) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "the model is a reranker, which shoal can't run on %s: serve it with --engine shoal or vllm",
                         kind->name);
    }
    if (target->embeds && !(kind->features & KIND_EMBEDS)) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "the engine %s does not serve embedding models; choose another --engine", kind->name);
    }
    enum status status = tokenizer_new(desc, &tokenizer, error);
    if (status != STATUS_OK) {
        return status;
    }
    target->ids_end = (uint32_t)MAX_OF(desc->vocab_size, desc->vocab->count);
    pieces_init(&target->pieces, desc->vocab);
    status = tokenizer_encode(tokenizer, BYTES_LITERAL(TARGET_PROBE_TEXT), TOKENIZER_SPECIALS_NONE, NULL, 0,
                              &target->probe, error);
    tokenizer_free(tokenizer);
    return status;
}

void target_close(struct target *target)
{
    ids_free(&target->probe);
    pieces_free(&target->pieces);
}

/* Nobody can switch off the cache of a server that takes only text. */
uint64_t target_lacks(const struct target *target)
{
    const uint64_t features = target->kind->features;
    if (features & KIND_TEXT_PROMPTS) {
        return PROTO_FEATURE_EXTENSIONS | PROTO_FEATURE_SALTS;
    }
    return target->caches && !(features & KIND_CACHE_SALT) ? PROTO_FEATURE_SALTS : 0;
}

bool target_sees(const struct target *target)
{
    const unsigned features = target->kind->features;
    if (target_is_hosted(target)) { /* it refuses what its model can't see */
        return !target->embeds;
    }
    return (features & KIND_IMAGES) && !target->embeds &&
           ((features & KIND_IMAGE_MARKERS) ? target->facts.image_marker[0] != '\0' : target->has_vision);
}

/* A passed model has no fallback, so its server must have told a version that its kind accepts. */
static bool could_pass_chats(const struct target *target)
{
    const struct kind *kind = target->kind;
    return !target->embeds && setting_word_position(passed_rows[PASSED_CHAT].engines, bytes_of_text(kind->name)) >= 0 &&
           kind_check_passing_version(kind, target->facts.version, NULL) == STATUS_OK;
}

bool target_fall_back(struct target *target)
{
    const struct kind *next = target->kind->fallback;
    if (next == NULL || target->task != PASSED_NONE || (target->embeds && !(next->features & KIND_EMBEDS))) {
        return false;
    }
    target->could_pass_chats = could_pass_chats(target);
    (void)format_into(target->advice_text, sizeof(target->advice_text), "%s%s", target->kind->fallback_advice,
                      target->could_pass_chats
                          ? "; for chats, so would `shoal model set --pass chat`, with the server as it is"
                          : "");
    target->advice = target->advice_text;
    target->has_fallen_back = true;
    target->kind = next;
    target->caches = target->shares_cache || (next->features & KIND_CACHE_SALT);
    target->facts = (struct kind_facts){0};
    return true;
}

const char *target_path(const struct target *target, enum target_question question)
{
    const struct kind *kind = target->kind;
    if (question == TARGET_LOAD) {
        return target->lacks_load ? NULL : kind->load_path;
    }
    return question == TARGET_ABOUT ? kind->about_path : kind->tokenize_path;
}

/* Appends the token's bytes without spaces, since tokenizers differ in whether they put one in front. */
static void spell(const struct vocab *vocab, int64_t id, struct buf *out)
{
    const struct vocab_token *token = id >= 0 && id <= UINT32_MAX ? vocab_token(vocab, (uint32_t)id) : NULL;
    const struct bytes text = token != NULL ? token->bytes : BYTES_LITERAL("?");
    for (size_t i = 0; i < text.length; i++) {
        buf_append(out, text.data + i, text.data[i] != ' ');
    }
}

/* The server never tokenizes a prompt, so it may cut the text elsewhere as long as its ids spell the same. */
static enum status compare_ids(const struct target *target, const struct json *theirs, struct error *error)
{
    struct buf ours_spelled;
    struct buf theirs_spelled;
    buf_init(&ours_spelled, PROBE_BYTES_MAX);
    buf_init(&theirs_spelled, PROBE_BYTES_MAX);
    for (size_t i = 0; i < target->probe.count; i++) {
        spell(target->desc->vocab, target->probe.data[i], &ours_spelled);
    }
    for (size_t i = 0; i < json_count(theirs); i++) {
        spell(target->desc->vocab, json_integer(json_at(theirs, i), -1), &theirs_spelled);
    }
    const bool agree = bytes_equal(buf_bytes(&ours_spelled), buf_bytes(&theirs_spelled));
    buf_free(&ours_spelled);
    buf_free(&theirs_spelled);
    return agree ? STATUS_OK
                 : error_set(error, STATUS_CONFLICT,
                             "%s has another vocabulary than the model's tokenizer, so its output would be garbled; "
                             "check that the weights and the tokenizer belong together",
                             target->kind->name);
}

static enum status hear_json(struct target *target, enum target_question question, const struct json *answer,
                             struct error *error)
{
    const struct kind *kind = target->kind;
    if (question == TARGET_ABOUT) {
        const enum status status = kind->read_about(answer, &target->facts, error);
        if (target->task != PASSED_NONE && (status == STATUS_OK || status == STATUS_UNSUPPORTED)) {
            return kind_check_passing_version(kind, target->facts.version, error);
        }
        return status == STATUS_OK ? kind_check_version(kind, target->facts.version, error) : status;
    }
    if (kind->read_tokenize != NULL) {
        kind->read_tokenize(answer, &target->facts);
    }
    if (json_kind(json_get(answer, "tokens")) != JSON_ARRAY ||
        (kind->read_tokenize != NULL && target->facts.context_tokens == 0)) {
        return error_set(error, STATUS_CORRUPT, "it has no tokens or no context length");
    }
    return target->task != PASSED_NONE ? STATUS_OK : compare_ids(target, json_get(answer, "tokens"), error);
}

enum status target_hear(struct target *target, enum target_question question, struct bytes body, struct error *error)
{
    if (question == TARGET_LOAD) {
        target->facts.load = server_load_unknown();
        const enum status status = target->kind->read_load(body, &target->facts, error);
        target->caches &= !target->facts.lacks_prefix_cache;
        return status;
    }
    struct json *answer;
    if (json_parse(body, &answer, error) != STATUS_OK) {
        return error_set(error, STATUS_CORRUPT, "it is not JSON");
    }
    const enum status status = hear_json(target, question, answer, error);
    json_free(answer);
    return status;
}

/* As much of it as listed_name holds. */
static struct bytes name_at(const struct json *models, size_t position)
{
    struct bytes name = json_string(json_get(json_at(models, position), "id"));
    if (name.length > 0) {
        name.length =
            strnlen((const char *)name.data, MIN_OF(name.length, sizeof(((struct target *)0)->listed_name) - 1));
        name.length = utf8_valid_prefix(name);
    }
    return name;
}

static bool is_listed(const struct json *models, const char *name)
{
    for (size_t i = 0; name[0] != '\0' && i < json_count(models); i++) {
        if (bytes_is(name_at(models, i), name)) {
            return true;
        }
    }
    return false;
}

static enum status hear_models(struct target *target, const struct json *models, struct error *error)
{
    char first[sizeof(target->listed_name)];
    (void)bytes_to_text(first, sizeof(first), name_at(models, 0));
    if (is_listed(models, target->served_name)) {
        memcpy(target->listed_name, target->served_name, sizeof(target->listed_name));
        return STATUS_OK;
    }
    if (target->listed_name[0] == '\0') {
        memcpy(target->listed_name, first, sizeof(first));
        return STATUS_OK;
    }
    if (is_listed(models, target->listed_name)) {
        return STATUS_OK;
    }
    if (first[0] == '\0') {
        return error_set(
            error, STATUS_CORRUPT,
            "it served %s, but now lists no model at /v1/models; to accept that, remove the URL and add it again",
            target->listed_name);
    }
    return error_set(
        error, STATUS_CONFLICT,
        "it served %s, but now serves %s; to accept that, give the new name to `shoal model set --served-name`",
        target->listed_name, first);
}

enum status target_hear_models(struct target *target, struct bytes body, struct error *error)
{
    struct json *answer = NULL;
    const bool is_json = json_parse(body, &answer, &(struct error){0}) == STATUS_OK;
    const enum status status = hear_models(target, is_json ? json_get(answer, "data") : NULL, error);
    json_free(answer);
    if (target->listed_name[0] !=
        '\0') { /* requests name it, so a server that checks them answers none with another model */
        (void)bytes_to_text(target->facts.model, sizeof(target->facts.model), bytes_of_text(target->listed_name));
    }
    return status;
}
