/* Fuzz target: the headers of recordings. Whatever they say, the length is one that a file of that size can have. */
#include "base/check.h"
#include "router/openai/passed/audio_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t length);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t length)
{
    const double seconds = audio_file_seconds(bytes_of(data, length));
    CHECK(seconds >= 0 && seconds * AUDIO_FILE_SECOND_BYTES_MIN <= (double)length);
    return 0;
}
