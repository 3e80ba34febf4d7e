/* piped: see piped.h. */
#include "cli/common/piped.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "cli/common/lines.h"

enum { SILENCE_MS = 3000 };

enum status piped_read(const char *command, char **out, struct error *error)
{
    struct buf text;
    struct error unread;
    enum status status = lines_read_text(NULL, &text, error);
    if (status == STATUS_OK && text.length > 0 && memchr(text.data, 0, text.length) != NULL)
        status = error_set(error, STATUS_INVALID,
                           "the prompt on standard input has a NUL byte: is it UTF-16? Save it as UTF-8");
    if (status == STATUS_OK) {
        if (input_check_utf8(buf_bytes(&text), &unread) != STATUS_OK)
            fprintf(stderr, "shoal %s: invalid bytes in the prompt were replaced by U+FFFD: %s\n", command,
                    unread.text);
        size_t length = text.length;
        if (length > 0 && text.data[length - 1] == '\n')
            length -= length > 1 && text.data[length - 2] == '\r' ? 2 : 1;
        *out = mem_strndup(buf_text(&text), length);
    }
    buf_free(&text);
    return status;
}

static bool is_piped(void)
{
    struct stat found;
    if (fstat(STDIN_FILENO, &found) != 0)
        return false;
    return S_ISFIFO(found.st_mode) || S_ISSOCK(found.st_mode) ||
           (S_ISREG(found.st_mode) && lseek(STDIN_FILENO, 0, SEEK_CUR) == 0);
}

enum status piped_join(const char *command, const char *prompt, char **out, struct error *error)
{
    char *text = NULL;
    struct pollfd first = {.fd = STDIN_FILENO, .events = POLLIN};
    if (!is_piped()) {
        *out = mem_strdup(prompt);
        return STATUS_OK;
    }
    if (poll(&first, 1, SILENCE_MS) == 0)
        fprintf(stderr, "shoal %s: waiting for text on standard input; if there is none, add </dev/null\n", command);
    const enum status status = piped_read(command, &text, error);
    if (status != STATUS_OK)
        return status;
    const size_t size = strlen(prompt) + strlen(text) + 3;
    char *joined = mem_alloc(size);
    snprintf(joined, size, text[0] != '\0' && prompt[0] != '\0' ? "%s\n\n%s" : "%s%s", prompt, text);
    mem_free(text);
    *out = joined;
    return STATUS_OK;
}

bool piped_is_blank(const char *prompt)
{
    return prompt[strspn(prompt, BYTES_BLANKS)] == '\0';
}
