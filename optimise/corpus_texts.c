/* optimise/corpus_texts.c: the built-in texts of corpus.h. */
#include "optimise/corpus.h"

struct bytes corpus_calibration(void)
{
    static const uint8_t text[] = {
#embed "texts/calibration.jsonl"
    };
    return bytes_of(text, sizeof(text));
}

struct bytes corpus_held_out(void)
{
    static const uint8_t text[] = {
#embed "texts/held_out.jsonl"
    };
    return bytes_of(text, sizeof(text));
}
