/* sample: see sample.h. */
#include "model/sample.h"

#include <dirent.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"

enum { SLICES = 1024, SLICES_MIN = 32 /* of each file */, SLICE_BYTES = 256 };

static void sample_file(const char *path, size_t slices, uint8_t hash[32])
{
    struct stat info;
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return;
    }
    const uint64_t size = fstat(fd, &info) == 0 ? (uint64_t)info.st_size : 0;
    uint8_t *sample = mem_new_array(uint8_t, slices * SLICE_BYTES), before[32 + 8];
    size_t length = 0;
    for (size_t i = 0; i < slices; i++) {
        const ssize_t got = pread(fd, sample + length, SLICE_BYTES, (off_t)(size / slices * i));
        length += got > 0 ? (size_t)got : 0;
    }
    memcpy(before, hash, 32);
    store_u64le(before + 32, size);
    const struct bytes parts[] = {bytes_of(before, sizeof(before)), bytes_of(sample, length)};
    crypto_blake2b(hash, (struct bytes){0}, parts, COUNT_OF(parts));
    mem_free(sample);
    close(fd);
}

/* Other weights in the folder are not in every node's copy of it. */
static int is_weights(const struct dirent *entry)
{
    return fnmatch("model*.safetensors", entry->d_name, 0) == 0;
}

void model_sample_files(const char *path, uint8_t hash[32])
{
    if (!file_is_dir(path)) {
        sample_file(path, SLICES, hash);
        return;
    }
    struct dirent **entries = NULL;
    /* lint: allow own-listing: the hash depends on versionsort's order */
    const int count = scandir(path, &entries, is_weights, versionsort);
    for (int i = 0; i < count; i++) {
        char *file = file_join(path, entries[i]->d_name);
        sample_file(file, (size_t)MAX_OF(SLICES / count, SLICES_MIN), hash);
        mem_free(file);
        free(entries[i]);
    }
    free(entries);
}
