/* freeze: see freeze.h. */
#include "coordinator/consensus/freeze.h"

#include <errno.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"

enum { FILE_AT = 3, NICE = 10 };

/* The locks of the log's folder and the listening sockets are shared with a copy: a successor needs them at once. */
static _Noreturn void be_the_copy(int file, int parent, freeze_write write, void *context, size_t length_max)
{
    struct buf out;
    const bool is_alone = dup2(file, FILE_AT) == FILE_AT && close_range(FILE_AT + 1, ~0U, 0) == 0 &&
                          prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 && getppid() == parent;
    if (!is_alone) {
        _exit(STATUS_IO);
    }
    (void)setpriority(PRIO_PROCESS, 0, NICE); /* the loop comes first */
    buf_init(&out, length_max);
    enum status status = write(context, &out);
    if (status == STATUS_OK && out.overflow) {
        status = STATUS_LIMIT;
    }
    if (status == STATUS_OK && !file_write_all(FILE_AT, buf_bytes(&out))) {
        status = STATUS_IO;
    }
    _exit((int)status);
}

enum status freeze_begin(struct freeze *freeze, freeze_write write, void *context, size_t length_max)
{
    CHECK(freeze->pid == 0 && freeze->data == NULL);
    const int file = memfd_create("snapshot", MFD_CLOEXEC), parent = getpid();
    if (file < 0) {
        return STATUS_IO;
    }
    const int pid = fork();
    if (pid == 0) {
        be_the_copy(file, parent, write, context, length_max);
    }
    if (pid < 0) {
        (void)close(file);
        buf_init(&freeze->here, length_max);
        const enum status status = write(context, &freeze->here);
        if (status != STATUS_OK || freeze->here.overflow) {
            buf_free(&freeze->here);
            return status == STATUS_OK ? STATUS_LIMIT : status;
        }
        freeze->data = freeze->here.data;
        freeze->length = freeze->here.length;
        return STATUS_OK;
    }
    *freeze = (struct freeze){.pid = pid, .file = file};
    return STATUS_OK;
}

static enum status take(struct freeze *freeze)
{
    struct stat about;
    if (fstat(freeze->file, &about) != 0 || about.st_size == 0) {
        return STATUS_IO;
    }
    void *data = mmap(NULL, (size_t)about.st_size, PROT_READ, MAP_PRIVATE | MAP_POPULATE, freeze->file, 0);
    if (data == MAP_FAILED) {
        return STATUS_NO_MEMORY;
    }
    freeze->data = data;
    freeze->length = (size_t)about.st_size;
    return STATUS_OK;
}

enum status freeze_look(struct freeze *freeze)
{
    int ended = 0;
    if (freeze->pid == 0) {
        CHECK(freeze->data != NULL);
        return STATUS_OK;
    }
    const int pid = waitpid(freeze->pid, &ended, WNOHANG);
    if (pid == 0 || (pid < 0 && errno == EINTR)) {
        return STATUS_AGAIN;
    }
    freeze->pid = 0;
    enum status status = pid > 0 && WIFEXITED(ended) ? (enum status)WEXITSTATUS(ended) : STATUS_IO;
    if (status == STATUS_OK) {
        status = take(freeze);
    }
    (void)close(freeze->file);
    return status;
}

void freeze_end(struct freeze *freeze)
{
    if (freeze->pid != 0) {
        (void)kill(freeze->pid, SIGKILL);
        while (waitpid(freeze->pid, NULL, 0) < 0 && errno == EINTR) {
        }
        (void)close(freeze->file);
    }
    if (freeze->here.data != NULL) {
        buf_free(&freeze->here);
    } else if (freeze->data != NULL) {
        (void)munmap(freeze->data, freeze->length);
    }
    *freeze = (struct freeze){0};
}
