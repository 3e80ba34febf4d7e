/* tokenizer: the pipeline from text to ids.
 *
 *     text ─ added tokens (raw) ─ NFC ─ spaces ─ added tokens (normalised) ─ regexes, one after the other ─ BPE
 *
 * That is how the two common families look. Of others, text/tokenizer/normalize stands for NFC and spaces,
 * text/tokenizer/pretokenize for the regexes, and text/tokenizer/words for BPE where the model is none. Each step hands
 * pieces to the next one without collecting them. The work space of an encode (buffers, the regex JIT's stack) is kept
 * in the tokenizer for the next caller: one spare, taken and returned by an atomic exchange. */
#include "text/tokenizer/tokenizer.h"

#include <stdatomic.h>
#include <string.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "model/sentence.h"
#include "text/tokenizer/added.h"
#include "text/tokenizer/bpe.h"
#include "text/tokenizer/decode.h"
#include "text/tokenizer/matches.h"
#include "text/tokenizer/normalize.h"
#include "text/tokenizer/pretok_fast.h"
#include "text/tokenizer/pretokenize.h"
#include "text/tokenizer/regex.h"
#include "text/tokenizer/sentencepiece.h"
#include "text/tokenizer/tokenizer_parts.h"
#include "text/tokenizer/words.h"
#include "text/unicode/unicode.h"

enum { TEXT_MAX = 32 << 20, NORMALISED_MAX = TEXT_MAX * 4, SPARE_SYMBOLS_MAX = 64 << 10 };
static const uint8_t SPACE_MARK[3] = {0xe2, 0x96, 0x81}; /* U+2581 */

/* What one encode works with. */
struct encoder {
    const struct tokenizer *tokenizer;
    struct added_policy policy;
    struct ids *out;
    struct error *error;
    struct bytes text; /* the whole: a piece that starts with it may get its first space */
    struct workspace *work;
    struct tokenizer_marks *marks;      /* NULL: nobody wants them */
    struct bytes found[BPE_PIECES_MAX]; /* pieces that are not yet encoded */
    size_t found_count;
};

struct workspace {
    struct regex_scratch *regex;
    struct bpe_scratch bpe;
    struct words_scratch words;
    struct normalize_scratch normalize;
    struct pretokenize_scratch pretokenize;
    struct buf replaced, lowered, composed, spaced, prefixed;
    struct span *spans; /* of a normalised piece */
    size_t spans_capacity;
};

/* ---- ids ---------------------------------------------------------------------------------------------------- */

void ids_init(struct ids *ids, size_t max)
{
    *ids = (struct ids){.max = max};
}

void ids_free(struct ids *ids)
{
    mem_free(ids->data);
    ids_init(ids, ids->max);
}

enum status ids_push(struct ids *ids, uint32_t id)
{
    if (ids->count == ids->capacity) {
        if (ids->count >= ids->max)
            return STATUS_LIMIT;
        ids->capacity =
            array_grow(&ids->data, ids->capacity, sizeof *ids->data, MIN_OF(ids->count + 64, ids->max), ids->max);
    }
    ids->data[ids->count++] = id;
    return STATUS_OK;
}

/* ---- work space --------------------------------------------------------------------------------------------- */

static struct workspace *workspace_new(void)
{
    struct workspace *work = mem_new(struct workspace);
    buf_init(&work->replaced, NORMALISED_MAX);
    buf_init(&work->lowered, NORMALISED_MAX);
    buf_init(&work->composed, NORMALISED_MAX);
    buf_init(&work->spaced, NORMALISED_MAX);
    buf_init(&work->prefixed, NORMALISED_MAX);
    normalize_scratch_init(&work->normalize, NORMALISED_MAX);
    pretokenize_scratch_init(&work->pretokenize, NORMALISED_MAX);
    return work;
}

static void workspace_free(struct workspace *work)
{
    if (work == NULL)
        return;
    regex_scratch_free(work->regex);
    bpe_scratch_free(&work->bpe);
    words_scratch_free(&work->words);
    normalize_scratch_free(&work->normalize);
    pretokenize_scratch_free(&work->pretokenize);
    buf_free(&work->replaced);
    buf_free(&work->lowered);
    buf_free(&work->composed);
    buf_free(&work->spaced);
    buf_free(&work->prefixed);
    mem_free(work->spans);
    mem_free(work);
}

static struct workspace *workspace_take(const struct tokenizer *tokenizer)
{
    struct tokenizer *owner = (struct tokenizer *)(uintptr_t)tokenizer; /* only the atomic spare changes */
    struct workspace *work = atomic_exchange(&owner->spare, NULL);
    return work != NULL ? work : workspace_new();
}

/* A long text's work space is not kept: memory stays bounded by what short ones need. */
static void workspace_return(const struct tokenizer *tokenizer, struct workspace *work)
{
    struct tokenizer *owner = (struct tokenizer *)(uintptr_t)tokenizer;
    if (work->bpe.capacity > SPARE_SYMBOLS_MAX || work->spaced.capacity > SPARE_SYMBOLS_MAX ||
        work->composed.capacity > SPARE_SYMBOLS_MAX || work->replaced.capacity > SPARE_SYMBOLS_MAX ||
        work->words.capacity > SPARE_SYMBOLS_MAX || normalize_scratch_capacity(&work->normalize) > SPARE_SYMBOLS_MAX ||
        pretokenize_scratch_capacity(&work->pretokenize) > SPARE_SYMBOLS_MAX ||
        work->lowered.capacity > SPARE_SYMBOLS_MAX) {
        workspace_free(work);
        return;
    }
    workspace_free(atomic_exchange(&owner->spare, work));
}

/* Whether spaces are the pre-tokeniser's (Metaspace) and not the normaliser's: then they come behind the normalised
 * added tokens, and nothing is put in front of what begins with a space already. */
static bool metaspace(const struct vocab_tokenizer *from)
{
    return from->prepend_unless_space;
}

/* ---- building ----------------------------------------------------------------------------------------------- */

static void add_spaces(const struct vocab_tokenizer *from, struct bytes text, bool prepend, struct buf *out)
{
    if (prepend)
        buf_append(out, from->escape_spaces ? (const void *)SPACE_MARK : " ",
                   from->escape_spaces ? sizeof SPACE_MARK : 1);
    while (from->escape_spaces) {
        const uint8_t *space = text.length == 0 ? NULL : memchr(text.data, ' ', text.length);
        if (space == NULL)
            break;
        size_t before = (size_t)(space - text.data);
        buf_append(out, text.data, before);
        buf_append(out, SPACE_MARK, sizeof SPACE_MARK);
        text = bytes_of(space + 1, text.length - before - 1);
    }
    buf_append_bytes(out, text);
}

static void respell(struct tokenizer *tokenizer, uint32_t id, struct bytes piece)
{
    size_t count = tokenizer->respelled_count++;
    ARRAY_RESERVE(tokenizer->respelled, tokenizer->respelled_capacity, count + 1);
    tokenizer->respelled[count] =
        (struct respelled){.id = id, .piece = bytes_of(mem_dup(piece.data, piece.length), piece.length)};
}

static enum status put_general(struct tokenizer *tokenizer, struct bytes text, struct added_token token,
                               struct error *error)
{
    struct normalize_scratch scratch;
    struct bytes normalised;
    bool starts = true;
    normalize_scratch_init(&scratch, NORMALISED_MAX);
    enum status status = normalizer_run(tokenizer->normalizer, &scratch, text, &normalised, &starts, error);
    if (status == STATUS_OK)
        status = added_put(&tokenizer->normalised, normalised, token, error);
    if (status == STATUS_OK && !bytes_equal(normalised, text))
        respell(tokenizer, token.id, normalised);
    normalize_scratch_free(&scratch);
    return status;
}

/* A normalised added token is searched as the normaliser would spell it, as the reference does. */
static enum status put_normalised(struct tokenizer *tokenizer, struct bytes text, struct added_token token,
                                  struct error *error)
{
    const struct vocab_tokenizer *from = tokenizer->from;
    struct buf composed, spaced;
    if (from->sentencepiece != NULL)
        return added_put(&tokenizer->normalised, text, token, error);
    if (from->general)
        return put_general(tokenizer, text, token, error);
    buf_init(&composed, NORMALISED_MAX);
    buf_init(&spaced, NORMALISED_MAX);
    if (from->nfc)
        unicode_nfc(text, &composed);
    else
        buf_append_bytes(&composed, text);
    if (metaspace(from))
        buf_append_bytes(&spaced, buf_bytes(&composed));
    else
        add_spaces(from, buf_bytes(&composed), from->prepend_space, &spaced);
    enum status status = added_put(&tokenizer->normalised, buf_bytes(&spaced), token, error);
    if (status == STATUS_OK && !from->add_prefix_space && !bytes_equal(buf_bytes(&spaced), text)) {
        /* As it is decoded: with spaces again. */
        buf_clear(&spaced);
        if (!metaspace(from) && from->prepend_space)
            buf_append_u8(&spaced, ' ');
        buf_append_bytes(&spaced, buf_bytes(&composed));
        respell(tokenizer, token.id, buf_bytes(&spaced));
    }
    buf_free(&composed);
    buf_free(&spaced);
    return status;
}

/* What the first normalizer gets: the text itself, or its lower case in `room`. */
static struct bytes lowered(const struct tokenizer *tokenizer, struct bytes text, struct buf *room)
{
    if (!tokenizer->lowers)
        return text;
    buf_clear(room);
    normalize_lowercase(text, room);
    return buf_bytes(room);
}

static enum status build_added(struct tokenizer *tokenizer, struct error *error)
{
    for (uint32_t id = 0; id < tokenizer->vocab->count; id++) {
        const struct vocab_token *token = &tokenizer->vocab->tokens[id];
        bool control = tokenizer_is_control(tokenizer, id);
        if (!control && token->kind != VOCAB_USER_DEFINED)
            continue;
        if (!utf8_valid(token->piece))
            continue; /* no valid text contains it */
        struct added_token added = {.id = id,
                                    .control = control,
                                    .lstrip = token->lstrip,
                                    .rstrip = token->rstrip,
                                    .single_word = token->single_word};
        struct buf room;
        buf_init(&room, NORMALISED_MAX);
        enum status status = token->normalized
                                 ? put_normalised(tokenizer, lowered(tokenizer, token->piece, &room), added, error)
                                 : added_put(&tokenizer->raw, token->piece, added, error);
        buf_free(&room);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}

static enum status build(struct tokenizer *tokenizer, struct error *error)
{
    const struct vocab_tokenizer *from = tokenizer->from;
    for (size_t i = 0; i < from->regexes_count; i++) {
        enum status status = regex_compile(from->regexes[i], &tokenizer->regexes[i], error);
        if (status != STATUS_OK)
            return status;
        tokenizer->regexes_count++;
    }
    enum status status = STATUS_OK;
    if (from->general)
        status = normalizer_new(&from->normalizers, &tokenizer->normalizer, error);
    if (status == STATUS_OK && from->sentencepiece != NULL)
        status = sentencepiece_new(tokenizer->vocab, from, &tokenizer->sentencepiece, error);
    if (status == STATUS_OK && from->general)
        status = pretokenizer_new(&from->pre_tokenizers, &tokenizer->pretokenizer, error);
    if (status == STATUS_OK && from->general)
        status = decoders_new(from, &tokenizer->decoders, error);
    if (status == STATUS_OK)
        status = build_added(tokenizer, error);
    if (status != STATUS_OK)
        return status;
    if (from->model == VOCAB_MODEL_BPE_BYTES || from->model == VOCAB_MODEL_BPE_SPM)
        return bpe_new(tokenizer->vocab, from, &tokenizer->bpe, error);
    return words_new(tokenizer->vocab, from, &tokenizer->words, error);
}

static void build_around(struct tokenizer *tokenizer)
{
    for (size_t side = 0; side < 2; side++) {
        size_t count = 0;
        if (side == 0 && tokenizer->bos_id >= 0)
            tokenizer->around[side][count++] = (uint32_t)tokenizer->bos_id;
        for (size_t i = 0; i < tokenizer->from->around_count[side]; i++)
            tokenizer->around[side][count++] = tokenizer->from->around[side][i];
        tokenizer->around_count[side] = count;
    }
}

enum status tokenizer_new(const struct model_desc *desc, struct tokenizer **out, struct error *error)
{
    if (desc->vocab == NULL || desc->tokenizer.model == VOCAB_MODEL_NONE)
        return error_set(error, STATUS_UNSUPPORTED, "the model has no tokenizer");
    struct tokenizer *tokenizer = mem_new(struct tokenizer);
    tokenizer->vocab = desc->vocab;
    tokenizer->from = &desc->tokenizer;
    tokenizer->bos_id = desc->add_bos ? desc->bos_id : -1;
    tokenizer->lowers = sentence_of(desc)->lowers;
    build_around(tokenizer);
    added_init(&tokenizer->raw);
    added_init(&tokenizer->normalised);
    enum status status = build(tokenizer, error);
    if (status != STATUS_OK) {
        tokenizer_free(tokenizer);
        return status;
    }
    *out = tokenizer;
    return STATUS_OK;
}

void tokenizer_free(struct tokenizer *tokenizer)
{
    if (tokenizer == NULL)
        return;
    workspace_free(atomic_load(&tokenizer->spare));
    for (size_t i = 0; i < tokenizer->regexes_count; i++)
        regex_free(tokenizer->regexes[i]);
    bpe_free(tokenizer->bpe);
    words_free(tokenizer->words);
    for (size_t i = 0; i < tokenizer->respelled_count; i++)
        mem_free((void *)(uintptr_t)tokenizer->respelled[i].piece.data);
    mem_free(tokenizer->respelled);
    normalizer_free(tokenizer->normalizer);
    sentencepiece_free(tokenizer->sentencepiece);
    pretokenizer_free(tokenizer->pretokenizer);
    decoders_free(tokenizer->decoders);
    added_free(&tokenizer->raw);
    added_free(&tokenizer->normalised);
    mem_free(tokenizer);
}

/* ---- encoding, from the last step to the first -------------------------------------------------------------- */

/* The last step of general rules, for one word. */
static enum status encode_word(void *owner, struct bytes word, struct error *error)
{
    struct encoder *encoder = owner;
    const struct tokenizer *tokenizer = encoder->tokenizer;
    bool control = encoder->policy.specials == TOKENIZER_SPECIALS_ALL;
    if (tokenizer->words != NULL)
        return words_encode(tokenizer->words, &encoder->work->words, word, control, encoder->out, error);
    return bpe_encode(tokenizer->bpe, &encoder->work->bpe, word, control, encoder->out);
}

static enum status encode_found(struct encoder *encoder)
{
    const size_t count = encoder->found_count;
    encoder->found_count = 0;
    return bpe_encode_all(encoder->tokenizer->bpe, &encoder->work->bpe, encoder->found, count,
                          encoder->policy.specials == TOKENIZER_SPECIALS_ALL, encoder->out);
}

static enum status encode_if_full(struct encoder *encoder)
{
    return encoder->found_count == BPE_PIECES_MAX ? encode_found(encoder) : STATUS_OK;
}

/* The last regex, where it has a scanner. */
static enum status scan(struct encoder *encoder, const struct pretok_fast *scanner, struct bytes text)
{
    enum status status = STATUS_OK;
    while (status == STATUS_OK && text.length > 0) {
        encoder->found_count += pretok_fast_cut(scanner, &text, encoder->found + encoder->found_count,
                                                BPE_PIECES_MAX - encoder->found_count);
        status = encode_if_full(encoder);
    }
    return status;
}

/* Applies the regexes from `level` on; matches and what lies between them are pieces of their own. */
static enum status split_on(struct encoder *encoder, size_t level, struct bytes piece)
{
    const struct tokenizer *tokenizer = encoder->tokenizer;
    if (piece.length == 0)
        return STATUS_OK;
    if (level == tokenizer->regexes_count) {
        encoder->found[encoder->found_count++] = piece;
        return encode_if_full(encoder);
    }
    const struct pretok_fast *scanner = regex_scanner(tokenizer->regexes[level]);
    if (scanner != NULL && level + 1 == tokenizer->regexes_count)
        return scan(encoder, scanner, piece);
    if (encoder->work->regex == NULL)
        encoder->work->regex = regex_scratch_new();
    struct matches matches;
    size_t done = 0, begin, end; /* everything before `done` is handed on */
    enum status status;
    matches_init(&matches, tokenizer->regexes[level], encoder->work->regex, piece);
    while ((status = matches_next(&matches, &begin, &end, encoder->error)) == STATUS_OK) {
        status = split_on(encoder, level + 1, bytes_of(piece.data + done, begin - done));
        if (status == STATUS_OK)
            status = split_on(encoder, level + 1, bytes_of(piece.data + begin, end - begin));
        if (status != STATUS_OK)
            return status;
        done = end;
    }
    if (status != STATUS_NOT_FOUND)
        return status;
    return split_on(encoder, level + 1, bytes_of(piece.data + done, piece.length - done));
}

/* The piece may be forgotten behind the call. */
static enum status split(struct encoder *encoder, struct bytes piece)
{
    const enum status status = split_on(encoder, 0, piece);
    return status == STATUS_OK ? encode_found(encoder) : status;
}

static enum status pretokenize(struct encoder *encoder, struct bytes piece, bool first)
{
    const struct vocab_tokenizer *from = encoder->tokenizer->from;
    if (piece.length == 0)
        return STATUS_OK;
    if (from->general)
        return pretokenizer_run(encoder->tokenizer->pretokenizer, &encoder->work->pretokenize, piece, first,
                                encode_word, encoder, encoder->error);
    if (metaspace(from)) {
        bool marked = piece.data[0] == ' ' ||
                      (piece.length >= sizeof SPACE_MARK && memcmp(piece.data, SPACE_MARK, sizeof SPACE_MARK) == 0);
        bool prepend = from->prepend_space && !marked && (first || !from->prepend_first_only);
        struct buf *spaced = &encoder->work->prefixed;
        buf_clear(spaced);
        add_spaces(from, piece, prepend, spaced);
        return split(encoder, buf_bytes(spaced));
    }
    if (from->add_prefix_space && piece.data[0] != ' ') {
        struct buf *prefixed = &encoder->work->prefixed;
        buf_clear(prefixed);
        buf_append_u8(prefixed, ' ');
        buf_append_bytes(prefixed, piece);
        return split(encoder, buf_bytes(prefixed));
    }
    return split(encoder, piece);
}

/* The client's spans in a normalised piece whose only changes are the spaces that add_spaces made: every space in
 * front of a place moves it by what U+2581 is longer. */
static size_t map_spans(struct encoder *encoder, size_t at, struct bytes piece, size_t prepended)
{
    struct workspace *work = encoder->work;
    const struct added_policy *policy = &encoder->policy;
    size_t growth =
        encoder->tokenizer->from->escape_spaces && !metaspace(encoder->tokenizer->from) ? sizeof SPACE_MARK - 1 : 0;
    size_t count = 0, walked = 0, moved = prepended;
    for (size_t i = 0; i < policy->spans_count; i++) {
        size_t begin = MAX_OF(policy->spans[i].begin, at), end = MIN_OF(policy->spans[i].end, at + piece.length);
        if (begin >= end)
            continue;
        ARRAY_RESERVE(work->spans, work->spans_capacity, count + 1);
        struct span *span = &work->spans[count++];
        for (; walked < begin - at; walked++)
            moved += piece.data[walked] == ' ' ? growth : 0;
        span->begin = walked + moved;
        for (; walked < end - at; walked++)
            moved += piece.data[walked] == ' ' ? growth : 0;
        span->end = walked + moved;
    }
    return count;
}

/* The policy for normalised added tokens of a piece. A composed piece counts as the client's as a whole if any of it
 * does: that is stricter than need be and never lets a control token be forged. */
static struct added_policy normalised_policy(struct encoder *encoder, struct bytes piece, bool composed,
                                             size_t prepended)
{
    struct added_policy policy = encoder->policy;
    if (policy.specials != TOKENIZER_SPECIALS_SPANS)
        return policy;
    policy.spans_count = map_spans(encoder, (size_t)(piece.data - encoder->text.data), piece, prepended);
    policy.spans = encoder->work->spans;
    if (composed && policy.spans_count > 0)
        policy.specials = TOKENIZER_SPECIALS_NONE;
    return policy;
}

/* A normalised piece: its added tokens, and what lies between them. */
static enum status encode_normalised(struct encoder *encoder, struct bytes text, const struct added_policy *policy,
                                     bool first)
{
    struct added_match match;
    size_t done = 0;
    if (text.length == 0)
        return STATUS_OK;
    while (added_find(&encoder->tokenizer->normalised, policy, text, done, &match)) {
        enum status status = pretokenize(encoder, bytes_of(text.data + done, match.begin - done), first && done == 0);
        if (status == STATUS_OK)
            status = ids_push(encoder->out, match.id);
        if (status != STATUS_OK)
            return status;
        done = match.end;
    }
    return pretokenize(encoder, bytes_of(text.data + done, text.length - done), first && done == 0);
}

static enum status normalise_general(struct encoder *encoder, struct bytes piece)
{
    const struct tokenizer *tokenizer = encoder->tokenizer;
    struct bytes text = lowered(tokenizer, piece, &encoder->work->lowered);
    bool first = piece.data == encoder->text.data;
    if (tokenizer->sentencepiece != NULL) {
        struct buf *out = &encoder->work->composed;
        buf_clear(out);
        sentencepiece_normalise(tokenizer->sentencepiece, text, out);
        if (out->overflow)
            return error_set(encoder->error, STATUS_LIMIT, "the text is too long once normalised");
        return encode_normalised(encoder, buf_bytes(out), &encoder->policy, first);
    }
    enum status status =
        normalizer_run(tokenizer->normalizer, &encoder->work->normalize, text, &text, &first, encoder->error);
    if (status != STATUS_OK)
        return status;
    struct added_policy policy = encoder->policy;
    if (tokenizer->normalised.tokens_count > 0)
        policy = normalised_policy(encoder, piece, !bytes_equal(piece, text), 0);
    return encode_normalised(encoder, text, &policy, first);
}

/* A piece between raw added tokens. */
static enum status normalise(struct encoder *encoder, struct bytes piece)
{
    const struct tokenizer *tokenizer = encoder->tokenizer;
    const struct vocab_tokenizer *from = tokenizer->from;
    struct workspace *work = encoder->work;
    if (piece.length == 0)
        return STATUS_OK;
    if (from->general)
        return normalise_general(encoder, piece);
    bool first = piece.data == encoder->text.data;
    bool prepend = !metaspace(from) && from->prepend_space && (first || !from->prepend_first_only);
    struct bytes text = lowered(tokenizer, piece, &work->lowered);
    bool compose = from->nfc && !unicode_nfc_quick(text);
    if (compose) {
        buf_clear(&work->composed);
        unicode_nfc(text, &work->composed);
        text = buf_bytes(&work->composed);
    }
    if (!metaspace(from) && (prepend || from->escape_spaces)) {
        buf_clear(&work->spaced);
        add_spaces(from, text, prepend, &work->spaced);
        text = buf_bytes(&work->spaced);
    }
    if (tokenizer->normalised.tokens_count == 0)
        return pretokenize(encoder, text, first);
    size_t prepended = prepend ? (from->escape_spaces ? sizeof SPACE_MARK : 1) : 0;
    struct added_policy policy = normalised_policy(encoder, piece, compose || tokenizer->lowers, prepended);
    return encode_normalised(encoder, text, &policy, first);
}

static void add_mark(struct encoder *encoder, const struct added_match *match)
{
    struct tokenizer_marks *marks = encoder->marks;
    if (marks == NULL || marks->count == TOKENIZER_MARKS_MAX)
        return;
    ARRAY_RESERVE(marks->data, marks->capacity, marks->count + 1);
    size_t seen = marks->count > 0 ? MAX_OF(marks->data[marks->count - 1].seen, match->seen) : match->seen;
    marks->data[marks->count++] =
        (struct tokenizer_mark){.end = match->end, .ids = encoder->out->count, .seen = MAX_OF(seen, match->end)};
}

static size_t marked_end(const struct tokenizer_marks *marks)
{
    return marks == NULL || marks->count == 0 ? 0 : marks->data[marks->count - 1].end;
}

static enum status encode_valid(struct encoder *encoder, struct bytes text)
{
    struct added_match match;
    size_t done = marked_end(encoder->marks);
    encoder->text = text;
    while (added_find(&encoder->tokenizer->raw, &encoder->policy, text, done, &match)) {
        enum status status = normalise(encoder, bytes_of(text.data + done, match.begin - done));
        if (status == STATUS_OK)
            status = ids_push(encoder->out, match.id);
        if (status != STATUS_OK)
            return status;
        done = match.end;
        add_mark(encoder, &match);
    }
    return normalise(encoder, bytes_of(text.data + done, text.length - done));
}

enum status tokenizer_encode_on(const struct tokenizer *tokenizer, struct bytes text, enum tokenizer_specials specials,
                                const struct span *spans, size_t spans_count, struct tokenizer_marks *marks,
                                struct ids *out, struct error *error)
{
    if (text.length > TEXT_MAX)
        return error_set(error, STATUS_LIMIT, "a text of %zu bytes is longer than %d", text.length, TEXT_MAX);
    if (text.length == 0)
        text = BYTES_LITERAL(""); /* so that no place in it is computed from NULL */
    size_t known = marked_end(marks);
    CHECK(known <= text.length);
    bool valid = utf8_valid(bytes_of(text.data + known, text.length - known));
    if (!valid && (specials == TOKENIZER_SPECIALS_SPANS || marks != NULL))
        return error_set(error, STATUS_INVALID, "the text is not valid UTF-8");
    struct encoder encoder = {
        .tokenizer = tokenizer,
        .policy = {.specials = specials, .spans = spans, .spans_count = spans_count},
        .out = out,
        .error = error,
        .work = workspace_take(tokenizer),
        .marks = valid ? marks : NULL, /* they are places in the text as it came */
    };
    if (tokenizer->sentencepiece != NULL && specials == TOKENIZER_SPECIALS_ALL)
        encoder.policy.specials = TOKENIZER_SPECIALS_NONE; /* its library never finds control pieces in a text */
    if (!valid) {
        buf_clear(&encoder.work->replaced);
        utf8_replace(text, &encoder.work->replaced);
        text = buf_bytes(&encoder.work->replaced);
    }
    if (error != NULL)
        error->text[0] = '\0';
    enum status status = encode_valid(&encoder, text);
    workspace_return(tokenizer, encoder.work);
    if (status == STATUS_LIMIT && (error == NULL || error->text[0] == '\0'))
        return error_set(error, STATUS_LIMIT, "the text has more than %zu tokens", out->max);
    return status;
}

enum status tokenizer_encode(const struct tokenizer *tokenizer, struct bytes text, enum tokenizer_specials specials,
                             const struct span *spans, size_t spans_count, struct ids *out, struct error *error)
{
    return tokenizer_encode_on(tokenizer, text, specials, spans, spans_count, NULL, out, error);
}

static enum status push_around(const struct tokenizer *tokenizer, size_t side, struct ids *out, struct error *error)
{
    for (size_t i = 0; i < tokenizer->around_count[side]; i++) {
        enum status status = ids_push(out, tokenizer->around[side][i]);
        if (status != STATUS_OK)
            return error_set(error, status, "the text has more than %zu tokens", out->max);
    }
    return STATUS_OK;
}

enum status tokenizer_encode_prompt(const struct tokenizer *tokenizer, struct bytes text, struct ids *out,
                                    struct error *error)
{
    return tokenizer_encode_around(tokenizer, text, TOKENIZER_SPECIALS_NONE, out, error);
}

enum status tokenizer_encode_around(const struct tokenizer *tokenizer, struct bytes text,
                                    enum tokenizer_specials specials, struct ids *out, struct error *error)
{
    enum status status = push_around(tokenizer, 0, out, error);
    if (status == STATUS_OK)
        status = tokenizer_encode(tokenizer, text, specials, NULL, 0, out, error);
    return status == STATUS_OK ? push_around(tokenizer, 1, out, error) : status;
}

size_t tokenizer_around(const struct tokenizer *tokenizer, bool behind, const uint32_t **ids)
{
    *ids = tokenizer->around[behind];
    return tokenizer->around_count[behind];
}
