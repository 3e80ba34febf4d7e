/* What an object store answers, and the URLs of remote models. */
#include <string.h>

#include "base/check.h"
#include "hub/remote.h"
#include "hub/s3.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, size);
    struct hub_files files = {0};
    struct buf next;
    struct error error;
    char text[2048];
    buf_init(&next, 64);
    if (hub_s3_read_page(input, &files, &next, &error) == STATUS_OK) {
        for (size_t i = 0; i < files.count; i++) {
            CHECK(hub_path_is_safe(files.list[i].path));
        }
    }
    const struct hub_s3_settings settings = {.region = "r", .key_id = "k"};
    struct hub_s3_route route = {0};
    CHECK(!hub_s3_learn(&route, &settings, &(struct hub_head){0}, input) || strpbrk(route.region, "./@") == NULL);
    CHECK(hub_s3_refusal(&settings, "s3://b", 403, input, &error) == STATUS_DENIED);
    (void)bytes_to_text(text, sizeof(text), input);
    (void)hub_remote_matches(text, text);
    buf_free(&next);
    hub_files_free(&files);
    return 0;
}
