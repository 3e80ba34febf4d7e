/* input_line: see input_line.h.
 *
 * The text being edited may have several lines: from a paste, from Alt-Enter, or because a """ is still open. Functions of
 * ours on keys can't call libedit's own, so where those are wanted, a key is pushed that has them. */
#include "cli/chat/input_line.h"

#include <errno.h>
#include <histedit.h>
#include <langinfo.h>
#include <locale.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>
#include <wchar.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "base/utf8.h"
#include "cli/chat/chat_line.h"

enum { TEXT_BYTES_MAX = 4 << 20, SEARCHED_MAX = 1000, SEARCHED_CHARACTERS_MAX = 1000, PROMPT_COLUMNS = 2 };

#define PASTES_IN_BRACKETS "\033[?2004h"
#define PASTES_AS_TYPED    "\033[?2004l"
#define PASTE_END          "\033[201~"
#define KEY_ENTER          L"\x1e" /* for what libedit itself does at Enter */
#define KEY_DELETE         L"\033[3~"

struct input_line {
    EditLine *edit;
    HistoryW *history; /* for Ctrl-R alone: libedit cuts what is long, so Up and Down have texts of their own */
    ARRAY(char *) earlier;
    size_t shown;       /* which of them is being edited; earlier.count: none, a new text */
    struct buf draft;   /* the new text, while another is shown */
    uint8_t read[4096]; /* bytes of the terminal that are not taken yet */
    size_t read_at, read_length;
    bool is_pasting;
    const volatile sig_atomic_t *is_interrupted;
    FILE *silence; /* for libedit's complaints about the terminal */
};

static struct termios found; /* the terminal's settings before ours */
static struct termios quiet; /* ours between two lines */
static volatile sig_atomic_t is_reading, is_resized, is_continued;

static void say(const char *sequence)
{
    if (write(STDOUT_FILENO, sequence, strlen(sequence)) < 0)
        return; /* the terminal is gone: nothing is left to set */
}

static void on_resize(int number)
{
    (void)number;
    is_resized = 1;
}

/* After Ctrl-Z and `fg` the terminal is as the shell left it. */
static void on_continue(int number)
{
    const int before = errno;
    (void)number;
    is_continued = is_reading;
    say(PASTES_IN_BRACKETS);
    if (!is_reading)
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &quiet);
    errno = before;
}

static void on_termination(int number)
{
    (void)tcsetattr(STDIN_FILENO, TCSANOW, &found);
    say(PASTES_AS_TYPED);
    (void)raise(number); /* the handler was for once */
}

/* ---- Characters from the terminal ------------------------------------------------------------------------------ */

/* How many rows the text fills above the cursor's. */
static size_t rows_above(EditLine *edit, size_t columns)
{
    const LineInfoW *now = el_wline(edit);
    size_t rows = 0, column = PROMPT_COLUMNS;
    for (const wchar_t *at = now->buffer; at < now->cursor; at++) {
        const int width = wcwidth(*at);
        column += width > 0 ? (size_t)width : 0;
        if (*at == L'\n' || column >= columns) {
            rows++;
            column = 0;
        }
    }
    return rows;
}

/* After Ctrl-Z and `fg` the line is drawn again below what the shell said; in a window of another size, in its place. */
static void draw_again(EditLine *edit)
{
    char up[32] = "\r\033[J";
    if (is_continued) {
        (void)el_set(edit, EL_PREP_TERM, 0);
        (void)el_set(edit, EL_PREP_TERM, 1);
    } else {
        const size_t rows = rows_above(edit, terminal_columns(stdout, 80));
        if (rows > 0)
            snprintf(up, sizeof(up), "\r\033[%zuA\033[J", rows);
    }
    is_continued = is_resized = 0;
    say(up);
    el_resize(edit);
    (void)el_set(edit, EL_REFRESH);
}

/* Waits for a key, or for a signal: one that comes between two calls counts, too. */
static void wait_for_key(const struct input_line *line)
{
    struct pollfd key = {.fd = STDIN_FILENO, .events = POLLIN};
    sigset_t signals, before;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGINT);
    (void)sigaddset(&signals, SIGCONT);
    (void)sigaddset(&signals, SIGWINCH);
    (void)sigprocmask(SIG_BLOCK, &signals, &before);
    if (!*line->is_interrupted && !is_continued && !is_resized)
        (void)ppoll(&key, 1, NULL, &before);
    (void)sigprocmask(SIG_SETMASK, &before, NULL);
}

/* A key at a time: what is typed after the one that ends the chat is for the shell, which reads it from the terminal. Pastes
 * are long and come whole. False: the terminal is gone. */
static bool read_more(struct input_line *line)
{
    wait_for_key(line);
    if (is_continued || is_resized)
        draw_again(line->edit);
    if (*line->is_interrupted)
        return true;
    memmove(line->read, line->read + line->read_at, line->read_length - line->read_at);
    line->read_length -= line->read_at;
    line->read_at = 0;
    const size_t wanted = line->is_pasting ? sizeof(line->read) - line->read_length : 1;
    const ssize_t count = read(STDIN_FILENO, line->read + line->read_length, wanted);
    line->read_length += count > 0 ? (size_t)count : 0;
    return count > 0 || (count < 0 && errno == EINTR);
}

static struct input_line *owner_of(EditLine *edit)
{
    void *owner = NULL;
    (void)el_get(edit, EL_CLIENTDATA, &owner);
    return owner;
}

/* libedit's EL_GETCFN: 1 with a character, 0 at the end. Ctrl-C comes as the key that ends the line, so
 * that the cursor is below it afterwards. */
static int read_character(EditLine *edit, wchar_t *out)
{
    struct input_line *line = owner_of(edit);
    while (!*line->is_interrupted) {
        uint32_t point = 0xFFFD;
        const struct bytes left = bytes_of(line->read + line->read_at, line->read_length - line->read_at);
        const int length = left.length > 0 ? utf8_decode(left, &point) : 0;
        if (length != 0) {
            line->read_at += (size_t)abs(length);
            *out = (wchar_t)(length > 0 ? point : 0xFFFD);
            return 1;
        }
        if (!read_more(line))
            return 0;
    }
    *out = KEY_ENTER[0];
    return 1;
}

/* ---- Keys ------------------------------------------------------------------------------------------------------ */

static void append_wide(struct buf *text, const wchar_t *from, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        uint8_t utf8[4];
        buf_append(text, utf8, utf8_encode((uint32_t)from[i], utf8));
    }
}

static unsigned char insert(EditLine *edit, struct bytes text)
{
    wchar_t *wide = mem_new_array(wchar_t, text.length + 1);
    size_t count = 0;
    for (size_t at = 0; at < text.length;) {
        uint32_t point = 0xFFFD;
        const int length = utf8_decode(bytes_of(text.data + at, text.length - at), &point);
        at += length != 0 ? (size_t)abs(length) : 1;
        wide[count++] = (wchar_t)point;
    }
    const bool fits = count == 0 || el_winsertstr(edit, wide) == 0;
    mem_free(wide);
    return fits ? CC_REFRESH : CC_ERROR;
}

static unsigned char on_paste(EditLine *edit, wint_t key)
{
    (void)key;
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    const size_t end = strlen(PASTE_END);
    size_t seen = 0; /* of the end */
    owner_of(edit)->is_pasting = true;
    for (wchar_t character; seen < end && el_wgetc(edit, &character) == 1;) {
        if (*owner_of(edit)->is_interrupted)
            break;
        append_wide(&text, &character, 1);
        seen = character == (wchar_t)PASTE_END[seen] ? seen + 1 : character == (wchar_t)PASTE_END[0];
    }
    owner_of(edit)->is_pasting = false;
    if (!text.overflow)
        text.length -= seen;
    chat_line_clean_paste(&text);
    const unsigned char result = text.overflow ? CC_ERROR : insert(edit, buf_bytes(&text));
    buf_free(&text);
    return result;
}

static unsigned char on_new_line(EditLine *edit, wint_t key)
{
    (void)key;
    return insert(edit, BYTES_LITERAL("\n"));
}

static unsigned char on_enter(EditLine *edit, wint_t key)
{
    const LineInfoW *now = el_wline(edit);
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    append_wide(&text, now->buffer, (size_t)(now->lastchar - now->buffer));
    const bool is_open = chat_line_is_open(buf_bytes(&text));
    buf_free(&text);
    if (is_open)
        return on_new_line(edit, key);
    el_wpush(edit, KEY_ENTER);
    return CC_NORM;
}

static unsigned char on_tab(EditLine *edit, wint_t key)
{
    (void)key;
    const LineInfoW *now = el_wline(edit);
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    append_wide(&text, now->buffer, (size_t)(now->cursor - now->buffer));
    const char *rest = now->cursor == now->lastchar ? chat_line_complete(buf_bytes(&text)) : NULL;
    buf_free(&text);
    return rest != NULL ? insert(edit, bytes_of_text(rest)) : CC_ERROR;
}

/* Ctrl-D leaves from an empty line only. */
static unsigned char on_leave(EditLine *edit, wint_t key)
{
    (void)key;
    const LineInfoW *now = el_wline(edit);
    if (now->lastchar == now->buffer)
        return CC_EOF;
    el_wpush(edit, KEY_DELETE);
    return CC_NORM;
}

/* The line of the text that the cursor is in. */
struct row {
    const wchar_t *begin, *end;
};

static struct row row_of(const LineInfoW *now, const wchar_t *cursor)
{
    struct row row = {cursor, cursor};
    while (row.begin > now->buffer && row.begin[-1] != L'\n')
        row.begin--;
    while (row.end < now->lastchar && *row.end != L'\n')
        row.end++;
    return row;
}

static unsigned char move_to(EditLine *edit, const wchar_t *place)
{
    (void)el_cursor(edit, (int)(place - el_wline(edit)->cursor));
    return CC_CURSOR;
}

static unsigned char on_home(EditLine *edit, wint_t key)
{
    (void)key;
    const LineInfoW *now = el_wline(edit);
    return move_to(edit, row_of(now, now->cursor).begin);
}

static unsigned char on_end(EditLine *edit, wint_t key)
{
    (void)key;
    const LineInfoW *now = el_wline(edit);
    return move_to(edit, row_of(now, now->cursor).end);
}

static unsigned char show_earlier(struct input_line *line, size_t index)
{
    const LineInfoW *now = el_wline(line->edit);
    if (line->shown == line->earlier.count) {
        buf_clear(&line->draft);
        append_wide(&line->draft, now->buffer, (size_t)(now->lastchar - now->buffer));
    }
    line->shown = index;
    (void)move_to(line->edit, now->lastchar);
    el_wdeletestr(line->edit, (int)(now->lastchar - now->buffer));
    return insert(line->edit,
                  index < line->earlier.count ? bytes_of_text(line->earlier.items[index]) : buf_bytes(&line->draft));
}

/* To the same column of the row above; from the first row, to the text before this one. */
static unsigned char on_up(EditLine *edit, wint_t key)
{
    (void)key;
    struct input_line *line = owner_of(edit);
    const LineInfoW *now = el_wline(edit);
    const struct row row = row_of(now, now->cursor);
    if (row.begin > now->buffer) {
        const struct row above = row_of(now, row.begin - 1);
        return move_to(edit, above.begin + MIN_OF(now->cursor - row.begin, above.end - above.begin));
    }
    return line->shown > 0 ? show_earlier(line, line->shown - 1) : CC_ERROR;
}

static unsigned char on_down(EditLine *edit, wint_t key)
{
    (void)key;
    struct input_line *line = owner_of(edit);
    const LineInfoW *now = el_wline(edit);
    const struct row row = row_of(now, now->cursor);
    if (row.end < now->lastchar) {
        const struct row below = row_of(now, row.end + 1);
        return move_to(edit, below.begin + MIN_OF(now->cursor - row.begin, below.end - below.begin));
    }
    return line->shown < line->earlier.count ? show_earlier(line, line->shown + 1) : CC_ERROR;
}

static const struct {
    const wchar_t *name;
    unsigned char (*run)(EditLine *edit, wint_t key);
} functions[] = {
    {L"shoal-paste", on_paste}, {L"shoal-new-line", on_new_line}, {L"shoal-enter", on_enter},
    {L"shoal-leave", on_leave}, {L"shoal-home", on_home},         {L"shoal-end", on_end},
    {L"shoal-up", on_up},       {L"shoal-down", on_down},         {L"shoal-tab", on_tab},
};

/* Terminals send the keys' sequences in one of several forms. */
static const struct {
    const wchar_t *function, *keys[6];
} bindings[] = {
    {L"ed-newline", {KEY_ENTER}},
    {L"shoal-enter", {L"\n", L"\r"}},
    {L"shoal-new-line", {L"\033\n", L"\033\r"}},
    {L"shoal-paste", {L"\033[200~"}},
    {L"shoal-up", {L"\033[A", L"\033OA", L"\x10"}},
    {L"shoal-down", {L"\033[B", L"\033OB", L"\x0e"}},
    {L"ed-next-char", {L"\033[C", L"\033OC"}},
    {L"ed-prev-char", {L"\033[D", L"\033OD"}},
    {L"shoal-tab", {L"\t"}},
    {L"shoal-home", {L"\033[H", L"\033OH", L"\033[1~", L"\x01"}},
    {L"shoal-end", {L"\033[F", L"\033OF", L"\033[4~", L"\x05"}},
    {L"ed-delete-next-char", {KEY_DELETE}},
    {L"em-next-word", {L"\033[1;5C"}},
    {L"ed-prev-word", {L"\033[1;5D"}},
    {L"em-inc-search-prev", {L"\x12"}},
};

static void bind_keys(EditLine *edit)
{
    (void)el_wset(edit, EL_EDITOR, L"emacs");
    for (size_t i = 0; i < COUNT_OF(functions); i++)
        (void)el_wset(edit, EL_ADDFN, functions[i].name, L"", functions[i].run);
    for (size_t i = 0; i < COUNT_OF(bindings); i++)
        for (const wchar_t *const *keys = bindings[i].keys; *keys != NULL; keys++)
            (void)el_wset(edit, EL_BIND, *keys, bindings[i].function, NULL);
}

/* ---- The line -------------------------------------------------------------------------------------------------- */

static wchar_t *prompt(EditLine *edit)
{
    static wchar_t text[] = L"> ";
    (void)edit;
    return text;
}

static void handle(int number, void (*handler)(int), int flags)
{
    const struct sigaction action = {.sa_handler = handler, .sa_flags = flags};
    (void)sigaction(number, &action, NULL);
}

struct input_line *input_line_new(const volatile sig_atomic_t *is_interrupted)
{
    const char *kind = getenv("TERM");
    if (!isatty(STDIN_FILENO) || !isatty(STDOUT_FILENO) || kind == NULL || strcmp(kind, "dumb") == 0 ||
        tcgetattr(STDIN_FILENO, &found) != 0)
        return NULL;
    if (setlocale(LC_CTYPE, "") == NULL || strcmp(nl_langinfo(CODESET), "UTF-8") != 0)
        (void)setlocale(LC_CTYPE, "C.UTF-8");
    struct input_line *line = mem_new(struct input_line);
    HistEventW event;
    line->is_interrupted = is_interrupted;
    line->silence = fopen("/dev/null", "we");
    line->edit = line->silence != NULL ? el_init("shoal", stdin, stdout, line->silence) : NULL;
    line->history = history_winit();
    buf_init(&line->draft, TEXT_BYTES_MAX);
    CHECK(line->edit != NULL && line->history != NULL);
    if (el_set(line->edit, EL_TERMINAL, kind) != 0) /* a new kind, or an old machine: they all follow the same one */
        (void)el_set(line->edit, EL_TERMINAL, "xterm");
    (void)history_w(line->history, &event, H_SETSIZE, SEARCHED_MAX);
    (void)el_wset(line->edit, EL_CLIENTDATA, line);
    (void)el_wset(line->edit, EL_GETCFN, read_character);
    (void)el_wset(line->edit, EL_PROMPT, prompt);
    (void)el_wset(line->edit, EL_HIST, history_w, line->history);
    bind_keys(line->edit);
    /* -x: between two lines */
    (void)el_wset(line->edit, EL_SETTY, L"-x", L"-echo", L"-icanon", L"+noflsh", NULL);
    (void)tcgetattr(STDIN_FILENO, &quiet);
    handle(SIGTERM, on_termination, SA_RESETHAND | SA_NODEFER);
    handle(SIGHUP, on_termination, SA_RESETHAND | SA_NODEFER);
    handle(SIGCONT, on_continue, SA_RESTART);
    say(PASTES_IN_BRACKETS);
    return line;
}

void input_line_free(struct input_line *line)
{
    if (line == NULL)
        return;
    handle(SIGCONT, SIG_DFL, 0);
    say(PASTES_AS_TYPED);
    (void)el_set(line->edit, EL_EDITMODE, 0); /* or its end drops the keys that nobody has read */
    el_end(line->edit);
    history_wend(line->history);
    (void)fclose(line->silence);
    for (size_t i = 0; i < line->earlier.count; i++)
        mem_free(line->earlier.items[i]);
    ARRAY_FREE(&line->earlier);
    buf_free(&line->draft);
    (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &found);
    handle(SIGTERM, SIG_DFL, 0);
    handle(SIGHUP, SIG_DFL, 0);
    mem_free(line);
}

void input_line_remember(struct input_line *line, const char *text)
{
    const size_t count = line->earlier.count, length = strlen(text);
    if (length == 0 || (count > 0 && strcmp(line->earlier.items[count - 1], text) == 0))
        return;
    *ARRAY_PUSH(&line->earlier) = mem_strdup(text);
    wchar_t wide[SEARCHED_CHARACTERS_MAX];
    HistEventW event;
    if (length < COUNT_OF(wide) && mbstowcs(wide, text, COUNT_OF(wide)) != (size_t)-1)
        (void)history_w(line->history, &event, H_ENTER, wide);
}

enum input_line_end input_line_read(struct input_line *line, struct buf *text)
{
    int count = 0;
    line->shown = line->earlier.count;
    is_reading = 1;
    handle(SIGWINCH, on_resize, 0);
    el_resize(line->edit);
    /* libedit has bound the terminal's own end key again when it looked at its settings. */
    (void)el_wset(line->edit, EL_BIND, L"\x04", L"shoal-leave", NULL);
    const wchar_t *typed = el_wgets(line->edit, &count);
    handle(SIGWINCH, SIG_DFL, 0); /* it would only wake what the owner waits for */
    is_reading = 0;
    buf_clear(text);
    if (typed == NULL)
        return INPUT_LINE_CLOSED;
    append_wide(text, typed, (size_t)count);
    if (text->length > 0 && text->data[text->length - 1] == '\n')
        text->data[--text->length] = '\0';
    return *line->is_interrupted ? INPUT_LINE_INTERRUPTED : INPUT_LINE_TEXT;
}
