/* Fuzzes model/vocabulary/vocab_files: the first byte's lowest bit tells vocab.json (1) from vocab.txt; behind it the files,
 * parted by U+0000: vocabulary, merges, tokenizer_config.json, added_tokens.json. What is composed of them is read or
 * refused by name like any tokenizer.json; where it is read, every token's bytes are there. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "model/owner.h"
#include "model/vocabulary/tokenizer_json.h"
#include "model/vocabulary/vocab_files.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes next_file(const uint8_t **at, const uint8_t *end)
{
    const uint8_t *begin = *at, *stop = begin == end ? NULL : memchr(begin, 0, (size_t)(end - begin));
    *at = stop == NULL ? end : stop + 1;
    return bytes_of(begin, (size_t)((stop == NULL ? end : stop) - begin));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    struct error error = {0};
    struct json *config = NULL, *added = NULL;
    const uint8_t *at = data + 1, *end = data + size;
    struct bytes vocab = next_file(&at, end), merges = next_file(&at, end);
    (void)!json_parse(next_file(&at, end), &config, &error);
    (void)!json_parse(next_file(&at, end), &added, &error);
    struct buf made;
    buf_init(&made, 16 << 20);
    error.text[0] = 0;
    enum status status = data[0] & 1 ? vocab_files_bpe(vocab, merges, config, added, &made, &error)
                                     : vocab_files_wordpiece(vocab, config, added, &made, &error);
    CHECK(status == STATUS_OK || error.text[0] != 0);
    struct model_desc *desc = desc_new();
    if (status == STATUS_OK && tokenizer_json_read_text(buf_bytes(&made), config, desc, &error) == STATUS_OK) {
        size_t bytes = 0;
        for (size_t i = 0; i < desc->vocab->count; i++)
            for (size_t k = 0; k < desc->vocab->tokens[i].bytes.length; k++)
                bytes += desc->vocab->tokens[i].bytes.data[k];
        CHECK(bytes < SIZE_MAX);
    }
    model_close(desc);
    buf_free(&made);
    json_free(config);
    json_free(added);
    return 0;
}
