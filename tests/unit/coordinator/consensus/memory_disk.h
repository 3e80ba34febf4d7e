/* memory_disk: one log's folder in memory, for tests that open and write thousands of logs. Every write is as good as
 * synced: what a crash loses is what was never written. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_CONSENSUS_MEMORY_DISK_H
#define SHOAL_TESTS_UNIT_COORDINATOR_CONSENSUS_MEMORY_DISK_H

#include "coordinator/consensus/disk.h"

enum { MEMORY_DISK_FILES_MAX = 64 };

struct memory_file {
    char name[DISK_NAME_MAX]; /* "": free */
    uint8_t *data;
    size_t length;
    size_t capacity;
};

struct memory_disk {
    struct disk disk;
    struct memory_file files[MEMORY_DISK_FILES_MAX];
    bool locked;
};

void memory_disk_init(struct memory_disk *memory);
void memory_disk_free(struct memory_disk *memory);

#endif
