/* bench/prompt.c: see prompt.h. */
#include "bench/prompt.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/rng.h"

enum { WORDS = PROMPT_WORDS, WORD_BYTES = 5, OWN_WORDS_MIN = 4 };

static const char words[] =
    " time year work life part hand case week fact home room area book word side kind head line city name team idea"
    " body back face door game hour food land road rule plan note role rate form mind town view cost news wall film"
    " tree fire ball page term test star size site list rest love help show turn move play look need want make take"
    " come give find tell call feel keep hold read open walk talk stop live grow lead meet send stay fall pull push"
    " pick drop wear wait pass sell hope draw join save deal fill rise sign vote step fish bird ship boat rock sand"
    " snow rain wind moon lake hill farm park bank shop desk lamp ring song band card gift gold iron wood milk salt"
    " rice cake meal wine skin hair foot neck bone king army hero wife girl baby lady club unit task goal risk loss"
    " sale bill fund firm data code file mail text tool type item date base edge path spot wave heat fuel mass mile"
    " inch pair half good long high last next real best free full easy hard late dark deep wide fast slow warm cold"
    " cool soft safe rich poor huge tiny nice fine main blue gray pink true sure able busy calm fair flat thin wild"
    " wise near past away once soon very also just only even then here well more most much many some each both such"
    " same that this with from into over upon down they them what when were";
_Static_assert(sizeof(words) == WORDS * WORD_BYTES + 1, "a byte picks a word");

static void write_words(struct buf *out, uint64_t content, uint64_t salt, size_t count)
{
    uint8_t *to = count > 0 ? buf_reserve(out, count * WORD_BYTES) : NULL;
    if (to == NULL) {
        return;
    }
    struct rng rng;
    rng_init(&rng, hash_xx64(&content, sizeof(content), salt));
    uint64_t bits = 0;
    for (size_t i = 0; i < count; i++) {
        bits = i % sizeof(bits) == 0 ? rng_u64(&rng) : bits / WORDS;
        memcpy(to + i * WORD_BYTES, words + bits % WORDS * WORD_BYTES, WORD_BYTES);
    }
    out->length += count * WORD_BYTES;
    out->data[out->length] = 0;
}

void prompt_write_probe(struct buf *out, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        buf_append(out, words + i % WORDS * WORD_BYTES, WORD_BYTES);
    }
}

/* Each part ends at the word that its last token falls on. So rounding does not add up, and prompts that begin with the
 * same parts begin with the same words. */
void prompt_write(struct buf *out, const struct workload_request *request, const struct prompt_scale *scale,
                  uint64_t salt)
{
    double tokens = -scale->template_tokens;
    size_t written = 0;
    for (size_t i = 0; i < request->parts_count; i++) {
        tokens += request->parts[i].tokens;
        size_t until = (size_t)fmax(0, round(tokens / scale->tokens_per_word));
        if (i + 1 == request->parts_count) { /* fewer words would soon repeat by chance */
            until = MAX_OF(until, (request->ends_alone ? written : 0) + OWN_WORDS_MIN);
        }
        write_words(out, request->parts[i].content, salt, until - written);
        written = until;
    }
}

struct prompt_scale prompt_scale_fit(const struct prompt_probe *small, const struct prompt_probe *large)
{
    CHECK(large->words > small->words);
    const double slope = ((double)large->tokens - small->tokens) / (large->words - small->words);
    if (slope < 0.1) {
        return (struct prompt_scale){.tokens_per_word = 1};
    }
    return (struct prompt_scale){.tokens_per_word = slope,
                                 .template_tokens = fmax(0, small->tokens - slope * small->words)};
}

struct prompt_scale prompt_scale_fit_all(const struct prompt_probe *small, const struct prompt_probe *all,
                                         const struct prompt_probe *both)
{
    CHECK(all->words == WORDS && both->words == WORDS + small->words);
    const double template_tokens = (double)small->tokens + all->tokens - both->tokens;
    return prompt_scale_fit(&(struct prompt_probe){.tokens = (uint32_t)fmax(0, template_tokens)}, all);
}
