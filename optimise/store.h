/* optimise/store: the folder in which long work keeps what it has finished, so that it can resume.
 *
 * It lies beside the output, as OUTPUT.shoal-work. Each entry appears whole or not at all. A key stands for all that the
 * entries depend on; a folder with another key is emptied. One process at a time may have it open. */
#ifndef SHOAL_OPTIMISE_STORE_H
#define SHOAL_OPTIMISE_STORE_H

#include "base/file.h"

struct store {
    char *folder; /* NULL: it is not open */
    int lock;
    bool is_resumed;
};

/* Where an entry would be, for a caller that needs it to make the key. mem_free. */
char *store_path(const char *output, const char *name);
MUST_CHECK enum status store_open(struct store *store, const char *output, struct bytes key, struct error *error);
/* The folder stays only if it `is_kept`. */
void store_close(struct store *store, bool is_kept);
MUST_CHECK enum status store_put(const struct store *store, const char *name, struct bytes content,
                                 struct error *error);
#define STORE_ANY_LENGTH SIZE_MAX
/* False: there is no such entry of that length. */
bool store_map(const struct store *store, const char *name, size_t length, struct file_map *out);
/* Its bytes, and those that its file system has free. */
uint64_t store_room(const struct store *store);

#endif
