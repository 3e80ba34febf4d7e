/* model/vocab: a vocabulary: id → (bytes, kind, score), and how text becomes ids, as data.
 *
 * Made from tokenizer.json or from a GGUF's metadata by model/; text/tokenizer/tokenizer builds its machines from it.
 * For byte-level vocabularies `piece` is the text as the file spells it (the GPT-2 alphabet) and `bytes` what it stands
 * for. Immutable. */
#ifndef SHOAL_MODEL_VOCAB_H
#define SHOAL_MODEL_VOCAB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum vocab_kind {
    VOCAB_NORMAL,
    VOCAB_BYTE,         /* <0xNN> of byte fallback: bytes is that one byte */
    VOCAB_USER_DEFINED, /* added, not special: matches in client text (<tool_call>) */
    VOCAB_CONTROL,      /* added, special: never matches in client text (<|im_end|>) */
    VOCAB_UNKNOWN,
    VOCAB_UNUSED /* a hole, or an id beyond the tokenizer's */
};

struct vocab_token {
    struct bytes piece; /* as the file spells it */
    struct bytes bytes; /* what it adds to the text; empty for CONTROL and UNUSED */
    float score;
    uint8_t kind;                                 /* enum vocab_kind */
    bool lstrip, rstrip, single_word, normalized; /* of added tokens */
    bool in_model;                                /* the model's own vocabulary has it, too (general rules only) */
};

struct vocab {
    struct vocab_token *tokens;
    size_t count;
};

/* token of id, or NULL when out of range */
const struct vocab_token *vocab_token(const struct vocab *vocab, uint32_t id);

struct vocab_merge {
    uint32_t left, right, merged; /* ids; the rank is the index */
};

enum vocab_model {
    VOCAB_MODEL_NONE,
    VOCAB_MODEL_BPE_BYTES,
    VOCAB_MODEL_BPE_SPM,
    VOCAB_MODEL_UNIGRAM,
    VOCAB_MODEL_WORDPIECE,
    VOCAB_MODEL_WORDLEVEL
};

/* One step of a pipeline, as tokenizer.json names it. */
enum vocab_rule_kind {
    /* normalizers */
    RULE_NFC,
    RULE_NFD,
    RULE_NFKC,
    RULE_NFKD,
    RULE_LOWERCASE,
    RULE_STRIP_ACCENTS,
    RULE_STRIP_ENDS,      /* left, right */
    RULE_REPLACE,         /* pattern (a regex or a text) by content; a decoder too */
    RULE_PREPEND,         /* content */
    RULE_PRECOMPILED,     /* content: SentencePiece's compiled map */
    RULE_BERT_NORMALIZER, /* clean, chinese, accents, lower */
    RULE_NMT,
    RULE_BYTES_AS_CHARACTERS, /* the ByteLevel normalizer: every byte as a character of GPT-2's alphabet */
    /* pre-tokenizers */
    RULE_BYTE_LEVEL, /* prepend: a space in front; pattern: GPT-2's regex, or none */
    RULE_SPLIT,      /* pattern, behaviour, invert */
    RULE_METASPACE,  /* content: the mark; prepend, first_only, split; a decoder too */
    RULE_WHITESPACE,
    RULE_WHITESPACE_SPLIT,
    RULE_PUNCTUATION, /* behaviour */
    RULE_DIGITS,      /* individual: by behaviour ISOLATED, else CONTIGUOUS */
    RULE_BERT_PRETOKENIZER,
    RULE_DELIMITER,    /* content: one character */
    RULE_FIXED_LENGTH, /* count characters */
    RULE_SCRIPTS,      /* a piece ends where the script changes */
    /* decoders */
    RULE_DECODE_BYTE_LEVEL,
    RULE_BYTE_FALLBACK,
    RULE_FUSE,
    RULE_STRIP,     /* content: one character; up to `count` of it in front, `count_behind` behind */
    RULE_WORDPIECE, /* content: the prefix; clean */
    RULE_SUFFIX,    /* BPEDecoder: content becomes a space */
    RULE_CTC        /* pattern: the pad token, content: the word delimiter; clean */
};

/* What becomes of a pattern's matches. */
enum vocab_behaviour {
    SPLIT_REMOVED,
    SPLIT_ISOLATED,
    SPLIT_MERGED_WITH_PREVIOUS,
    SPLIT_MERGED_WITH_NEXT,
    SPLIT_CONTIGUOUS
};

struct vocab_rule {
    enum vocab_rule_kind kind;
    enum vocab_behaviour behaviour;
    struct bytes pattern, content;
    bool regex; /* what `pattern` is */
    bool invert, prepend, first_only, split, left, right, clean, chinese, accents, lower;
    uint32_t count, count_behind;
};

struct vocab_rules {
    struct vocab_rule *list;
    size_t count;
};

/* How the pieces between added tokens are made, in a form both sources can fill. */
struct vocab_tokenizer {
    enum vocab_model model;
    struct vocab_merge *merges; /* BPE; for SPM from GGUF there are none: scores rank the merges */
    size_t merges_count;
    bool merge_by_score; /* SPM from a GGUF: the pair with the higher score of the merged token first */
    bool byte_fallback;
    bool fuse_unk;
    bool ignore_merges; /* a whole pre-token that is in the vocabulary is taken as it is */
    int32_t unk_id;     /* -1: none */
    /* Normalisation, in this order: NFC, then prepend, then replacement of spaces by U+2581. */
    bool nfc;
    bool prepend_space; /* SPM: U+2581 in front; `prepend_first_only`: only at the very start of the text */
    bool prepend_first_only;
    bool prepend_unless_space; /* Metaspace: nothing is put in front of what begins with a space or U+2581 */
    bool escape_spaces;        /* " " → U+2581 */
    bool metaspace;        /* prepend and escape are the pre-tokeniser's (Metaspace): they come behind the normalised
                            * added tokens, and nothing is prepended where a space or U+2581 stands already */
    bool add_prefix_space; /* ByteLevel's add_prefix_space */
    /* Pre-tokenisation: regexes applied one after the other, each splitting what the last one left (isolated, matches
     * and gaps are both pieces). Sources are PCRE2-compatible with UTF and UCP. Empty: none. */
    struct bytes regexes[8];
    size_t regexes_count;
    /* Any other tokenizer: its steps one by one, instead of the fields of normalisation and pre-tokenisation. Then BPE
     * is VOCAB_MODEL_BPE_SPM over the pieces as the file spells them. */
    bool general;
    struct vocab_rules normalizers, pre_tokenizers, decoders;
    /* A SentencePiece model: its normaliser in one rule (content: the compiled map; prepend: a space in front; clean:
     * runs of spaces become one; split: spaces become U+2581; pattern: what an unknown token decodes to). Scores add up
     * in single precision, and control tokens never match a text. NULL: none. */
    const struct vocab_rule *sentencepiece;
    bool no_decoder;              /* tokens are joined with spaces */
    double *scores;               /* Unigram: by id */
    struct bytes continuing;      /* WordPiece, BPE: what begins a token inside of a word */
    struct bytes word_end;        /* BPE: what ends a word's last token */
    uint32_t word_characters_max; /* WordPiece: longer words are unknown */
    uint32_t around[2][4];        /* ids that a prompt gets in front and behind, besides BOS */
    size_t around_count[2];
    uint32_t between[2]; /* ids that separate a pair of texts, which has those around it, too */
    size_t between_count;
    uint32_t second_type; /* the token type of all that follows them; what comes before has type 0 */
    /* Decoding. */
    bool strip_leading_space; /* the decoder drops one space at the very start */
    char source_name[64];     /* tokenizer.json, or gguf's tokenizer.ggml.model/pre, for messages */
};

#endif
