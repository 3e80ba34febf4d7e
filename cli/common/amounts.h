/* cli/common/amounts: numbers as people read them. */
#ifndef SHOAL_CLI_COMMON_AMOUNTS_H
#define SHOAL_CLI_COMMON_AMOUNTS_H

#include <stdbool.h>
#include <stdint.h>

/* 98362432 as "98 MB"; returns `out`. */
const char *amounts_bytes(uint64_t bytes, char out[32]);
/* "98MB", "4.5 GiB", "100M" or a whole number of bytes, in any case. False: it is not a size above 0. */
bool amounts_parse_bytes(const char *text, uint64_t *out);
/* "131,072"; returns `out`. */
enum { AMOUNTS_COUNT_BYTES = 32 };
const char *amounts_count(uint64_t count, char out[AMOUNTS_COUNT_BYTES]);

#endif
