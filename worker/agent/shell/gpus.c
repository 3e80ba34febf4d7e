/* gpus: see gpus.h. */
#include "worker/agent/shell/gpus.h"

#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"

enum { LOOK_EVERY_S = 1, OPEN_EVERY_S = 10, END_WITHIN_S = 1 };

struct gpus {
    const struct gpu_vendor *vendor;
    pthread_t thread;
    pthread_mutex_t lock; /* of what follows */
    pthread_cond_t changed;
    bool stop;
    uint64_t looks, wanted_looks;
    uint64_t asked_us; /* when the present look began; 0: there is none */
    struct gpu_survey survey;
};

static struct timespec in_seconds(clockid_t clock, time_t seconds)
{
    struct timespec then;
    (void)clock_gettime(clock, &then);
    then.tv_sec += seconds;
    return then;
}

static void *watch(void *context)
{
    struct gpus *gpus = context;
    struct gpu_driver *driver = NULL;
    struct gpu_survey survey = {0};
    (void)pthread_mutex_lock(&gpus->lock);
    while (!gpus->stop) {
        gpus->asked_us = clock_mono_us();
        (void)pthread_mutex_unlock(&gpus->lock);
        gpus->vendor->look(&driver, &survey);
        const struct timespec next =
            in_seconds(CLOCK_MONOTONIC, survey.error.status == STATUS_OK ? LOOK_EVERY_S : OPEN_EVERY_S);
        (void)pthread_mutex_lock(&gpus->lock);
        gpus->survey = survey;
        gpus->asked_us = 0;
        gpus->looks++;
        /* lint: allow own-thread: closing must abandon a driver that hangs */
        while (!gpus->stop && gpus->looks >= gpus->wanted_looks &&
               pthread_cond_timedwait(&gpus->changed, &gpus->lock, &next) == 0) {
        }
    }
    (void)pthread_mutex_unlock(&gpus->lock);
    gpu_driver_close(driver);
    return NULL;
}

struct gpus *gpus_watch(const struct gpu_vendor *vendor)
{
    struct gpus *gpus = mem_new(struct gpus);
    gpus->vendor = vendor;
    (void)pthread_mutex_init(&gpus->lock, NULL);
    pthread_condattr_t monotonic;
    (void)pthread_condattr_init(&monotonic);
    (void)pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    (void)pthread_cond_init(&gpus->changed, &monotonic);
    (void)pthread_condattr_destroy(&monotonic);
    const int failed = pthread_create(&gpus->thread, NULL, watch, gpus);
    CHECK(!failed);
    return gpus;
}

uint64_t gpus_read(struct gpus *gpus, struct gpu_survey *out)
{
    (void)pthread_mutex_lock(&gpus->lock);
    *out = gpus->survey;
    const uint64_t looks = gpus->looks, asked_us = gpus->asked_us;
    (void)pthread_mutex_unlock(&gpus->lock);
    if (asked_us != 0 && clock_mono_us() - asked_us > GPU_HUNG_S * UINT64_C(1000000)) {
        (void)error_set(&out->error, STATUS_IO, GPU_DRIVER_HANGS);
        for (unsigned i = 0; i < out->count; i++) {
            out->list[i].responds = false;
        }
    }
    return looks;
}

uint64_t gpus_hurry(struct gpus *gpus)
{
    (void)pthread_mutex_lock(&gpus->lock);
    const uint64_t wanted = gpus->wanted_looks = gpus->looks + 1 + (gpus->asked_us != 0);
    (void)pthread_cond_signal(&gpus->changed);
    (void)pthread_mutex_unlock(&gpus->lock);
    return wanted;
}

void gpus_tell(struct gpus *gpus, struct metrics *out)
{
    if (gpus == NULL) {
        return;
    }
    struct gpu_survey survey;
    (void)gpus_read(gpus, &survey);
    for (unsigned i = 0; i < survey.count; i++) {
        char number[12];
        const struct gpu *gpu = &survey.list[i];
        const struct {
            const char *name, *help;
            double value;
        } facts[] = {
            {"shoal_gpu_memory_bytes", "total GPU memory", (double)gpu->memory_bytes},
            {"shoal_gpu_memory_used_bytes", "GPU memory in use", (double)gpu->memory_used_bytes},
            {"shoal_gpu_busy_ratio", "recent GPU utilisation", gpu->busy},
            {"shoal_gpu_temperature_celsius", "GPU temperature", gpu->celsius},
            {"shoal_gpu_power_watts", "GPU power draw", gpu->watts},
            {"shoal_gpu_healthy", "0 if the driver reports a fault that calls for a reset", gpu->fault[0] == '\0'},
            {"shoal_gpu_ecc_errors", "uncorrectable ECC errors since the GPU's last reset", (double)gpu->ecc_errors},
            {"shoal_gpu_last_xid", "the last Xid error since the agent started; 0: none", gpu->xid},
        };
        (void)snprintf(number, sizeof(number), "%u", i);
        metric_set(metrics_gauge(out, "shoal_gpu_up", "1 if the GPU responds to its driver", "gpu", number),
                   gpu->responds);
        for (size_t j = 0; gpu->responds && j < COUNT_OF(facts); j++) {
            metric_set(metrics_gauge(out, facts[j].name, facts[j].help, "gpu", number), facts[j].value);
        }
        const struct metrics_label labels[] = {{"gpu", number}, {"uuid", gpu->uuid}};
        metric_set(metrics_series(out, METRIC_GAUGE, "shoal_gpu_info",
                                  "1, with the UUID of the GPU that nvidia-smi gives this number", labels,
                                  COUNT_OF(labels)),
                   1);
    }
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
    const struct timespec until = in_seconds(CLOCK_REALTIME, END_WITHIN_S);
    if (pthread_timedjoin_np(gpus->thread, NULL, &until) != 0) {
        LOG_W("worker", "gpus_hang", "detail=\"the driver does not respond\"");
        return;
    }
    (void)pthread_cond_destroy(&gpus->changed);
    (void)pthread_mutex_destroy(&gpus->lock);
    mem_free(gpus);
}
