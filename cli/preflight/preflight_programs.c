/* cli/preflight/preflight_programs: what can only be tried: the driver of GPUs, and GPUs together. See preflight.h.
 * Children write to a scratch file beside the disk's; one that does not end in time is killed. */
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/gpu.h"
#include "base/os/gpu_vendor.h"
#include "cli/preflight/preflight.h"
#include "net/loop.h"
#include "net/proc.h"

enum { TRY_MS = 10000, OUTPUT_MAX = 4 << 20 };

struct attempt {
    struct loop loop;
    struct loop_timer timer;
    struct proc proc;
    int exit_status;
};

static void on_exit_of(struct proc *proc, int exit_status, int signal_number)
{
    struct attempt *attempt = proc->context;
    attempt->exit_status = signal_number != 0 ? 128 + signal_number : exit_status;
    loop_stop(&attempt->loop);
}

static void on_late(struct loop_timer *timer)
{
    struct attempt *attempt = timer->context;
    (void)kill(-attempt->proc.pid, SIGKILL); /* it leads a session of its own */
    (void)kill(attempt->proc.pid, SIGKILL);
}

/* Runs argv and appends what it prints to `output`; its exit status, −1 when it did not start. */
static int run_program(const char *const *argv, const char *scratch, struct buf *output, double *seconds)
{
    struct attempt attempt = {.exit_status = -1};
    struct error error;
    (void)unlink(scratch);
    if (loop_init(&attempt.loop, &error) != STATUS_OK)
        return -1;
    attempt.proc = (struct proc){.context = &attempt, .exited = on_exit_of};
    loop_timer_init(&attempt.loop, &attempt.timer, &attempt, on_late);
    loop_timer_start(&attempt.timer, TRY_MS, 0);
    const struct proc_config config = {.argv = argv, .log_path = scratch, .new_session = true};
    const uint64_t begin_ns = clock_mono_ns();
    if (proc_start(&attempt.loop, &config, &attempt.proc, &error) == STATUS_OK)
        loop_run(&attempt.loop);
    *seconds = (double)(clock_mono_ns() - begin_ns) * 1e-9;
    loop_timer_close(&attempt.timer);
    loop_close(&attempt.loop);
    if (file_read(scratch, OUTPUT_MAX, output, &error) != STATUS_OK)
        output->length = 0;
    (void)unlink(scratch);
    return attempt.exit_status;
}

static void first_line(const struct buf *output, char *out, size_t out_size)
{
    const char *text = (const char *)output->data;
    size_t length = 0;
    while (length < output->length && text[length] != '\n')
        length++;
    snprintf(out, out_size, "%.*s", (int)length, text != NULL ? text : "");
}

static void *ask_driver(void *context)
{
    struct gpu_survey *survey = context;
    struct gpu_driver *driver = NULL;
    struct gpu_visible first;
    struct error error;
    unsigned count;
    const struct gpu_vendor *vendor = gpu_vendor_of("cuda");
    vendor->look(&driver, survey);
    if (survey->error.status == STATUS_NOT_FOUND) {
        vendor = gpu_vendor_of("rocm");
        vendor->look(&driver, survey);
    }
    gpu_driver_close(driver);
    if (survey->error.status != STATUS_IO && vendor->list_visible(&first, 1, &count, &error) == STATUS_IO)
        survey->error = error;
    return NULL;
}

/* A thread that hangs in the driver is left behind, with its survey. */
static void look_for_gpus(struct preflight_facts *facts)
{
    struct gpu_survey *survey = mem_new(struct gpu_survey);
    const struct timespec until = {.tv_sec = time(NULL) + GPU_HUNG_S};
    pthread_t thread;
    const int failed = pthread_create(&thread, NULL, ask_driver, survey);
    CHECK(!failed);
    if (pthread_timedjoin_np(thread, NULL, &until) == 0) {
        facts->gpus = *survey;
        mem_free(survey);
    } else {
        (void)error_set(&facts->gpus.error, STATUS_IO, GPU_DRIVER_HANGS);
    }
    facts->has_gpu_driver = facts->gpus.error.status != STATUS_NOT_FOUND;
}

static void try_nccl(struct preflight_facts *facts, const char *scratch)
{
    static const char *const argv[] = {"/proc/self/exe", "preflight", "--gpus", NULL};
    struct preflight_trial *trial = &facts->nccl;
    struct buf output;
    buf_init(&output, OUTPUT_MAX);
    trial->worked = run_program(argv, scratch, &output, &trial->seconds) == 0;
    first_line(&output, trial->detail, sizeof(trial->detail));
    /* Nodes that run only other servers need no module. */
    trial->found = !bytes_starts_with(bytes_of_text(trial->detail), BYTES_LITERAL(PREFLIGHT_NO_MODULE));
    buf_free(&output);
}

/* The first CUDA program makes the file by a setuid helper, if there is one and it may. */
static bool lacks_uvm(void)
{
    return access("/dev/nvidia-uvm", R_OK | W_OK) != 0 &&
           (prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 1 || access("/usr/bin/nvidia-modprobe", X_OK) != 0);
}

void preflight_programs(struct preflight_facts *facts)
{
    look_for_gpus(facts);
    if (facts->gpus.count == 0 || facts->gpus.error.status != STATUS_OK || facts->gpus.is_amd)
        return; /* the rest is about CUDA */
    char *scratch = file_join(facts->state_folder, "preflight.output");
    try_nccl(facts, scratch);
    facts->lacks_uvm = lacks_uvm();
    mem_free(scratch);
}
