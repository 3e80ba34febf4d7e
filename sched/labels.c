/* sched/labels.c: see labels.h. */
#include "sched/labels.h"

#include <string.h>

static bool is_made_right(struct bytes text)
{
    for (size_t i = 0; i < text.length; i++) {
        const char letter = (char)text.data[i];
        if (!((letter >= 'a' && letter <= 'z') || (letter >= 'A' && letter <= 'Z') ||
              (letter >= '0' && letter <= '9') || (letter != '\0' && strchr("._-/", letter) != NULL))) {
            return false;
        }
    }
    return text.length > 0;
}

/* Up to the "=", or all of it. */
static struct bytes key_of(struct bytes label)
{
    const uint8_t *sign = label.length > 0 ? memchr(label.data, '=', label.length) : NULL;
    return bytes_of(label.data, sign != NULL ? (size_t)(sign - label.data) : label.length);
}

const char *labels_key_fault(struct bytes key)
{
    return is_made_right(key) && key.length < LABEL_KEY_BYTES
               ? NULL
               : "is not a label's key: 1 to 64 letters, digits, dots, dashes, underscores or slashes, such as rack";
}

const char *labels_fault(struct bytes label)
{
    const struct bytes key = key_of(label);
    if (key.length == label.length || label.length >= LABEL_BYTES) {
        return "is not a label, which is KEY=VALUE with at most 96 bytes, such as gpu=h100";
    }
    return labels_key_fault(key) != NULL ||
                   !is_made_right(bytes_of(label.data + key.length + 1, label.length - key.length - 1))
               ? "is not a label: KEY=VALUE, such as gpu=h100, has letters, digits, dots, dashes, underscores and "
                 "slashes"
               : NULL;
}

static size_t find(const struct labels *labels, struct bytes key)
{
    size_t at = 0;
    while (at < labels->count && !bytes_equal(key_of(bytes_of_text(labels->list[at])), key)) {
        at++;
    }
    return at;
}

bool labels_set(struct labels *labels, struct bytes label)
{
    const struct bytes key = key_of(label);
    const size_t at = find(labels, key);
    if (label.length <= key.length + 1) {
        if (at < labels->count) {
            memmove(labels->list[at], labels->list[at + 1], (labels->count - at - 1) * LABEL_BYTES);
            memset(labels->list[--labels->count], 0, LABEL_BYTES);
        }
        return true;
    }
    if (at == LABELS_MAX || label.length >= LABEL_BYTES) {
        return false;
    }
    labels->count += at == labels->count;
    memset(labels->list[at], 0, LABEL_BYTES);
    memcpy(labels->list[at], label.data, label.length);
    return true;
}

const char *labels_value(const struct labels *labels, const char *key)
{
    const size_t length = strlen(key);
    for (size_t i = 0; i < labels->count; i++) {
        if (strncmp(labels->list[i], key, length) == 0 && labels->list[i][length] == '=') {
            return labels->list[i] + length + 1;
        }
    }
    return "";
}

bool labels_allow(const struct labels *labels, const char *label)
{
    bool has = label[0] == '\0';
    for (size_t i = 0; i < labels->count && !has; i++) {
        has = strcmp(labels->list[i], label) == 0;
    }
    return has;
}

bool labels_have(const struct labels *labels, const struct labels *asked)
{
    for (size_t i = 0; i < asked->count; i++) {
        if (!labels_allow(labels, asked->list[i])) {
            return false;
        }
    }
    return true;
}

void labels_keep_common(struct labels *labels, const struct labels *other)
{
    struct labels common = {0};
    for (size_t i = 0; i < labels->count; i++) {
        if (labels_allow(other, labels->list[i])) {
            memcpy(common.list[common.count++], labels->list[i], LABEL_BYTES);
        }
    }
    *labels = common;
}
