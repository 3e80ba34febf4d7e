/* chat_line: see chat_line.h. */
#include "cli/chat/chat_line.h"

#include <string.h>

#include "base/check.h"
#include "base/options/nearest.h"
#include "base/os/terminal.h"

static const struct {
    const char *name, *usage, *help;
    enum chat_command command;
} commands[] = {
    {"help", "/help", "show this list", CHAT_HELP},
    {"reset", "/reset", "start over, keeping the system message", CHAT_RESET},
    {"system", "/system TEXT", "set the system message; without TEXT, clear it", CHAT_SYSTEM},
    {"model", "/model NAME", "switch to another model; without NAME, list the models", CHAT_MODEL},
    {"save", "/save FILE", "write the chat to a file", CHAT_SAVE},
    {"quit", "/quit", "exit, like Ctrl-D", CHAT_QUIT},
    /* What other chats have taught people to type. */
    {"?", NULL, NULL, CHAT_HELP},
    {"clear", NULL, NULL, CHAT_RESET},
    {"new", NULL, NULL, CHAT_RESET},
    {"bye", NULL, NULL, CHAT_QUIT},
    {"exit", NULL, NULL, CHAT_QUIT},
};

static const struct bytes quotes = {(const uint8_t *)"\"\"\"", 3};

/* Where the second """ begins; NULL: there is none, or the text doesn't begin with one. */
static const uint8_t *second_quotes(struct bytes text)
{
    if (!bytes_starts_with(text, quotes))
        return NULL;
    return memmem(text.data + quotes.length, text.length - quotes.length, quotes.data, quotes.length);
}

bool chat_line_is_open(struct bytes line)
{
    const struct bytes text = bytes_trim(line, BYTES_BLANKS);
    return bytes_starts_with(text, quotes) && second_quotes(text) == NULL;
}

/* Without the """ around it, where the second of them ends the text: a pasted program may begin with such quotes, too. */
static struct bytes unquote(struct bytes text)
{
    const uint8_t *second = second_quotes(text);
    if (second == NULL || second + quotes.length != text.data + text.length)
        return text;
    return bytes_trim(bytes_of(text.data + quotes.length, (size_t)(second - text.data) - quotes.length), BYTES_BLANKS);
}

static bool is_name_character(uint8_t byte)
{
    return ((byte | 0x20) >= 'a' && (byte | 0x20) <= 'z') || byte == '?';
}

/* The letters behind the slash; 0: this is not a command. */
static size_t name_length(struct bytes text)
{
    size_t length = 0;
    if (text.length < 2 || text.data[0] != '/')
        return 0;
    while (length + 1 < text.length && is_name_character(text.data[length + 1]))
        length++;
    return length + 1 == text.length || bytes_is_blank(text.data[length + 1]) ? length : 0;
}

static struct chat_line read_command(struct bytes text, size_t length)
{
    const char *name = (const char *)text.data + 1;
    struct nearest nearest = nearest_begin(name, length);
    for (size_t i = 0; i < COUNT_OF(commands); i++) {
        if (strlen(commands[i].name) == length && strncasecmp(commands[i].name, name, length) == 0)
            return (struct chat_line){.command = commands[i].command,
                                      .text =
                                          bytes_trim(bytes_of(name + length, text.length - 1 - length), BYTES_BLANKS)};
        if (commands[i].usage != NULL)
            nearest_offer(&nearest, commands[i].name);
    }
    return (struct chat_line){.command = CHAT_UNKNOWN, .text = bytes_of(name, length), .nearest = nearest.word};
}

struct chat_line chat_line_read(struct bytes line)
{
    const struct bytes text = bytes_trim(line, BYTES_BLANKS);
    const size_t length = name_length(text);
    if (length > 0 && line.data[0] == '/')
        return read_command(text, length);
    const struct bytes message = unquote(text);
    return (struct chat_line){.command = message.length > 0 ? CHAT_MESSAGE : CHAT_NOTHING, .text = message};
}

const char *chat_line_complete(struct bytes line)
{
    const char *rest = NULL;
    if (line.length == 0 || line.data[0] != '/' || memchr(line.data, ' ', line.length) != NULL)
        return NULL;
    for (size_t i = 0; i < COUNT_OF(commands); i++) {
        const char *usage = commands[i].usage;
        if (usage == NULL || strncmp(usage, (const char *)line.data, line.length) != 0)
            continue;
        if (rest != NULL)
            return NULL;
        rest = commands[i].name + line.length - 1;
    }
    return rest;
}

void chat_line_help(FILE *to)
{
    for (size_t i = 0; i < COUNT_OF(commands); i++)
        if (commands[i].usage != NULL)
            fprintf(to, "  %-14s%s\n", commands[i].usage, commands[i].help);
    fputs("  \"\"\"           start and end a multi-line message; not needed when pasting\n"
          "  Ctrl-C        stop a response, or clear the line\n"
          "  Up, Ctrl-R    recall earlier messages, including those of past chats\n",
          to);
}

void chat_line_clean_paste(struct buf *text)
{
    size_t length = 0;
    for (size_t i = 0; i < text->length; i++) {
        const uint8_t byte = text->data[i];
        const bool is_pair = byte == '\r' && i + 1 < text->length && text->data[i + 1] == '\n';
        if (byte != 0 && !is_pair)
            text->data[length++] = byte == '\r' ? '\n' : byte;
    }
    while (length > 0 && text->data[length - 1] == '\n')
        length--;
    text->length = length;
    if (length > 0) {
        text->data[length] = '\0';
        terminal_clean((char *)text->data);
    }
}
