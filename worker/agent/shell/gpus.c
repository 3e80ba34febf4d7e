/* gpus: see gpus.h. */
#include "worker/agent/shell/gpus.h"

#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/gpu.h"

enum { LOOK_EVERY_S = 5, END_WITHIN_S = 1 };

struct gpus {
    pthread_t thread;
    pthread_mutex_t lock; /* of what follows */
    pthread_cond_t changed;
    bool stop;
    unsigned count;
    bool known[GPUS_MAX];
    struct gpu list[GPUS_MAX];
};

static struct timespec in_seconds(time_t seconds)
{
    struct timespec then;
    (void)clock_gettime(CLOCK_REALTIME, &then);
    then.tv_sec += seconds;
    return then;
}

static void look(struct gpus *gpus, const struct gpu_driver *driver)
{
    const unsigned count = MIN_OF(gpu_count(driver), (unsigned)GPUS_MAX);
    for (unsigned i = 0; i < count; i++) {
        struct gpu gpu;
        const bool known = gpu_read(driver, i, &gpu);
        (void)pthread_mutex_lock(&gpus->lock);
        gpus->list[i] = gpu;
        gpus->known[i] = known;
        gpus->count = MAX_OF(gpus->count, i + 1);
        (void)pthread_mutex_unlock(&gpus->lock);
    }
}

static void *watch(void *context)
{
    struct gpus *gpus = context;
    struct gpu_driver *driver = gpu_driver_open();
    bool stop = driver == NULL;
    while (!stop) {
        look(gpus, driver);
        const struct timespec next = in_seconds(LOOK_EVERY_S);
        (void)pthread_mutex_lock(&gpus->lock);
        /* lint: allow own-thread: closing must abandon a driver that hangs */
        while (!gpus->stop && pthread_cond_timedwait(&gpus->changed, &gpus->lock, &next) == 0) {
        }
        stop = gpus->stop;
        (void)pthread_mutex_unlock(&gpus->lock);
    }
    gpu_driver_close(driver);
    return NULL;
}

struct gpus *gpus_watch(void)
{
    struct gpus *gpus = mem_new(struct gpus);
    (void)pthread_mutex_init(&gpus->lock, NULL);
    (void)pthread_cond_init(&gpus->changed, NULL);
    const int failed = pthread_create(&gpus->thread, NULL, watch, gpus);
    CHECK(!failed);
    return gpus;
}

void gpus_tell(struct gpus *gpus, struct metrics *out)
{
    if (gpus == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&gpus->lock);
    for (unsigned i = 0; i < gpus->count; i++) {
        char number[12];
        const struct gpu *gpu = &gpus->list[i];
        const struct {
            const char *name, *help;
            double value;
        } facts[] = {
            {"shoal_gpu_memory_bytes", "total GPU memory", (double)gpu->memory_bytes},
            {"shoal_gpu_memory_used_bytes", "GPU memory in use", (double)gpu->memory_used_bytes},
            {"shoal_gpu_busy_ratio", "recent GPU utilisation", gpu->busy},
            {"shoal_gpu_temperature_celsius", "GPU temperature", gpu->celsius},
            {"shoal_gpu_power_watts", "GPU power draw", gpu->watts},
        };
        (void)snprintf(number, sizeof(number), "%u", i);
        metric_set(metrics_gauge(out, "shoal_gpu_up", "1 if the GPU responds to its driver", "gpu", number),
                   gpus->known[i]);
        for (size_t j = 0; gpus->known[i] && j < COUNT_OF(facts); j++) {
            metric_set(metrics_gauge(out, facts[j].name, facts[j].help, "gpu", number), facts[j].value);
        }
    }
    (void)pthread_mutex_unlock(&gpus->lock);
}

void gpus_close(struct gpus *gpus)
{
    if (gpus == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&gpus->lock);
    gpus->stop = true;
    (void)pthread_cond_signal(&gpus->changed);
    (void)pthread_mutex_unlock(&gpus->lock);
    const struct timespec until = in_seconds(END_WITHIN_S);
    if (pthread_timedjoin_np(gpus->thread, NULL, &until) != 0) {
        LOG_W("worker", "gpus_hang", "detail=\"the driver does not respond\"");
        return;
    }
    (void)pthread_cond_destroy(&gpus->changed);
    (void)pthread_mutex_destroy(&gpus->lock);
    mem_free(gpus);
}
