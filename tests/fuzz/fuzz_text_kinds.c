/* A tokenizer.json, a tokenizer.model or a GGUF's own tokenizer from outside, and a text: no file makes the tokenizer
 * leave its bounds, and a client's text gives no control id. The text is what stands behind the last NUL. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "model/gguf.h"
#include "model/owner.h"
#include "model/vocabulary/sentencepiece.h"
#include "model/vocabulary/tokenizer_json.h"
#include "text/tokenizer/tokenizer.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { IDS_MAX = 1 << 20, TEXT_BYTES_MAX = 16 << 20 };

static enum status read_file(struct bytes file, struct model_desc *desc, struct error *error)
{
    static const struct model_options options = {.vocab_only = true};
    struct json *root = NULL;
    if (bytes_starts_with(file, BYTES_LITERAL("GGUF")))
        return gguf_load(file, &options, desc, error);
    if (json_parse(file, &root, error) != STATUS_OK)
        return sentencepiece_read(file, NULL, desc, error);
    enum status status = tokenizer_json_read(root, NULL, desc, error);
    json_free(root);
    return status;
}

static void use(const struct model_desc *desc, struct bytes text)
{
    struct tokenizer *tokenizer;
    struct error error = {0};
    struct ids ids;
    struct buf decoded;
    if (tokenizer_new(desc, &tokenizer, &error) != STATUS_OK)
        return;
    ids_init(&ids, IDS_MAX);
    buf_init(&decoded, TEXT_BYTES_MAX);
    if (tokenizer_encode(tokenizer, text, TOKENIZER_SPECIALS_NONE, NULL, 0, &ids, &error) == STATUS_OK) {
        for (size_t i = 0; i < ids.count; i++) {
            CHECK(ids.data[i] < desc->vocab->count);
            CHECK(!tokenizer_is_control(tokenizer, ids.data[i]) || (int32_t)ids.data[i] == desc->tokenizer.unk_id);
        }
        enum status ignored = tokenizer_decode(tokenizer, ids.data, ids.count, false, &decoded, &error);
        (void)ignored;
    }
    ids_free(&ids);
    buf_free(&decoded);
    tokenizer_free(tokenizer);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *zero = size == 0 ? NULL : memrchr(data, 0, size);
    struct error error = {0};
    if (zero == NULL || size > 64 << 10)
        return 0;
    size_t length = (size_t)(zero - data);
    struct model_desc *desc = desc_new();
    if (read_file(bytes_of(data, length), desc, &error) == STATUS_OK && desc->vocab != NULL)
        use(desc, bytes_of(zero + 1, size - length - 1));
    model_close(desc);
    return 0;
}
