/* patience: see patience.h. */
#include "sched/routing/patience.h"

#include "base/check.h"

#define IMPATIENT_SHARE 0.2 /* four in a row */
#define OUTLIVED_TIMES  1.5

enum { MEMORY = 16, WAIT_US_MIN = 500000, LASTS_US = 10000000 };

bool patience_gave_up(uint64_t waited_us, uint64_t life_us)
{
    return waited_us >= WAIT_US_MIN && 2 * waited_us >= life_us;
}

void patience_note(struct patience *patience, bool gave_up, uint64_t life_us, uint64_t now_us)
{
    patience->share += (gave_up - patience->share) / MEMORY;
    if (gave_up) {
        patience->usual_us += ((double)life_us - patience->usual_us) / (patience->usual_us > 0 ? MEMORY : 1);
        patience->forget_us = MAX_OF(patience->forget_us, now_us + MAX_OF(2 * life_us, (uint64_t)LASTS_US));
        patience->until_us = patience->share >= IMPATIENT_SHARE ? patience->forget_us : patience->until_us;
    }
}

bool patience_is_outlived(const struct patience *patience, uint64_t waited_us, uint64_t now_us)
{
    return now_us < patience->until_us && (double)waited_us > OUTLIVED_TIMES * patience->usual_us;
}
