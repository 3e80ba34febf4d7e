/* Fuzzes sched/release/rollout with a policy's shadow share, a newline and its canary steps: what is accepted has rising shares. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "sched/release/rollout.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const uint8_t *newline = size > 0 ? memchr(data, '\n', size) : NULL;
    const size_t length = newline != NULL ? (size_t)(newline - data) : size;
    const struct bytes canary = newline != NULL ? bytes_of(newline + 1, size - length - 1) : (struct bytes){0};
    struct rollout rollout;
    uint32_t number;
    (void)rollout_read_decimal(bytes_of(data, length), &number);
    if (rollout_plan(&rollout, true, bytes_of(data, length), canary) == NULL) {
        for (uint32_t i = 1; i < rollout.count; i++) {
            CHECK(rollout.steps[i].share <= ROLLOUT_SHARE_ALL);
            CHECK(rollout.steps[i - 1].phase != ROLLOUT_CANARY || rollout.steps[i - 1].share < rollout.steps[i].share);
        }
    }
    return 0;
}
