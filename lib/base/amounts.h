/* base/amounts: numbers as people read them. */
#ifndef SHOAL_BASE_AMOUNTS_H
#define SHOAL_BASE_AMOUNTS_H

#include <stdint.h>

/* Files and traffic: 98362432 as "98 MB"; returns `out`. */
const char *amounts_bytes(uint64_t bytes, char out[32]);
/* Memory: "94 MiB", "11.8 GiB"; returns `out`. */
const char *amounts_memory(uint64_t bytes, char out[32]);
/* As an option takes it, in the largest unit that divides it: "30m"; returns `out`. */
const char *amounts_duration(uint64_t ms, char out[32]);
/* "90s", "5m", "30h" or "12d"; "-" if either time is 0. */
const char *amounts_age(uint64_t then_s, uint64_t now_s, char out[32]);
/* "131,072"; returns `out`. */
enum { AMOUNTS_COUNT_BYTES = 32 };
const char *amounts_count(uint64_t count, char out[AMOUNTS_COUNT_BYTES]);

#endif
