/* Fuzzes the prompts of `shoal distill`, as JSON lines and as plain text. A file that is refused says why, and each prompt
 * that is taken reads back as itself, which resuming relies on. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "cli/optimise/prompts.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum status read_bytes(struct prompts *prompts, const char *name, struct bytes file, struct error *error)
{
    struct source source;
    struct buf summary;
    buf_init(&summary, 1024);
    enum status status = source_open(&source, (struct source_config){.bytes = file}, error);
    source.name = name;
    status = status == STATUS_OK ? prompts_read(prompts, &source, &summary, error) : status;
    source_close(&source);
    buf_free(&summary);
    return status;
}

static void check_file(const char *name, struct bytes file)
{
    struct prompts prompts = {.has_template = file.length % 4 != 0, .now_s = 5, .model = "m"};
    struct error error = {0};
    CHECK(read_bytes(&prompts, name, file, &error) == STATUS_OK || error.text[0] != '\0');
    prompts_settle(&prompts);
    for (size_t i = 0; i < prompts.count; i++) {
        struct prompts again = {.has_template = prompts.has_template};
        CHECK(read_bytes(&again, "copy", bytes_of_text(prompts.items[i].line), &error) == STATUS_OK);
        CHECK(again.count == 1 && strcmp(again.items[0].line, prompts.items[i].line) == 0);
        prompts_free(&again);
    }
    prompts_free(&prompts);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    check_file("prompts.jsonl", bytes_of(data, size));
    check_file("prompts.txt", bytes_of(data, size));
    return 0;
}
