/* What `shoal debug` puts into its archive: no API key survives, in any form of text. */
#include "base/check.h"
#include "cli/inspect/redact.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (enum redact_form form = REDACT_TEXT; form <= REDACT_LOG; form++) {
        struct buf out;
        buf_init(&out, 64 << 20);
        redact_text(bytes_of(data, size), form, &(struct redact_rules){.keeps_output = size % 2 == 1}, &out);
        CHECK(!bytes_contains(buf_bytes(&out), "sk-shoal-0") && !bytes_contains(buf_bytes(&out), "https://h"));
        buf_free(&out);
    }
    struct secrets secrets = {0};
    struct buf out;
    buf_init(&out, 64 << 20);
    secrets_learn_file(&secrets, kind_at(0), bytes_of(data, MIN_OF(size, (size_t)1024)));
    secrets_learn_key(&secrets, BYTES_LITERAL("123456"));
    secrets_hide(&secrets, bytes_of(data, size), size % 2 == 1, &out);
    CHECK(size % 2 == 1 || !bytes_contains(buf_bytes(&out), "123456"));
    secrets_free(&secrets);
    buf_free(&out);
    return 0;
}
