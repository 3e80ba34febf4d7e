/* problems/disk_space: whether the disk under a coordinator or router needs attention, for `status` and `doctor`. Pure. */
#ifndef SHOAL_PROBLEMS_DISK_SPACE_H
#define SHOAL_PROBLEMS_DISK_SPACE_H

#include "proto/proto.h"

/* FULL where the preflight would fail, LOW where the alert ShoalDiskFull would fire. */
enum disk_space_level { DISK_SPACE_UNKNOWN, DISK_SPACE_OK, DISK_SPACE_LOW, DISK_SPACE_FULL };

struct disk_space {
    enum disk_space_level level;
    char found[96];     /* "its disk is full: 0 bytes of 20 GB free" */
    const char *advice; /* "": none */
};

struct disk_space disk_space_judge(const struct proto_status_row *row);

#endif
