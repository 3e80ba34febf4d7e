/* bench_barriers MODEL: an encoder's barriers for 32 short texts, by its number of threads. They are counted, so any host will do. */
#include <stdio.h>

#include "tests/unit/worker/barriers.h"

int main(int argc, char **argv)
{
    struct model_desc *desc;
    struct error error = {0};
    if (argc != 2 || model_open(argv[1], &(struct model_options){0}, &desc, &error) != STATUS_OK) {
        fprintf(stderr, "Usage: bench_barriers MODEL\n%s\n", error.text);
        return 2;
    }
    for (unsigned threads = 4; threads <= 64; threads *= 2) {
        const struct barriers even = barriers_count(desc, threads, 32, 16, 16);
        const struct barriers mixed = barriers_count(desc, threads, 32, 8, 40);
        printf("threads=%u barriers_16_tokens=%u barriers_8_to_40_tokens=%u vectors=%08x\n", threads, even.count,
               mixed.count, even.vectors_sum + mixed.vectors_sum);
    }
    model_close(desc);
    return 0;
}
