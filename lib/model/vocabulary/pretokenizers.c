/* pretokenizers: see pretokenizers.h. The rules are those of the models' own tokenizers (GPT-2's encoder, Llama 3's
 * and Qwen 2's tokenizer.json), in the form in which llama.cpp's vocabularies mean them. */
#include "model/vocabulary/pretokenizers.h"

#include "base/check.h"

#define CONTRACTIONS          "'s|'t|'re|'ve|'m|'ll|'d"
#define CONTRACTIONS_ANY_CASE "'[sS]|'[tT]|'[rR][eE]|'[vV][eE]|'[mM]|'[lL][lL]|'[dD]"
#define WORDS                 " ?\\p{L}+| ?\\p{N}+| ?[^\\s\\p{L}\\p{N}]+"
#define GPT2                  CONTRACTIONS "|" WORDS "|\\s+(?!\\S)|\\s+"
/* These differ in how many digits stay together, and in whether punctuation takes the line's end with it. */
#define WORDS_AND_LINES(digits, marks)                                                                                 \
    CONTRACTIONS_ANY_CASE "|[^\\r\\n\\p{L}\\p{N}]?\\p{L}+|" digits "|" marks "|\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+"
#define MARKS_AND_END " ?[^\\s\\p{L}\\p{N}]+[\\r\\n]*"
#define LLAMA3        WORDS_AND_LINES("\\p{N}{1,3}", MARKS_AND_END)
#define QWEN2         WORDS_AND_LINES("\\p{N}", MARKS_AND_END)
#define SEED          WORDS_AND_LINES("\\p{N}", " ?[^\\s\\p{L}\\p{N}\\r\\n]+")
#define DIGIT         "\\p{N}"
/* Qwen 2's, but combining marks belong to words. */
#define QWEN35                                                                                                         \
    CONTRACTIONS_ANY_CASE "|[^\\r\\n\\p{L}\\p{N}]?[\\p{L}\\p{M}]+|" DIGIT "| ?[^\\s\\p{L}\\p{M}\\p{N}]+[\\r\\n]*"      \
                          "|\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+"
/* Words whose capitals come first: OpenAI's o200k and Mistral's Tekken, where any letter but an ASCII one of the other
 * case counts for both. */
#define CAPITAL "(?:(?![a-z])\\p{L})"
#define SMALL   "(?:(?![A-Z])\\p{L})"
#define CASED_WORDS(behind, digits)                                                                                    \
    "[^\\r\\n\\p{L}\\p{N}]?" CAPITAL "*" SMALL "+" behind "|[^\\r\\n\\p{L}\\p{N}]?" CAPITAL "+" SMALL "*" behind       \
    "|" digits "| ?[^\\s\\p{L}\\p{N}]+[\\r\\n/]*|\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+"
#define TEKKEN CASED_WORDS("", "\\p{N}")
#define GPT4O  CASED_WORDS("(?:" CONTRACTIONS_ANY_CASE ")?", "\\p{N}{1,3}")
/* Kimi: runs of ideographs, then words as in o200k, but without ideographs. */
#define KIMI_CAPITAL       "[\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{M}&&[^\\p{Han}]]"
#define KIMI_SMALL         "[\\p{Ll}\\p{Lm}\\p{Lo}\\p{M}&&[^\\p{Han}]]"
#define KIMI_WORD(letters) "[^\\r\\n\\p{L}\\p{N}]?" letters "(?:" CONTRACTIONS_ANY_CASE ")?|"
#define KIMI                                                                                                           \
    "[\\p{Han}]+|" KIMI_WORD(KIMI_CAPITAL "*" KIMI_SMALL "+")                                                          \
        KIMI_WORD(KIMI_CAPITAL "+" KIMI_SMALL "*") "\\p{N}{1,3}|" MARKS_AND_END "|\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+"
/* DeepSeek: ideographs and kana, or ideographs, Hangul and what the class of its first models has between them. */
#define EAST_ASIAN_RUN "[\\x{4e00}-\\x{9fa5}\\x{800}-\\x{4e00}\\x{ac00}-\\x{d7ff}]+"
#define HAN_KANA_RUN   "[\\x{4e00}-\\x{9fa5}\\x{3040}-\\x{309f}\\x{30a0}-\\x{30ff}]+"
#define DEEPSEEK3                                                                                                      \
    "[!-/:-@\\[-`{-~][A-Za-z]+|[^\\r\\n\\p{L}\\p{P}\\p{S}]?[\\p{L}\\p{M}]+| ?[\\p{P}\\p{S}]+[\\r\\n]*"                 \
    "|\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+"
/* DeepSeek's first models: letters that have a case, as an older Unicode knew them, and punctuation of two widths. */
#define LATER_CASED                                                                                                    \
    "[\\x{560}-\\x{588}\\x{10c7}-\\x{10ff}\\x{1c80}-\\x{1c88}\\x{2d00}-\\x{2d2d}\\x{a790}-\\x{a7fa}"                   \
    "\\x{ab30}-\\x{ab68}\\x{10570}-\\x{105bb}\\x{16e40}-\\x{16e7f}\\x{1d400}-\\x{1df1e}]"
#define CASED_RUN "\\s?(?:(?!" LATER_CASED ")[\\p{Lu}\\p{Ll}\\p{Lt}])+"
#define MARKS_RUN "\\s?[!-/:-~\\x{ff01}-\\x{ff0f}\\x{ff1a}-\\x{ff5e}\\x{2018}-\\x{201f}\\x{3000}-\\x{3002}]+"
/* BLOOM: words end at white space and sentence punctuation of several scripts. */
#define BLOOM " ?[^(\\s|.,!?\\x{2026}\\x{3002}\\x{ff0c}\\x{3001}\\x{964}\\x{6d4}\\x{60c})]+"

/* SuperBPE: digits that threes fill to their end, with what follows up to the next such; then each three of them. */
#define THREES        "(?:\\d{3})++(?!\\d)"
#define THREE_OF_MORE "\\d{3}(?=\\d)"

const char pretokenizer_gpt2[] = GPT2;
const char pretokenizer_threes_slow[] = "(?=(\\d{3})+(?!\\d))";
static const char cased_run[] = CASED_RUN;
static const char from_threes[] = THREES "(?:(?!" THREES ").)*";
const char *const pretokenizer_threes[2] = {from_threes, THREE_OF_MORE};

static const struct pretokenizer table[] = {
    {"default", {"[\\p{P}\\$\\+<=>\\^~\\|]+", GPT2, "\\p{N}+", "[0-9][0-9][0-9]"}, false, false},
    {"gpt-2", {GPT2}, false, false},
    {"phi-2", {GPT2}, false, false},
    {"mpt", {GPT2}, false, false},
    {"olmo", {GPT2}, false, false},
    {"gigachat", {GPT2}, false, false},
    {"exaone4", {GPT2}, false, false},
    {"mellum", {GPT2}, false, false},
    {"a.x-4.0", {GPT2}, false, false},
    {"jais", {GPT2}, false, false},
    {"trillion", {GPT2}, false, false},
    {"granite-docling", {GPT2}, false, false},
    {"falcon", {"[\\p{P}\\$\\+<=>\\^~\\|`]+", GPT2, "[0-9][0-9][0-9]"}, false, false},
    {"smollm", {DIGIT, GPT2}, false, false},
    {"starcoder", {DIGIT, GPT2}, false, false},
    {"refact", {DIGIT, GPT2}, false, false},
    {"command-r", {DIGIT, GPT2}, false, false},
    {"codeshell", {DIGIT, GPT2}, false, false},
    {"exaone", {DIGIT, GPT2}, false, false},
    {"minerva-7b", {DIGIT, GPT2}, false, false},
    {"llama3", {LLAMA3}, true, true},
    {"llama-v3", {LLAMA3}, true, true},
    {"llama-bpe", {LLAMA3}, true, true},
    {"falcon3", {LLAMA3}, true, true},
    {"falcon-h1", {LLAMA3}, true, true},
    {"midm-2.0", {LLAMA3}, true, true},
    {"lfm2", {LLAMA3}, true, true},
    {"smaug-bpe", {LLAMA3}, false, false},
    {"dbrx", {LLAMA3}, false, false},
    {"qwen2", {QWEN2}, false, false},
    {"qwen35", {QWEN35}, false, false},
    {"deepseek-r1-qwen", {QWEN2}, false, false},
    {"stablelm2", {QWEN2}, false, false},
    {"kormo", {QWEN2}, false, false},
    {"megrez", {QWEN2}, false, false},
    {"hunyuan", {QWEN2}, false, false},
    {"grok-2", {QWEN2}, false, false},
    {"seed-coder", {SEED}, false, false},
    {"chatglm-bpe", {LLAMA3}, false, false},
    {"glm4", {LLAMA3}, false, false},
    {"tekken", {TEKKEN}, true, true},
    {"pixtral", {TEKKEN}, true, true},
    {"gpt-4o", {GPT4O}, false, false},
    {"llama4", {GPT4O}, false, false},
    {"minimax-m2", {GPT4O}, false, false},
    {"kimi-k2", {KIMI}, true, false},
    {"superbpe", {"\\p{N}+", from_threes, THREE_OF_MORE}, false, false},
    {"deepseek-llm", {"[\\r\\n]", cased_run, MARKS_RUN, "\\s+$", EAST_ASIAN_RUN, "\\p{N}+"}, false, false},
    {"deepseek-coder", {"[\\r\\n]", "\\s?\\p{L}+", "\\s?\\p{P}+", EAST_ASIAN_RUN, DIGIT}, false, false},
    {"deepseek-v3", {"\\p{N}{1,3}", HAN_KANA_RUN, DEEPSEEK3}, false, false},
    {"hunyuan-dense", {"\\p{N}{1,3}", HAN_KANA_RUN, DEEPSEEK3}, false, false},
    {"bloom", {BLOOM}, false, false},
    {"gpt3-finnish", {BLOOM}, false, false},
    {"poro-chat", {BLOOM}, false, false},
    {"viking", {BLOOM, DIGIT}, false, false},
};

const struct pretokenizer *pretokenizer_find(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(table); i++) {
        if (bytes_equal(name, bytes_of_text(table[i].name)))
            return &table[i];
    }
    return NULL;
}

const struct pretokenizer *pretokenizer_at(size_t index)
{
    return index < COUNT_OF(table) ? &table[index] : NULL;
}
