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
    return 0;
}
