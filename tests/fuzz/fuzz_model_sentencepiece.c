/* Fuzzes model/vocabulary/sentencepiece: whatever is accepted has its ids and views within bounds. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "model/owner.h"
#include "model/vocabulary/sentencepiece.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct error error = {0};
    struct model_desc *desc = desc_new();
    enum status status = sentencepiece_read(bytes_of(data, size), NULL, desc, &error);
    CHECK(status == STATUS_OK || error.text[0] != '\0');
    if (status == STATUS_OK) {
        size_t bytes = 0;
        CHECK(desc->tokenizer.unk_id < (int32_t)desc->vocab->count && desc->bos_id < (int32_t)desc->vocab->count);
        for (size_t i = 0; i < desc->vocab->count; i++) {
            const struct vocab_token *token = &desc->vocab->tokens[i];
            CHECK(token->piece.length > 0);
            for (size_t k = 0; k < token->piece.length; k++)
                bytes += token->piece.data[k];
        }
        CHECK(bytes < SIZE_MAX);
    }
    model_close(desc);
    return 0;
}
