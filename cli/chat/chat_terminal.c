/* chat_terminal: see chat_terminal.h. */
#include "cli/chat/chat_terminal.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/chat/chat_history.h"
#include "cli/chat/chat_line.h"

enum { TEXT_BYTES_MAX = 4 << 20 };

struct terminal {
    struct chat *chat;
    struct chat_screen *screen;
    struct input_line *line;
    volatile sig_atomic_t *interrupted;
    char *history; /* the file's path */
    char *saved;   /* where the chat was written to: it may be written there again */
};

static void say_error(struct error *error)
{
    terminal_clean(error->text);
    printf("%s\n", error->text);
}

static void remember(void *line, const char *text)
{
    input_line_remember(line, text);
}

/* ---- Commands -------------------------------------------------------------------------------------------------- */

static void print_models(const struct terminal *terminal, const struct chat_models *models)
{
    for (size_t i = 0; i < models->count; i++) {
        char *name = mem_strdup(models->list[i].name);
        terminal_clean(name);
        printf("%s %s\n", strcmp(models->list[i].name, terminal->chat->model) == 0 ? "*" : " ", name);
        mem_free(name);
    }
}

static const struct chat_model *find_model(const struct chat_models *models, struct bytes name)
{
    for (size_t i = 0; i < models->count; i++)
        if (bytes_equal(bytes_of_text(models->list[i].name), name))
            return &models->list[i];
    return NULL;
}

static void change_model(struct terminal *terminal, struct bytes name)
{
    struct error error = {0};
    struct chat_models *models = mem_new(struct chat_models);
    if (chat_list_models(terminal->chat, models, &error) != STATUS_OK) {
        say_error(&error);
    } else if (name.length == 0) {
        print_models(terminal, models);
    } else if (find_model(models, name) != NULL) {
        chat_set_model(terminal->chat, find_model(models, name));
        printf("Switched to %.*s.\n", (int)name.length, (const char *)name.data);
    } else {
        printf("There is no model %.*s here. Available:\n", (int)name.length, (const char *)name.data);
        print_models(terminal, models);
    }
    chat_models_free(models);
    mem_free(models);
}

/* What a shell would make of ~/ doesn't happen here. */
static char *path_of(struct bytes name)
{
    const char *home = getenv("HOME");
    if (home != NULL && bytes_starts_with(name, BYTES_LITERAL("~/"))) {
        char *rest = mem_strndup((const char *)name.data + 2, name.length - 2);
        char *path = file_join(home, rest);
        mem_free(rest);
        return path;
    }
    return mem_strndup((const char *)name.data, name.length);
}

static void save(struct terminal *terminal, struct bytes name)
{
    struct error error = {0};
    struct buf text;
    if (name.length == 0 || terminal->chat->messages.length == 0) {
        puts(name.length == 0 ? "Save where? /save FILE" : "There is nothing to save yet.");
        return;
    }
    char *path = path_of(name);
    buf_init(&text, TEXT_BYTES_MAX);
    chat_write_text(terminal->chat, &text);
    const bool is_ours = terminal->saved != NULL && strcmp(terminal->saved, path) == 0;
    enum status status = STATUS_OK;
    if (file_exists(path) && !is_ours)
        status = error_set(&error, STATUS_EXISTS, "%s already exists; choose another name", path);
    if (status == STATUS_OK)
        status = file_write_atomic(path, buf_bytes(&text), 0600, &error);
    buf_free(&text);
    if (status != STATUS_OK) {
        say_error(&error);
        mem_free(path);
        return;
    }
    printf("Saved to %s.\n", path);
    mem_free(terminal->saved);
    terminal->saved = path;
}

static void explain_unknown(const struct chat_line *line)
{
    printf("There is no /%.*s", (int)line->text.length, (const char *)line->text.data);
    if (line->nearest != NULL)
        printf("; did you mean /%s?\n", line->nearest);
    else
        puts("; /help lists the commands.");
}

static void ask(struct terminal *terminal, struct bytes question)
{
    struct chat *chat = terminal->chat;
    struct error error = {0};
    const enum status status = chat_screen_ask(terminal->screen, chat, question, &error);
    if (status == STATUS_OK || chat->answer.pieces > 0)
        chat_screen_end(terminal->screen, chat);
    if (chat->is_full)
        puts(
            "The context is full: the chat and this message don't fit. /reset starts over, /save FILE keeps the chat.");
    else if (status != STATUS_OK)
        say_error(&error);
}

/* False: the user leaves. */
static bool obey(struct terminal *terminal, struct bytes text)
{
    const struct chat_line line = chat_line_read(text);
    switch (line.command) {
    case CHAT_NOTHING:
        return true;
    case CHAT_MESSAGE:
        ask(terminal, line.text);
        break;
    case CHAT_HELP:
        chat_line_help(stdout);
        break;
    case CHAT_RESET:
        chat_reset(terminal->chat);
        puts("Started a new chat.");
        break;
    case CHAT_SYSTEM:
        chat_set_system(terminal->chat, line.text);
        puts(line.text.length > 0 ? "System message set." : "System message cleared.");
        break;
    case CHAT_MODEL:
        change_model(terminal, line.text);
        break;
    case CHAT_SAVE:
        save(terminal, line.text);
        break;
    case CHAT_UNKNOWN:
        explain_unknown(&line);
        break;
    case CHAT_QUIT:
        return false;
    }
    putchar('\n');
    return true;
}

/* ---- The conversation ------------------------------------------------------------------------------------------ */

/* The context's size, for the footer. The chat works without it, but not without a router that answers. */
static enum status greet(struct chat *chat, struct error *error)
{
    struct chat_models *models = mem_new(struct chat_models);
    enum status status = chat_list_models(chat, models, error);
    const struct chat_model *model = find_model(models, bytes_of_text(chat->model));
    if (model != NULL)
        chat->context_tokens = model->context_tokens;
    chat_models_free(models);
    mem_free(models);
    if (status == STATUS_UNREACHABLE || status == STATUS_DENIED)
        return status;
    printf("Chatting with %s. /help lists the commands, Ctrl-D exits.\n\n", chat->model);
    return STATUS_OK;
}

static void converse(struct terminal *terminal)
{
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    for (bool is_second = false, stays = true; stays;) {
        *terminal->interrupted = 0;
        const enum input_line_end end = input_line_read(terminal->line, &text);
        *terminal->interrupted = 0;
        if (end == INPUT_LINE_CLOSED) {
            putchar('\n');
            break;
        }
        if (end == INPUT_LINE_INTERRUPTED) { /* once more on an empty line leaves, as it always did */
            const bool is_empty = text.length == 0;
            stays = !(is_empty && is_second);
            if (is_empty && stays)
                puts("Press Ctrl-C again, or Ctrl-D, to exit.");
            is_second = is_empty;
            continue;
        }
        is_second = false;
        if (text.length > 0) {
            input_line_remember(terminal->line, buf_text(&text));
            chat_history_add(terminal->history, buf_bytes(&text));
        }
        stays = obey(terminal, buf_bytes(&text));
    }
    buf_free(&text);
}

enum status chat_terminal_run(struct chat *chat, struct chat_screen *screen, struct input_line *line,
                              volatile sig_atomic_t *interrupted, struct error *error)
{
    struct terminal terminal = {.chat = chat,
                                .screen = screen,
                                .line = line,
                                .interrupted = interrupted,
                                .history = home_cache("chat_history")};
    const enum status status = greet(chat, error);
    if (status == STATUS_OK) {
        chat_history_load(terminal.history, remember, line);
        converse(&terminal);
    }
    mem_free(terminal.history);
    mem_free(terminal.saved);
    return status;
}
