/* cli/common/amounts: numbers as people read them. */
#ifndef SHOAL_CLI_COMMON_AMOUNTS_H
#define SHOAL_CLI_COMMON_AMOUNTS_H

#include <stdbool.h>
#include <stdint.h>

/* 98362432 as "98 MB"; returns `out`. */
const char *amounts_bytes(uint64_t bytes, char out[32]);
/* "20M", "200k", "1.5B" or "5000" as a number of tokens; false: it is none, not a whole one, or more than 10^15. */
bool amounts_read_tokens(const char *text, uint64_t *tokens);

#endif
