/* texts: see texts.h. */
#include "cli/local/texts.h"

#include "base/crypto.h"
#include "base/mem.h"
#include "cli/local/pull.h"

enum status texts_open(const char *path, bool with_tokenizer, struct texts *out, struct error *error)
{
    *out = (struct texts){0};
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "the cryptography library failed to initialise");
    const struct model_options options = {.vocab_only = true};
    char *found = NULL;
    enum status status = pull_present_model(path, &found, error);
    if (status == STATUS_OK)
        status = model_open(found, &options, &out->desc, error);
    mem_free(found);
    if (status == STATUS_OK && with_tokenizer)
        status = tokenizer_new(out->desc, &out->tokenizer, error);
    if (status != STATUS_OK)
        texts_close(out);
    return status;
}

void texts_close(struct texts *texts)
{
    if (texts->tokenizer != NULL)
        tokenizer_free(texts->tokenizer);
    if (texts->desc != NULL)
        model_close(texts->desc);
    *texts = (struct texts){0};
}

char *texts_piece(const struct texts *texts, int64_t id)
{
    const struct vocab *vocab = texts->desc->vocab;
    const struct vocab_token *token = id >= 0 && vocab != NULL ? vocab_token(vocab, (uint32_t)id) : NULL;
    return token != NULL ? mem_strndup((const char *)token->piece.data, token->piece.length) : NULL;
}
