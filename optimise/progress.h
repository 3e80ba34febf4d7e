/* optimise/progress: how long work tells its caller how far it is. */
#ifndef SHOAL_OPTIMISE_PROGRESS_H
#define SHOAL_OPTIMISE_PROGRESS_H

#include <stddef.h>

struct progress {
    /* `phase` is a literal such as "calibrating layer", which "3 of 30" can follow. NULL: nobody listens. */
    void (*tell)(void *context, const char *phase, size_t done, size_t total);
    void *context;
};

static inline void progress_tell(const struct progress *progress, const char *phase, size_t done, size_t total)
{
    if (progress != NULL && progress->tell != NULL) {
        progress->tell(progress->context, phase, done, total);
    }
}

#endif
