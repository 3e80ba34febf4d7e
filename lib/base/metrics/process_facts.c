/* process_facts: see process_facts.h. */
#include "base/metrics/process_facts.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/metrics/garbage.h"
#include "base/os/log_queue.h"

/* The second number of statm, in pages. */
static double resident_bytes(void)
{
    char line[128] = "";
    FILE *file = fopen("/proc/self/statm", "re");
    if (file == NULL) {
        return 0;
    }
    char *end = line;
    if (fgets(line, sizeof(line), file) != NULL) {
        (void)strtoull(line, &end, 10);
    }
    (void)fclose(file);
    return (double)strtoull(end, NULL, 10) * (double)sysconf(_SC_PAGESIZE);
}

static double cpu_seconds(void)
{
    struct rusage used = {0};
    (void)getrusage(RUSAGE_SELF, &used);
    return (double)(used.ru_utime.tv_sec + used.ru_stime.tv_sec) +
           (double)(used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1e6;
}

bool process_facts_disk(const char *folder, uint64_t *size_bytes, uint64_t *free_bytes)
{
    struct statvfs disk;
    if (statvfs(folder, &disk) != 0) {
        return false;
    }
    *size_bytes = (uint64_t)disk.f_blocks * disk.f_frsize;
    *free_bytes = (uint64_t)disk.f_bavail * disk.f_frsize; /* file systems keep a share for root */
    return true;
}

static void tell_disk(struct metrics *metrics, const char *state)
{
    uint64_t size_bytes, free_bytes;
    if (state == NULL || !process_facts_disk(state, &size_bytes, &free_bytes)) {
        return;
    }
    metric_set(
        metrics_gauge(metrics, "shoal_disk_bytes", "size of the disk that holds the program's state", NULL, NULL),
        (double)size_bytes);
    metric_set(metrics_gauge(metrics, "shoal_disk_free_bytes", "free space on the disk that holds the program's state",
                             NULL, NULL),
               (double)free_bytes);
}

void process_facts(struct metrics *metrics, const char *version, const char *state)
{
    metric_set(
        metrics_gauge(metrics, "shoal_build_info", "always 1; the information is in the labels", "version", version),
        1);
    struct metric *start = metrics_gauge(metrics, "process_start_time_seconds",
                                         "start time of the process, in seconds since the Unix epoch", NULL, NULL);
    if (metric_value(start) == 0) {
        metric_set(start, (double)clock_wall_us() / 1e6);
    }
    struct metric *cpu =
        metrics_counter(metrics, "process_cpu_seconds_total", "CPU time used by the process", NULL, NULL);
    const double more = cpu_seconds() - metric_value(cpu);
    metric_add(cpu, more > 0 ? more : 0);
    metric_set(metrics_gauge(metrics, "process_resident_memory_bytes", "resident memory of the process", NULL, NULL),
               resident_bytes());
    struct metric *dropped =
        metrics_counter(metrics, "shoal_log_lines_dropped_total",
                        "log lines that were lost because standard error was blocked or failed", NULL, NULL);
    metric_add(dropped, (double)log_queue_dropped() - metric_value(dropped));
    tell_disk(metrics, state);
    garbage_tell(metrics);
}
