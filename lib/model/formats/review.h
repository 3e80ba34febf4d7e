/* model/formats/review: names what a model's or an adapter's folder has and shoal does not follow.
 *
 * The readers refuse unknown tensors, and the values of their own keys that they can't compute. This covers the other keys
 * and files, by the table in review_table.c. Commands call it when they are given a folder. Engines don't, and routers only
 * warn, so a new entry never stops a deployed model. */
#ifndef SHOAL_MODEL_FORMATS_REVIEW_H
#define SHOAL_MODEL_FORMATS_REVIEW_H

#include "model/desc.h"

enum { REVIEW_WARNINGS_MAX = 24 };

#define REVIEW_TWO_SETS_OF_WEIGHTS                                                                                     \
    "there are two sets of weights, model.safetensors and the shards of model.safetensors.index.json: remove the set " \
    "that is left over, if need be from a copy of the folder"

struct review {
    struct error refusal; /* of what is known to change the output; its status is OK if there is none */
    struct error warnings[REVIEW_WARNINGS_MAX];
    size_t warnings_count;
};

/* Reviews the model's folder, or else that of an `adapter` for it; a GGUF has no findings. `desc` needs no weights, and is
 * NULL if an adapter's base can't be read. `is_foreign`: another program computes, so only what routers read counts. */
void review_folder(const struct model_desc *desc, const char *adapter, bool is_foreign, struct review *out);

/* Lists have patterns for fnmatch, with spaces between them. A key whose value is null or empty needs no entry. */
struct review_row {
    const char *files;
    const char *objects; /* keys of objects with more of the same keys */
    const char *used, *harmless;
    /* Known to change the output, unless `neutral` has the KEY=VALUE or MODEL_TYPE:KEY=VALUE. `refused` may have those
     * forms, too. What is only `ignored` gets a warning. */
    const char *refused, *ignored, *neutral;
    const char *cure; /* of a refusal; NULL: another engine */
    bool is_for_routers;
};
extern const struct review_row review_rows[]; /* ends with one that has no files */
/* The names of files that can affect output, and those among them that are used or harmless but have no row. */
extern const char review_telling_files[], review_known_files[];

#endif
