/* Fuzzes the reader of data sets, through a window so small that most inputs move it. A file that is refused says why, and every
 * item is a text in UTF-8 or a chat whose messages have roles. */
#include "base/check.h"
#include "base/input/dataset.h"
#include "base/utf8.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum status take(void *owner, const struct dataset_item *item, struct error *error)
{
    (void)owner;
    (void)error;
    CHECK(item->messages != NULL ? json_count(item->messages) > 0 : item->text.length > 0);
    CHECK(utf8_valid(item->text) && utf8_valid(item->completion));
    for (size_t i = 0; i < json_count(item->messages); i++) {
        CHECK(json_get(json_at(item->messages, i), "role") != NULL);
    }
    return STATUS_OK;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    for (enum dataset_use use = DATASET_TEXTS; use <= DATASET_PROMPTS; use++) {
        const struct source_config config = {.bytes = {data, size}, .bytes_max = 64 << 10, .record_max = 256};
        struct source source;
        struct buf summary;
        struct error error = {0};
        buf_init(&summary, 1024);
        enum status status = source_open(&source, config, &error);
        source.name = size % 3 == 0 ? "a.csv" : "a.txt";
        if (status == STATUS_OK) {
            status = dataset_read(&source, &(struct dataset_config){use, size % 4 != 0, take, NULL}, &summary, &error);
        }
        CHECK(status == STATUS_OK ? summary.length > 0 : error.text[0] != '\0');
        CHECK(!source.window.overflow && !source.raw.overflow);
        source_close(&source);
        buf_free(&summary);
    }
    return 0;
}
