/* head: see head.h. */
#include "hub/head.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"

void hub_head_init(struct hub_head *head)
{
    *head = (struct hub_head){.length = HUB_SIZE_UNKNOWN,
                              .linked_size = HUB_SIZE_UNKNOWN,
                              .from = HUB_SIZE_UNKNOWN,
                              .total = HUB_SIZE_UNKNOWN};
}

/* The digits at the front of a text, or HUB_SIZE_UNKNOWN. */
static uint64_t number(const char *text)
{
    uint64_t value = 0;
    if (text[0] < '0' || text[0] > '9')
        return HUB_SIZE_UNKNOWN;
    for (; *text >= '0' && *text <= '9'; text++) {
        if (value > (HUB_SIZE_UNKNOWN - 9) / 10)
            return HUB_SIZE_UNKNOWN;
        value = value * 10 + (uint64_t)(*text - '0');
    }
    return value;
}

/* Without W/ and quotes; an ETag becomes a file's name, so others than plain characters make it none. */
static void take_etag(const char *value, char out[HUB_ETAG_MAX])
{
    if (strncmp(value, "W/", 2) == 0)
        value += 2;
    if (value[0] == '"')
        value++;
    const size_t length = strcspn(value, "\"");
    const size_t plain = strspn(value, "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_:");
    if (length > 0 && length < HUB_ETAG_MAX && plain == length)
        snprintf(out, HUB_ETAG_MAX, "%.*s", (int)length, value);
}

/* <https://…>; rel="next", among others. */
static void take_link(const char *value, struct hub_head *head)
{
    for (const char *at = value; (at = strchr(at, '<')) != NULL;) {
        const size_t length = strcspn(++at, ">"), rest = strcspn(at + length, ",");
        const char *next = strstr(at + length, "rel=\"next\"");
        if (next != NULL && next < at + length + rest && length < sizeof head->next)
            snprintf(head->next, sizeof head->next, "%.*s", (int)length, at);
        at += length;
    }
}

/* "resolvers";r=0;t=57: no request is left for 57 seconds. */
static void take_ratelimit(const char *value, struct hub_head *head)
{
    const char *at = strstr(value, ";t=");
    const uint64_t wait_s = at != NULL ? number(at + 3) : HUB_SIZE_UNKNOWN;
    if (wait_s != HUB_SIZE_UNKNOWN)
        head->wait_s = wait_s;
}

static void take_text(const char *value, char *out, size_t size)
{
    snprintf(out, size, "%s", value);
    for (char *at = out; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || (unsigned char)*at >= 0x7F)
            *at = '?';
    }
}

static void take_field(struct hub_head *head, const char *name, const char *value)
{
    if (strcasecmp(name, "content-length") == 0) {
        head->is_unsound |= value[strspn(value, "0123456789")] != '\0' || number(value) == HUB_SIZE_UNKNOWN ||
                            (head->length != HUB_SIZE_UNKNOWN && head->length != number(value));
        head->length = number(value);
    } else if (strcasecmp(name, "transfer-encoding") == 0) {
        head->is_chunked = true;
        head->is_unsound |= strcasecmp(value, "chunked") != 0 && strcasecmp(value, "identity") != 0;
    } else if (strcasecmp(name, "content-range") == 0 && strncasecmp(value, "bytes ", 6) == 0) {
        const char *total = strchr(value, '/');
        head->from = number(value + 6);
        head->total = total != NULL ? number(total + 1) : HUB_SIZE_UNKNOWN;
    } else if (strcasecmp(name, "etag") == 0) {
        take_etag(value, head->etag);
    } else if (strcasecmp(name, "x-linked-etag") == 0) {
        take_etag(value, head->linked);
    } else if (strcasecmp(name, "x-linked-size") == 0) {
        head->linked_size = number(value);
    } else if (strcasecmp(name, "x-repo-commit") == 0 && hub_is_commit(value)) {
        snprintf(head->commit, sizeof head->commit, "%s", value);
    } else if (strcasecmp(name, "x-error-code") == 0) {
        take_text(value, head->error, sizeof head->error);
    } else if (strcasecmp(name, "x-error-message") == 0) {
        take_text(value, head->reason, sizeof head->reason);
    } else if (strcasecmp(name, "x-amz-bucket-region") == 0) {
        take_text(value, head->region, sizeof head->region);
    } else if (strcasecmp(name, "link") == 0) {
        take_link(value, head);
    } else if (strcasecmp(name, "ratelimit") == 0 && head->code == 429) { /* other responses have it, too */
        take_ratelimit(value, head);
    } else if (strcasecmp(name, "retry-after") == 0 && head->wait_s == 0 && number(value) != HUB_SIZE_UNKNOWN) {
        head->wait_s = number(value);
    }
}

static void begin_answer(struct hub_head *head, const char *line)
{
    const char *code = strchr(line, ' ');
    head->code = code != NULL ? (unsigned)MIN_OF(number(code + 1), (uint64_t)999) : 0;
    head->length = head->from = head->total = HUB_SIZE_UNKNOWN;
    head->wait_s = 0;
    head->is_whole = head->is_chunked = false;
    head->is_unsound = strncmp(line, "HTTP/1.", 7) != 0 || head->code < 200 || head->code > 599;
    head->etag[0] = head->next[0] = head->error[0] = head->reason[0] = '\0';
}

void hub_head_line(struct hub_head *head, struct bytes line)
{
    char text[HUB_ADDRESS_MAX + 256];
    /* Newer libcurls also hand over the line in which the connection broke. */
    const bool has_end = line.length > 0 && line.data[line.length - 1] == '\n';
    while (line.length > 0 && strchr("\r\n \t", line.data[line.length - 1]) != NULL)
        line.length--;
    if (line.length == 0 && has_end) {
        head->is_whole = true;
        head->is_unsound |= head->is_chunked && head->length != HUB_SIZE_UNKNOWN;
    }
    if (line.length == 0 || line.length >= sizeof text || memchr(line.data, 0, line.length) != NULL)
        return;
    snprintf(text, sizeof text, "%.*s", (int)line.length, (const char *)line.data);
    if (strncmp(text, "HTTP/", 5) == 0) {
        begin_answer(head, text);
        return;
    }
    char *colon = strchr(text, ':');
    if (colon == NULL)
        return;
    *colon++ = '\0';
    take_field(head, text, colon + strspn(colon, " \t"));
}

static enum status wait_sentence(const struct hub_head *head, const char *what, struct error *error)
{
    if (head->wait_s == 0)
        return error_set(error, STATUS_UNREACHABLE, "%s: too many requests; try again in a few minutes", what);
    return error_set(error, STATUS_UNREACHABLE, "%s: too many requests; try again in %" PRIu64 " s", what,
                     head->wait_s);
}

enum status hub_head_refusal(const struct hub_head *head, const char *what, bool has_token, struct error *error)
{
    const char *const token = has_token ? "your token may not read it" : "log in: set HF_TOKEN, or run `hf auth login`";
    if (has_token && head->code == 401 && strcmp(head->error, "GatedRepo") != 0)
        return error_set(error, STATUS_DENIED,
                         "your token was refused (%s), and %s can't be read without one; your login may have expired: "
                         "run `hf auth login`, or set HF_TOKEN",
                         head->reason[0] != '\0' ? head->reason : "401", what);
    if (strcmp(head->error, "GatedRepo") == 0)
        return error_set(
            error, STATUS_DENIED, "%s is gated: accept its terms on its page at huggingface.co, then %s", what,
            has_token ? "use a token of that account that has not expired" : "set HF_TOKEN, or run `hf auth login`");
    if (strcmp(head->error, "RevisionNotFound") == 0)
        return error_set(error, STATUS_NOT_FOUND, "%s has no such revision", what);
    if (strcmp(head->error, "EntryNotFound") == 0)
        return error_set(error, STATUS_NOT_FOUND, "%s has no such file", what);
    if (strcmp(head->error, "RepoNotFound") == 0 || (head->code == 401 && head->error[0] == '\0'))
        return error_set(error, STATUS_DENIED, "there is no %s, or it is private: in that case, %s", what, token);
    if (head->code == 429)
        return wait_sentence(head, what, error);
    if (head->code == 401 || head->code == 403)
        return error_set(error, STATUS_DENIED, "access to %s was denied (%u%s%s)", what, head->code,
                         head->reason[0] != '\0' ? ": " : "", head->reason);
    if (head->code == 404 || head->code == 410)
        return error_set(error, STATUS_NOT_FOUND, "there is no %s", what);
    return error_set(error, head->code >= 500 ? STATUS_UNREACHABLE : STATUS_IO, "%s: the server returned %u%s%s", what,
                     head->code, head->reason[0] != '\0' ? ": " : "", head->reason);
}
