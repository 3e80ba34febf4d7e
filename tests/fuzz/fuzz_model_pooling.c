/* Fuzzes model/formats/pooling: any files of sentence-transformers give steps that fit each other, or a reason. */
#include "base/check.h"
#include "model/formats/pooling.h"
#include "model/owner.h"
#include "model/sentence.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_as(const struct json *files, enum model_pooling pooling, bool is_legacy)
{
    struct model_desc *desc = desc_new();
    struct error error = {0};
    desc->pooling = pooling;
    desc->hidden = 8;
    if (pooling_read(files, &(struct model_options){.is_legacy = is_legacy}, desc, &error) == STATUS_OK) {
        const struct sentence *sentence = sentence_of(desc);
        for (size_t i = 0; i < sentence->steps_count; i++)
            CHECK(sentence->steps[i].inputs == (i > 0 ? sentence->steps[i - 1].outputs : desc->hidden));
        CHECK(sentence->dimensions <= model_vector_length(desc));
        CHECK(!is_legacy || sentence_fault(desc, false) == NULL);
    } else {
        CHECK(error.text[0] != '\0');
    }
    model_close(desc);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct json *files = NULL;
    if (json_parse(bytes_of(data, size), &files, &(struct error){0}) != STATUS_OK)
        return 0;
    read_as(files, MODEL_POOLING_NONE, false);
    read_as(files, MODEL_POOLING_MEAN, true);
    read_as(files, MODEL_POOLING_SCORE, false);
    json_free(files);
    return 0;
}
