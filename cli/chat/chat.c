/* cli/chat/chat: `shoal chat`: a chat at the terminal, one answer to a prompt, or a conversation through a pipe, a message a line.
 *
 * Speaks the OpenAI API to the router of client.json, or of --url and --key. Ctrl-C stops an answer. */
#include <math.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/chat/chat.h"
#include "cli/chat/chat_screen.h"
#include "cli/chat/chat_terminal.h"
#include "cli/chat/input_line.h"
#include "cli/common/command.h"
#include "cli/common/piped.h"

static volatile sig_atomic_t interrupted;

static void on_interrupt(int number)
{
    (void)number;
    interrupted = 1;
}

/* From the first answer on: until then, Ctrl-C ends the command. */
static void handle_interrupts(void)
{
    const struct sigaction action = {.sa_handler = on_interrupt}; /* without SA_RESTART: it ends poll and getline */
    (void)sigaction(SIGINT, &action, NULL);
}

/* ---- Lines, from a pipe or a terminal that can do no more ------------------------------------------------------ */

/* False at the end of input or at Ctrl-C on an empty line. */
static bool read_line(char **line, size_t *capacity, ssize_t *length)
{
    if (isatty(STDIN_FILENO)) {
        fputs("> ", stdout);
        fflush(stdout);
    }
    *length = getline(line, capacity, stdin);
    while (*length > 0 && ((*line)[*length - 1] == '\n' || (*line)[*length - 1] == '\r')) {
        (*line)[--*length] = '\0';
    }
    return *length >= 0 && !interrupted;
}

/* The mark that Windows tools put before a file is no part of its first message. */
static enum status drop_mark(char *line, ssize_t *length, struct error *error)
{
    size_t mark;
    if (input_encoding(bytes_of(line, (size_t)*length), false, &mark) != INPUT_UTF8) {
        return error_set(error, STATUS_UNSUPPORTED, "the messages on standard input are UTF-16: save them as UTF-8");
    }
    memmove(line, line + mark, (size_t)*length - mark + 1);
    *length -= (ssize_t)mark;
    return STATUS_OK;
}

static enum status ask(struct chat *chat, struct bytes question, struct error *error)
{
    const enum status status = chat_screen_ask(chat->owner, chat, question, error);
    if (status == STATUS_OK) {
        chat_screen_end(chat->owner, chat);
    }
    return status;
}

static enum status converse_by_lines(struct chat *chat, struct error *error)
{
    char *line = NULL;
    size_t capacity = 0;
    ssize_t length = 0;
    if (isatty(STDIN_FILENO)) {
        printf("Chatting with %s. /reset starts over, /quit or Ctrl-D exits, Ctrl-C stops a response.\n", chat->model);
    }
    enum status status = STATUS_OK;
    for (bool is_first = true; status == STATUS_OK && read_line(&line, &capacity, &length); is_first = false) {
        if (is_first) {
            status = drop_mark(line, &length, error);
        }
        if (length == 0 || status != STATUS_OK) {
            continue;
        }
        if (strcmp(line, "/quit") == 0) {
            break;
        }
        if (strcmp(line, "/reset") == 0) {
            chat_reset(chat);
            continue;
        }
        status = ask(chat, bytes_of(line, (size_t)length), error);
        interrupted = 0;
        if (status != STATUS_OK && isatty(STDIN_FILENO)) { /* the conversation goes on as if it had not been asked */
            (void)command_fail("chat", status, error);
            status = STATUS_OK;
        }
    }
    free(line);
    return status;
}

/* ---- The command ----------------------------------------------------------------------------------------------- */

static void show_on(struct chat *chat, struct chat_screen *screen)
{
    chat_screen_init(screen);
    chat->show = chat_screen_show;
    chat->owner = screen;
    chat->is_for_people = screen->is_terminal;
    chat->is_interrupted = &interrupted;
}

static enum status ask_once(struct chat *chat, const char *prompt, struct error *error)
{
    struct chat_screen screen;
    show_on(chat, &screen);
    handle_interrupts();
    enum status status = ask(chat, bytes_of_text(prompt), error);
    if (status == STATUS_OK && chat->answer.end == CHAT_END_INTERRUPTED) {
        status = error_set(error, STATUS_CANCELLED, "interrupted");
    }
    chat_screen_free(&screen);
    return status;
}

enum status chat_converse(struct chat *chat, struct error *error)
{
    struct chat_screen screen;
    show_on(chat, &screen);
    handle_interrupts();
    struct input_line *line = input_line_new(&interrupted);
    const enum status status =
        line != NULL ? chat_terminal_run(chat, &screen, line, &interrupted, error) : converse_by_lines(chat, error);
    input_line_free(line);
    chat_screen_free(&screen);
    return status;
}

static const struct opts_entry entries[] = {
    {"dir", 0, OPTS_TEXT, offsetof(struct chat_options, dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
    {"url", 0, OPTS_TEXT, offsetof(struct chat_options, url), NULL, 0, 0, NULL, "URL",
     "API base URL, http://host:port/v1 or https:// (default: the local cluster's)"},
    {"key", 0, OPTS_TEXT, offsetof(struct chat_options, key), NULL, 0, 0, NULL, "KEY",
     "API key for --url (default: the local cluster's, if the URL has its scheme, host and port)"},
    {"ca", 0, OPTS_TEXT, offsetof(struct chat_options, ca), NULL, 0, 0, NULL, "FILE",
     "Also trust these CA certificates (PEM), like $SSL_CERT_FILE"},
    {"model", 'm', OPTS_TEXT, offsetof(struct chat_options, model), NULL, 0, 0, NULL, "NAME",
     "Model to use (default: the cluster's own)"},
    {"system", 's', OPTS_TEXT, offsetof(struct chat_options, system), NULL, 0, 0, NULL, "TEXT", "System message"},
    {"image", 0, OPTS_LIST, offsetof(struct chat_options, images), NULL, 0, 0, NULL, "FILE",
     "Attach a PNG, JPEG, WebP or GIF image to the first message"},
    {"temperature", 't', OPTS_REAL, offsetof(struct chat_options, temperature), "0", 0, 2, NULL, "T",
     "Sampling temperature; 0 is greedy"},
    {"frequency-penalty", 0, OPTS_REAL, offsetof(struct chat_options, frequency_penalty), NULL, -2, 2, NULL, "X",
     "Penalise tokens by how often they appear in the response (default: 0.3 for the demo model in a terminal, "
     "otherwise 0)"},
    {"max-tokens", 'n', OPTS_INT, offsetof(struct chat_options, max_tokens), NULL, 1, 1e6, NULL, "N",
     "Maximum response length (default: what the context allows)"},
    {"seed", 0, OPTS_INT, offsetof(struct chat_options, seed), NULL, 0, 9e15, NULL, "N",
     "Sampling seed, for repeatable responses (default: random)"},
};

int command_chat(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal chat [options] [PROMPT]",
        .summary = "Chats with the cluster's model; with PROMPT, asks once and exits.",
        .details = "Text from a pipe or a file is appended to PROMPT; without PROMPT, each line is a message.\n"
                   "In a terminal, /help lists the chat commands.\n"
                   "\n"
                   "Exit codes: 0 ok, 1 failed, 2 usage, 4 the router does not respond.",
        .examples = "  shoal chat\n"
                    "  shoal chat --image screen.png \"What does this error mean?\"\n"
                    "  cat report.txt | shoal chat \"Summarise:\"",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_max = 1};
    struct chat_options options = {.seed = -1, .frequency_penalty = NAN};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code)) {
        return exit_code;
    }
    struct chat chat;
    struct error error = {0};
    chat_init(&chat, &options);
    char *prompt = NULL;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < options.images.count && status == STATUS_OK; i++) {
        status = chat_attach(&chat, options.images.items[i], &error);
    }
    status = status == STATUS_OK ? chat_connect(&chat, &error) : status;
    if (status == STATUS_OK && positional_count > 0) {
        status = piped_join("chat", positional[0], &prompt, &error);
    }
    const bool is_blank = prompt != NULL && piped_is_blank(prompt);
    if (status == STATUS_OK && !is_blank) {
        status = prompt != NULL ? ask_once(&chat, prompt, &error) : chat_converse(&chat, &error);
    }
    exit_code = status == STATUS_OK ? EXIT_OK : command_fail("chat", status, &error);
    if (is_blank) {
        terminal_say("shoal chat", "PROMPT is empty; omit it to start a chat");
        exit_code = EXIT_USAGE;
    }
    mem_free(prompt);
    chat_free(&chat);
    return exit_code;
}
