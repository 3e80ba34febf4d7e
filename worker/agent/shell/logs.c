/* worker/agent/shell/logs.c: the engines' output, in their jobs' folders.
 *
 *   engine.log    all processes of the job append to it, with or without an agent. We add a line when one has ended
 *   previous.log  the last output of the last one that ended
 *   forwarded     under systemd or with --forward-logs: how much of engine.log we have copied to the journal, or standard error
 *
 * Of what the journal has, engine.log keeps only the end. The rest becomes a hole, so that offsets stay valid and no line is lost
 * to a rotation. Without a journal, a long engine.log is cut to its end, as by logrotate's copytruncate.
 * Each step reads one bounded part, and none waits for the journal. */
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/log_tail.h"
#include "base/mem.h"
#include "base/os/log_file.h"
#include "base/os/log_queue.h"
#include "base/utc.h"
#include "proto/relay.h"
#include "worker/agent/shell/shell.h"

enum { FORWARD_EVERY_US = 200000, FORWARD_BYTES = 64 << 10, BACKLOG_BYTES_MAX = 16 << 20, PREVIOUS_BYTES = 256 << 10 };
enum { CUT_EVERY_US = 1000000, ENGINE_LOG_BYTES_MAX = 32 << 20 };

#define ATTEMPT_ENDED " level=info proc=worker room=agent event=attempt_ended "

struct job_file {
    int fd; /* -1: it can't be opened, and reads as empty */
    uint64_t inode, end;
};

static struct job_file open_file(const struct shell *shell, const char *job, const char *name, int flags)
{
    char *folder = shell_job_folder(shell, job), *path = file_join(folder, name);
    struct stat info;
    struct job_file file = {.fd = open(path, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600)};
    if (file.fd >= 0 && fstat(file.fd, &info) == 0) {
        file.inode = info.st_ino;
        file.end = (uint64_t)info.st_size;
    }
    mem_free(path);
    mem_free(folder);
    return file;
}

static void close_file(struct job_file file)
{
    if (file.fd >= 0) {
        close(file.fd);
    }
}

static struct bytes read_at(struct job_file file, uint64_t at, void *out, size_t length)
{
    const ssize_t got = at < file.end ? pread(file.fd, out, length, (off_t)at) : 0;
    return bytes_of(out, got > 0 ? (size_t)got : 0);
}

/* Takes the first line off, with its end if it has one. */
static struct bytes take_line(struct bytes *text)
{
    const uint8_t *end = memchr(text->data, '\n', text->length);
    const struct bytes line = bytes_of(text->data, end != NULL ? (size_t)(end - text->data) + 1 : text->length);
    *text = bytes_of(text->data + line.length, text->length - line.length);
    return line;
}

static enum status respond(void *context, const struct proto_message *question, struct buf *answer, struct error *error)
{
    const struct shell *shell = context;
    const struct proto_log_ask *ask = &question->any.log_ask;
    char job[AGENT_JOB_NAME_MAX];
    uint8_t data[RELAY_LOG_PART_BYTES];
    if (question->opcode == PROTO_SURVEY_ASK) {
        return shell_surveys_answer(context, &question->any.survey_ask, answer, error);
    }
    if (question->opcode != PROTO_LOG_ASK || ask->job.length == 0) {
        return relay_own_log(NULL, question, answer, error);
    }
    const struct agent_engine *engine = agent_find(&shell->agent, ask->job, 0);
    (void)bytes_to_text(job, sizeof(job), ask->job);
    const struct job_file file = open_file(shell, engine != NULL && engine->folder[0] != '\0' ? engine->folder : job,
                                           ask->previous ? "previous.log" : "engine.log", O_RDONLY);
    if (file.fd < 0) {
        return error_set(error, STATUS_NOT_FOUND, "no engine of %s has %s on %s yet", job,
                         ask->previous ? "ended" : "started", shell->identity.name);
    }
    struct proto_log_part part = relay_log_part(ask, file.inode, file.end);
    part.data = read_at(file, part.at, data, part.data.length);
    close_file(file);
    return proto_encode(answer, PROTO_LOG_PART, &part, error);
}

void shell_logs_answer(const struct shell_coordinator *through, const struct proto_relay_ask *ask)
{
    struct buf frame = relay_answer(ask, respond, through->shell);
    if (bus_client_send(through->client, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("agent", "relay_unsent", "to=%s", through->one.name); /* the operator asks again */
    }
    buf_free(&frame);
}

/* With the priority of sd-daemon(3), and with the job, since the journal takes the line for ours. */
static void add_for_journal(struct buf *out, const char *job, struct bytes line)
{
    const struct bytes head = bytes_of(line.data, MIN_OF(line.length, (size_t)40));
    const int priority = bytes_contains(head, "Z level=error")   ? 3
                         : bytes_contains(head, "Z level=warn")  ? 4
                         : bytes_contains(head, "Z level=debug") ? 7
                                                                 : 6;
    if (log_is_journal()) {
        buf_printf(out, "<%d>", priority);
    }
    buf_append_bytes(out, bytes_trim_end(line, "\r\n"));
    buf_printf(out, " job=%s\n", job);
}

/* Copies the next lines to the journal, if that has room. False: it copied none. */
static bool forward(const struct shell *shell, const char *job)
{
    const struct job_file log = open_file(shell, job, "engine.log", O_RDWR),
                          mark = open_file(shell, job, "forwarded", O_RDWR | O_CREAT);
    uint8_t data[FORWARD_BYTES];
    uint64_t was = 0;
    struct buf out;
    (void)read_at(mark, 0, &was, sizeof(was));
    uint64_t at = was > log.end ? 0 : log.end - was > BACKLOG_BYTES_MAX ? log.end - BACKLOG_BYTES_MAX : was;
    const bool has_room = log_queue_has_room();
    buf_init(&out, 3 * sizeof(data));
    for (struct bytes text = read_at(log, at, data, has_room ? sizeof(data) : 0);
         text.length > 0 && out.length < sizeof(data);) {
        const struct bytes line = take_line(&text);
        if (line.data[line.length - 1] == '\n' || line.length == sizeof(data)) {
            add_for_journal(&out, job, line);
            at += line.length;
        }
    }
    if (at / LOG_TAIL_BYTES > was / LOG_TAIL_BYTES && at > LOG_TAIL_BYTES &&
        fallocate(log.fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, (off_t)(at - LOG_TAIL_BYTES)) != 0 &&
        at > BACKLOG_BYTES_MAX && ftruncate(log.fd, 0) == 0) { /* a file system without holes */
        at = 0;
    }
    const bool is_copied = at != was && pwrite(mark.fd, &at, sizeof(at), 0) > 0;
    if (is_copied) {
        log_queue_write(buf_text(&out), out.length);
    }
    buf_free(&out);
    close_file(mark);
    close_file(log);
    return is_copied;
}

static void cut_if_long(const struct shell *shell, const char *job)
{
    char *folder = shell_job_folder(shell, job), *path = file_join(folder, "engine.log");
    if (!log_file_cut(path, ENGINE_LOG_BYTES_MAX)) {
        LOG_W("agent", "output_not_kept", "job=%s errno=\"%m\"", job);
    }
    mem_free(path);
    mem_free(folder);
}

static bool forwards(const struct shell *shell)
{
    return log_is_journal() || shell->options.forward_logs;
}

void shell_logs_tick(struct shell *shell)
{
    if (loop_now_us(&shell->loop) >= shell->logs_due_us) {
        shell->logs_due_us = loop_now_us(&shell->loop) + (forwards(shell) ? FORWARD_EVERY_US : CUT_EVERY_US);
        for (size_t i = 0; i < shell->agent.engines_count; i++) {
            if (forwards(shell)) {
                (void)forward(shell, shell->agent.engines[i]->job.name);
            } else {
                cut_if_long(shell, shell->agent.engines[i]->job.name);
            }
        }
    }
}

void shell_logs_end_attempt(struct shell *shell, const char *job, const char *how)
{
    if (!shell_disk_responds(shell, NULL)) {
        return;
    }
    const struct job_file log = open_file(shell, job, "engine.log", O_RDWR | O_APPEND);
    uint8_t *data = mem_alloc(PREVIOUS_BYTES);
    struct bytes attempt = read_at(log, log.end - MIN_OF(log.end, (uint64_t)PREVIOUS_BYTES), data, PREVIOUS_BYTES);
    for (struct bytes rest = attempt; rest.length > 0;) {
        attempt = bytes_contains(take_line(&rest), ATTEMPT_ENDED) ? rest : attempt;
    }
    if (log.fd >= 0 && (how != NULL || attempt.length > 0)) {
        const struct job_file previous = open_file(shell, job, "previous.log", O_WRONLY | O_CREAT | O_TRUNC);
        const uint64_t now_ms = clock_wall_us() / 1000;
        char line[256], time[UTC_BYTES];
        snprintf(line, sizeof(line), "%sts=%.19s.%03uZ" ATTEMPT_ENDED "%s\n",
                 attempt.length > 0 && attempt.data[attempt.length - 1] != '\n' ? "\n" : "",
                 utc_text(now_ms / 1000, time), (unsigned)(now_ms % 1000), how != NULL ? how : "status=unknown");
        if (!file_write_all(log.fd, bytes_of_text(line)) || !file_write_all(previous.fd, attempt) ||
            !file_write_all(previous.fd, bytes_of_text(line))) {
            LOG_W("agent", "output_not_kept", "job=%s errno=\"%m\"", job);
        }
        close_file(previous);
    }
    /* The job may be forgotten before the next tick. */
    for (size_t i = 0; log.fd >= 0 && forwards(shell) && i < LOG_TAIL_BYTES / FORWARD_BYTES && forward(shell, job);
         i++) {
    }
    mem_free(data);
    close_file(log);
}
