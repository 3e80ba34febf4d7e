/* bpe_cuts: see bpe_cuts.h. */
#include "text/tokenizer/bpe_cuts.h"

#include "base/check.h"
#include "base/mem.h"

enum { CHARACTER_MAX = 4 };

void bpe_cuts_init(struct bpe_cuts *cuts, size_t merges)
{
    size_t bits = 1024;
    while (bits < 2 * merges)
        bits *= 2;
    *cuts = (struct bpe_cuts){.bits = mem_new_array(uint64_t, bits / 64), .mask = bits - 1};
}

void bpe_cuts_free(struct bpe_cuts *cuts)
{
    mem_free(cuts->bits);
}

static bool continues(uint8_t byte)
{
    return (byte & 0xc0) == 0x80;
}

/* How many bytes a character has by its first one. */
static size_t width(uint8_t lead)
{
    return lead < 0xc0 ? 1 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
}

static uint32_t pack(const uint8_t *bytes, size_t count)
{
    uint32_t value = 0;
    for (size_t i = 0; i < count; i++)
        value = value << 8 | bytes[i];
    return value;
}

static size_t place(const struct bpe_cuts *cuts, uint32_t left, uint32_t right)
{
    uint64_t hash = ((uint64_t)left << 32 | right) * 0x9e3779b97f4a7c15U;
    return (size_t)(hash >> 32 ^ hash >> 52) & cuts->mask;
}

void bpe_cuts_put(struct bpe_cuts *cuts, struct bytes left, struct bytes right)
{
    size_t begin = left.length - 1;
    if (continues(right.data[0]))
        return; /* inside a character, where nothing is cut */
    while (begin > 0 && continues(left.data[begin]) && left.length - begin < CHARACTER_MAX)
        begin--;
    uint8_t first = left.data[begin], next = right.data[0];
    size_t behind = MIN_OF(width(next), right.length);
    if (first < 0x80 && next < 0x80) {
        cuts->ascii[first][next / 64] |= (uint64_t)1 << next % 64;
        return;
    }
    cuts->edges[left.data[left.length - 1]][next / 64] |= (uint64_t)1 << next % 64;
    size_t before = left.length - begin, at = place(cuts, pack(left.data + begin, before), pack(right.data, behind));
    cuts->bits[at / 64] |= (uint64_t)1 << at % 64;
    cuts->lengths |= (uint16_t)(1U << (4 * (before - 1) + behind - 1));
}

/* Whether some merge joins the characters [begin, middle) and [middle, end). */
static bool joined(const struct bpe_cuts *cuts, const uint8_t *text, size_t begin, size_t middle, size_t end)
{
    uint8_t next = text[middle];
    if ((cuts->edges[text[middle - 1]][next / 64] >> next % 64 & 1) == 0)
        return false;
    for (size_t before = 1; before <= middle - begin; before++) {
        unsigned lengths = cuts->lengths >> (4 * (before - 1)) & 15U;
        if (lengths == 0)
            continue;
        uint32_t left = pack(text + middle - before, before);
        for (size_t behind = 1; behind <= end - middle; behind++) {
            if ((lengths >> (behind - 1) & 1) == 0)
                continue;
            size_t at = place(cuts, left, pack(text + middle, behind));
            if ((cuts->bits[at / 64] >> at % 64 & 1) != 0)
                return true;
        }
    }
    return false;
}

size_t bpe_cuts_next(const struct bpe_cuts *cuts, struct bytes text, size_t at)
{
    size_t begin = at, middle = at + width(text.data[at]);
    if (cuts->never)
        return text.length;
    while (middle < text.length) {
        uint8_t left = text.data[begin], right = text.data[middle];
        size_t end = MIN_OF(middle + width(right), text.length);
        bool stays = (left | right) < 0x80 ? (cuts->ascii[left][right / 64] >> right % 64 & 1) != 0
                                           : joined(cuts, text.data, begin, middle, end);
        if (!stays)
            return middle;
        begin = middle;
        middle = end;
    }
    return text.length;
}
