/* worker/kinds/policy.c: see policy.h. */
#include "worker/kinds/policy.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "proto/settings.h"

enum { NAMES_BYTES = 128 };

/* What follows "KIND=" in the item; NULL: it is about another kind. */
static const char *value_for(const char *item, const struct kind *kind)
{
    const size_t length = strlen(kind->name);
    return strncmp(item, kind->name, length) == 0 && item[length] == '=' ? item + length + 1 : NULL;
}

static bool is_program(const char *value)
{
    return value[0] == '/';
}

static bool is_allowance(const char *value)
{
    const size_t length = settings_variable_length(bytes_of_text(value));
    const bool is_variable =
        isupper((unsigned char)value[0]) && (value[length] == '\0' || strcmp(value + length, "*") == 0);
    return strcmp(value, "none") == 0 || is_variable || (value[0] == '-' && strpbrk(value, "= ,") == NULL);
}

static enum status check_list(const struct opts_list *list, const char *option, bool (*is_valid)(const char *value),
                              const char *form, struct error *error)
{
    for (size_t i = 0; i < list->count; i++) {
        const char *item = list->items[i];
        struct bytes name = bytes_of(item, strcspn(item, "="));
        const char *rest = item + name.length;
        const struct bytes build = is_valid == is_program ? settings_cut_build(&name) : (struct bytes){0};
        if (build.length > 0 && !settings_is_build(build)) {
            return error_set(error, STATUS_INVALID,
                             "%s: a build's name has up to %d lowercase letters, digits, dots, hyphens and "
                             "underscores; got '%.200s'",
                             option, SETTING_BUILD_BYTES_MAX, item);
        }
        if (kind_find(name) == NULL || rest[0] != '=' || !is_valid(rest + 1)) {
            char names[NAMES_BYTES] = "";
            for (size_t row = 0; kind_at(row) != NULL; row++) {
                const size_t used = strlen(names);
                snprintf(names + used, sizeof(names) - used, "%s%s", row > 0 ? ", " : "", kind_at(row)->name);
            }
            return error_set(error, STATUS_INVALID, "%s must be %s, with KIND one of %s; got '%.200s'", option, form,
                             names, item);
        }
    }
    return STATUS_OK;
}

enum status policy_check_options(const struct opts_list *paths, const struct opts_list *allows, struct error *error)
{
    const enum status status = check_list(paths, "--engine-path", is_program, "KIND=/absolute/path", error);
    if (status == STATUS_OK && policy_build(paths, POLICY_BUILDS_MAX) != NULL) {
        return error_set(error, STATUS_INVALID,
                         "--engine-path can name at most %d builds; remove those that no model uses",
                         POLICY_BUILDS_MAX);
    }
    return status == STATUS_OK
               ? check_list(allows, "--engine-allow", is_allowance, "KIND=--flag, KIND=VARIABLE or KIND=none", error)
               : status;
}

const char *policy_program(const struct opts_list *paths, const struct kind *kind)
{
    const char *program = kind->program;
    for (size_t i = 0; i < paths->count; i++) {
        const char *value = value_for(paths->items[i], kind);
        program = value != NULL ? value : program;
    }
    return program;
}

const char *policy_build(const struct opts_list *paths, size_t index)
{
    for (size_t i = 0; i < paths->count; i++) {
        const char *item = paths->items[i];
        bool counts = item[strcspn(item, "@=")] == '@';
        for (size_t later = i + 1; counts && later < paths->count; later++) {
            counts = strncmp(item, paths->items[later], strcspn(item, "=") + 1) != 0;
        }
        if (counts && index-- == 0) {
            return item;
        }
    }
    return NULL;
}

uint32_t policy_streams(const struct kind *kind, struct bytes arguments)
{
    long streams = 0;
    for (size_t at = 0; kind->batch_flag != NULL && at < arguments.length;) {
        const char *word = (const char *)arguments.data + at;
        const size_t length = strcspn(word, "=");
        at += strlen(word) + 1;
        if (bytes_equal(bytes_of(word, length), bytes_of_text(kind->batch_flag)) &&
            (word[length] == '=' || at < arguments.length)) {
            streams = strtol(word + length + 1, NULL, 10); /* after the "=", or in the next word */
        }
    }
    return streams > 0 ? (uint32_t)MIN_OF(streams, (long)POLICY_STREAMS_MAX) : POLICY_STREAMS_DEFAULT;
}

/* ---- servers that others run ---- */

static struct bytes pattern_of_key(const char *item)
{
    return bytes_of(item, strcspn(item, "="));
}

enum status policy_check_dials(const struct opts_list *dials, const struct opts_list *keys, struct error *error)
{
    size_t bytes = 0;
    for (size_t i = 0; i < dials->count; i++) {
        bytes += strlen(dials->items[i]) + 1;
        if (!server_pattern_is_valid(bytes_of_text(dials->items[i]))) {
            return error_set(error, STATUS_INVALID,
                             "--engine-dial must be a host, *.DOMAIN or a network, with an optional port and without "
                             "http://, such as gpu1:8000 or 10.0.0.0/24; got '%.200s'",
                             dials->items[i]);
        }
    }
    if (bytes > SERVER_PATTERNS_BYTES_MAX) {
        return error_set(error, STATUS_INVALID,
                         "--engine-dial takes at most %d bytes in all; name a network or *.DOMAIN",
                         SERVER_PATTERNS_BYTES_MAX);
    }
    for (size_t i = 0; i < keys->count; i++) {
        const struct bytes pattern = pattern_of_key(keys->items[i]);
        if (!server_pattern_is_valid(pattern) || strncmp(keys->items[i] + pattern.length, "=/", 2) != 0) {
            return error_set(error, STATUS_INVALID, /* it is not quoted, since it may be the key itself */
                             "--engine-key-file must be ADDRESS=/absolute/path, such as gpu1:8000=/etc/shoal/vllm.key");
        }
    }
    return STATUS_OK;
}

void policy_join_dials(const struct opts_list *dials, char out[SERVER_PATTERNS_BYTES_MAX + 1])
{
    out[0] = '\0';
    for (size_t i = 0; i < dials->count; i++) {
        const size_t used = strlen(out);
        snprintf(out + used, SERVER_PATTERNS_BYTES_MAX + 1 - used, "%s%s", i > 0 ? " " : "", dials->items[i]);
    }
}

static bool matches(const char *url, struct bytes pattern)
{
    struct server_url server;
    return server_url_parse(bytes_of_text(url), &server) == NULL && server_url_matches(&server, pattern);
}

bool policy_may_dial(const struct opts_list *dials, const char *url)
{
    bool may = false;
    for (size_t i = 0; i < dials->count && !may; i++) {
        may = matches(url, bytes_of_text(dials->items[i]));
    }
    return may;
}

const char *policy_key_file(const struct opts_list *keys, const char *url)
{
    const char *file = NULL;
    for (size_t i = 0; i < keys->count; i++) {
        const struct bytes pattern = pattern_of_key(keys->items[i]);
        file = matches(url, pattern) ? keys->items[i] + pattern.length + 1 : file;
    }
    return file;
}
