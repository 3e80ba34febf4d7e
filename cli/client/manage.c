/* cli/client/manage.c: see manage.h. */
#include "cli/client/manage.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "cli/common/command.h"
#include "cli/common/context.h"
#include "operate/untold.h"

enum {
    POLL_MS = 20,
    ANSWER_MIN_MS = 500,
    PROGRESS_US = 1000000, /* what takes longer says what it waits for */
    ABSENT_US = 2000000,   /* a new leader has heard of every router by then that is in contact */
    AGREED_US = 4000000,
    COMMAND_ARENA_BYTES = 64 << 20,
    QUOTED_BYTES_MAX = ERROR_TEXT_MAX / 2, /* of a list in an error; a longer one is printed before it */
    NAME_BYTES = 129
};

bool manage_parse(struct manage *manage, const struct opts *opts, int argc, char **argv, void *options, int *exit_code)
{
    *manage = (struct manage){.command = argv[0], .options = options};
    return command_parse(opts, argc, argv, options, &manage->words, &manage->words_count, exit_code);
}

int manage_perform(struct manage *manage, manage_act *act)
{
    struct error error = {0};
    manage->dir = home_folder(manage->options->dir);
    manage->deadline_us = clock_mono_us() + (uint64_t)(manage->options->timeout_s * 1e6);
    enum status status = operator_open_dir(manage->dir, &manage->channel, &error);
    if (status == STATUS_OK) {
        status = act(manage, &error);
    }
    if (manage->channel != NULL) {
        operator_close(manage->channel);
    }
    mem_free(manage->dir);
    if (status == STATUS_OK) {
        return EXIT_OK;
    }
    const int exit_code = command_fail(manage->command, status, &error);
    return status == STATUS_TIMEOUT ? EXIT_UNCONFIRMED : status == STATUS_CONFLICT ? EXIT_MOVED : exit_code;
}

int manage_run(const struct opts *opts, int argc, char **argv, void *options, manage_act *act)
{
    struct manage manage;
    int exit_code;
    return manage_parse(&manage, opts, argc, argv, options, &exit_code) ? manage_perform(&manage, act) : exit_code;
}

uint64_t manage_ms_left(const struct manage *manage)
{
    const uint64_t now_us = clock_mono_us();
    const uint64_t left_ms = now_us < manage->deadline_us ? (manage->deadline_us - now_us) / 1000 : 0;
    return MAX_OF(left_ms, (uint64_t)ANSWER_MIN_MS);
}

bool manage_is_late(const struct manage *manage)
{
    return clock_mono_us() >= manage->deadline_us;
}

void manage_pause(struct manage *manage)
{
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000};
    if (manage != NULL) {
        operator_rest(manage->channel, POLL_MS); /* what others do can only be looked for; every loop has a deadline */
    } else {
        (void)nanosleep(&pause, NULL);
    }
}

enum status manage_wanted(struct manage *manage, const struct proto_wanted **out, struct error *error)
{
    return operator_wanted(manage->channel, OPERATOR_WITH_KEYS, manage_ms_left(manage), out, error);
}

enum status manage_wanted_without_keys(struct manage *manage, const struct proto_wanted **out, struct error *error)
{
    return operator_wanted(manage->channel, OPERATOR_WITHOUT_KEYS, manage_ms_left(manage), out, error);
}

enum status manage_status(struct manage *manage, const struct proto_status **out, struct error *error)
{
    return operator_status(manage->channel, manage_ms_left(manage), out, error);
}

enum status manage_propose(struct manage *manage, enum proto_opcode opcode, const void *command, struct error *error)
{
    const uint64_t begin_us = clock_mono_us();
    struct buf frame; /* a copy: the command may point into the last answer, which the first attempt replaces */
    struct arena arena;
    struct proto_message copy;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, COMMAND_ARENA_BYTES);
    enum status status = proto_encode(&frame, opcode, command, error);
    if (status == STATUS_OK && (status = proto_decode(buf_bytes(&frame), &arena, &copy, error)) == STATUS_OK) {
        /* A cluster that has just started first agrees on a format that has this command. */
        while ((status = operator_propose(manage->channel, opcode, &copy.any, manage_ms_left(manage), error)) ==
                   STATUS_UNSUPPORTED &&
               clock_mono_us() - begin_us < AGREED_US && !manage_is_late(manage)) {
            manage_pause(manage);
        }
    }
    arena_free(&arena);
    buf_free(&frame);
    if (status == STATUS_UNREACHABLE) {
        error_prefix(error, "it is not known whether the change was applied");
    }
    return status;
}

enum status manage_unconfirmed(const struct manage *manage, struct error *error)
{
    const struct error said = *error;
    if (manage->dir == NULL) {
        return STATUS_CANCELLED;
    }
    char *cluster = context_label(manage->dir);
    (void)error_set(error, STATUS_CANCELLED, "%s (cluster %s)", said.text, cluster);
    mem_free(cluster);
    return STATUS_CANCELLED;
}

enum status manage_confirm(struct manage *manage, const char *what_goes, struct error *error)
{
    char answer[16] = "";
    if (manage->options->yes) {
        return STATUS_OK;
    }
    if (!isatty(STDIN_FILENO) || !isatty(STDERR_FILENO)) {
        if (strlen(what_goes) > QUOTED_BYTES_MAX || strchr(what_goes, '\n') != NULL) {
            fprintf(stderr, "%s\n", what_goes);
            (void)error_set(error, STATUS_CANCELLED, "Nothing was done: pass --yes to confirm");
        } else {
            (void)error_set(error, STATUS_CANCELLED, "%s Nothing was done: pass --yes to confirm", what_goes);
        }
        return manage_unconfirmed(manage, error);
    }
    if (manage->dir != NULL) { /* else the question is about no cluster */
        char *cluster = context_label(manage->dir);
        fprintf(stderr, "Cluster: %s\n", cluster);
        mem_free(cluster);
    }
    fprintf(stderr, "%s\nContinue? [y/N] ", what_goes);
    const uint64_t begin_us = clock_mono_us();
    if (fgets(answer, sizeof(answer), stdin) == NULL || (answer[0] != 'y' && answer[0] != 'Y')) {
        return error_set(error, STATUS_CANCELLED, "nothing was done");
    }
    manage->deadline_us += clock_mono_us() - begin_us; /* people take their time */
    return STATUS_OK;
}

static enum status report_untold(const struct untold *untold, struct error *error)
{
    const char *names = buf_text(&untold->names);
    if (untold->names.length > QUOTED_BYTES_MAX) {
        fprintf(stderr, "Routers without the change: %s\n", names);
        names = "see the list above";
    }
    return untold->late + untold->absent == 0
               ? STATUS_OK
               : error_set(error, STATUS_TIMEOUT, "done, but these routers have not confirmed it yet: %s", names);
}

enum status manage_tell_routers(struct manage *manage, struct error *error)
{
    const uint64_t index = operator_index(manage->channel), begin_us = clock_mono_us();
    for (bool is_said = false;;) {
        const struct proto_status *answer;
        const enum status status = manage_status(manage, &answer, error);
        if (status != STATUS_OK) {
            error_prefix(error, "done, but it is not known whether the routers have the change yet");
            return STATUS_TIMEOUT;
        }
        struct untold untold = untold_find(answer, index);
        const uint64_t waited_us = clock_mono_us() - begin_us;
        const bool gives_up = manage_is_late(manage) || (untold.late == 0 && waited_us >= ABSENT_US);
        if (untold.late + untold.absent == 0 || gives_up) {
            const enum status told = report_untold(&untold, error);
            buf_free(&untold.names);
            return told;
        }
        if (!is_said && waited_us >= PROGRESS_US) {
            fprintf(stderr, "shoal %s: waiting for %s\n", manage->command, buf_text(&untold.names));
            is_said = true;
        }
        buf_free(&untold.names);
        manage_pause(manage);
    }
}

enum status manage_unknown(const char *what, const char *name, const void *records, size_t record_bytes, size_t count,
                           struct error *error)
{
    char(*names)[NAME_BYTES] = mem_alloc(MAX_OF(count, (size_t)1) * NAME_BYTES);
    struct nearest nearest = nearest_begin(name, strlen(name));
    for (size_t i = 0; i < count; i++) {
        const struct bytes *text = (const void *)((const char *)records + i * record_bytes);
        snprintf(names[i], NAME_BYTES, "%.*s", (int)text->length, (const char *)text->data);
        nearest_offer(&nearest, names[i]);
    }
    if (nearest.word != NULL) {
        (void)error_set(error, STATUS_NOT_FOUND, "there is no %s %s; did you mean %s?", what, name, nearest.word);
    } else {
        (void)error_set(error, STATUS_NOT_FOUND, "there is no %s %s; `shoal %s ls` lists them", what, name, what);
    }
    mem_free(names);
    return STATUS_NOT_FOUND;
}
