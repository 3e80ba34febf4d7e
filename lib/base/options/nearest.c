/* nearest: optimal string alignment (Levenshtein's distance with swaps of neighbours), three rows at a time. */
#include "base/options/nearest.h"

#include <stdbool.h>
#include <string.h>

#include "base/check.h"

enum { NEAREST_LENGTH_MAX = 63 };

static size_t slips_between(const char *typed, size_t typed_length, const char *word, size_t length)
{
    size_t rows[3][NEAREST_LENGTH_MAX + 1];
    for (size_t j = 0; j <= length; j++)
        rows[0][j] = j;
    for (size_t i = 1; i <= typed_length; i++) {
        const size_t *before = rows[(i - 1) % 3], *two_before = rows[(i + 1) % 3];
        size_t *row = rows[i % 3];
        row[0] = i;
        for (size_t j = 1; j <= length; j++) {
            const size_t changed = before[j - 1] + (typed[i - 1] != word[j - 1]);
            row[j] = MIN_OF(changed, MIN_OF(before[j], row[j - 1]) + 1);
            const bool swapped = i > 1 && j > 1 && typed[i - 1] == word[j - 2] && typed[i - 2] == word[j - 1];
            if (swapped)
                row[j] = MIN_OF(row[j], two_before[j - 2] + 1);
        }
    }
    return rows[typed_length % 3][length];
}

struct nearest nearest_begin(const char *typed, size_t length)
{
    return (struct nearest){.typed = typed, .length = length, .slips = length / 4 + 2};
}

void nearest_offer(struct nearest *nearest, const char *word)
{
    const size_t length = strlen(word);
    if (nearest->length < 2 || nearest->length > NEAREST_LENGTH_MAX || length > NEAREST_LENGTH_MAX)
        return;
    const bool begins = length > nearest->length && memcmp(word, nearest->typed, nearest->length) == 0;
    const size_t slips = begins ? 1 : slips_between(nearest->typed, nearest->length, word, length);
    if (slips < nearest->slips && slips < nearest->length) {
        nearest->word = word;
        nearest->slips = slips;
    }
}
