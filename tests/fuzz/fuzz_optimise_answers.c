/* Fuzzes the teacher's answers as a work folder keeps them, with the right checksum. What is taken is written back as the
 * same bytes, and what is refused leaves no answer. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/hash.h"
#include "optimise/teacher.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct teacher_config config = {.max_tokens = 3, .context = 8};
    struct example examples[2] = {{.prompt_count = 1}, {.prompt_count = 6}};
    struct buf entry, again;
    uint8_t checksum[4];
    buf_init(&entry, size + sizeof(checksum));
    buf_init(&again, size + sizeof(checksum));
    buf_append(&entry, data, size);
    store_u32le(checksum, hash_crc32c(0, data, size));
    buf_append(&entry, checksum, sizeof(checksum));
    if (teacher_read_answers(&config, buf_bytes(&entry), examples, 2)) {
        teacher_write_answers(examples, 2, &again);
        CHECK(bytes_equal(buf_bytes(&entry), buf_bytes(&again)) && example_inputs(&examples[1]) < config.context);
        teacher_free_examples(examples, 2);
    }
    CHECK(examples[0].answer == NULL && examples[1].answer == NULL);
    buf_free(&entry);
    buf_free(&again);
    return 0;
}
