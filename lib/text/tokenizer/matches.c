/* matches: see matches.h. */
#include "text/tokenizer/matches.h"

void matches_init(struct matches *matches, const struct regex *regex, struct regex_scratch *scratch, struct bytes text)
{
    *matches = (struct matches){.regex = regex, .scratch = scratch, .text = text};
}

enum status matches_next(struct matches *matches, size_t *begin, size_t *end, struct error *error)
{
    struct bytes text = matches->text;
    while (matches->from <= text.length) {
        enum status status = regex_find(matches->regex, matches->scratch, text, matches->from, begin, end, error);
        if (status != STATUS_OK)
            return status;
        if (*begin == *end && matches->any && matches->last_end == *end) {
            do
                matches->from++;
            while (matches->from < text.length && (text.data[matches->from] & 0xc0) == 0x80);
            continue;
        }
        matches->from = matches->last_end = *end;
        matches->any = true;
        return STATUS_OK;
    }
    return STATUS_NOT_FOUND;
}
