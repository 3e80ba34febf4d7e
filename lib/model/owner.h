/* model/owner: what a description owns behind its back: mappings of the files and one arena for everything else.
 *
 * Private to model/. Readers fill a description through these calls; model_close returns all of it at once, so no
 * reader frees anything on its error paths. */
#ifndef SHOAL_MODEL_OWNER_H
#define SHOAL_MODEL_OWNER_H

#include "base/arena.h"
#include "base/bytes.h"
#include "base/status.h"
#include "model/desc.h"

/* What a description's arena may grow to. Vocabularies are bounded by MODEL_VOCAB_MAX and by the file, so only a
 * broken reader could get there. */
#define MODEL_ARENA_MAX ((size_t)1 << 30)

enum { MODEL_VOCAB_MAX = 1 << 20, MODEL_MERGES_MAX = 1 << 22, MODEL_LAYERS_MAX = 512 };
enum { MODEL_FFN_MAX = 1 << 20, MODEL_HEADS_MAX = 1024, MODEL_HEAD_DIM_MAX = 1024 };

struct desc_range {
    const char *name;
    size_t value, min, max;
};

/* A description that desc_new made, with what only the readers need to know. */
struct desc_draft {
    struct model_desc desc;
    size_t shared_ffn;    /* of a shared expert; 0: there is none, or it is the layer's own dense part */
    bool keys_are_values; /* layers without a window have ROLE_K as their ROLE_V, too */
};

static inline struct desc_draft *desc_draft(struct model_desc *desc)
{
    return (struct desc_draft *)desc;
}

struct model_desc *desc_new(void); /* empty, without layers; bos_id and unk_id are -1 */
struct arena *desc_arena(struct model_desc *desc);
/* Maps a file for as long as the description lives. */
MUST_CHECK enum status desc_map(struct model_desc *desc, const char *path, struct bytes *out, struct error *error);
/* A copy with a zero behind it; zeros inside stay (the length counts). NULL when the arena is exhausted. */
const char *desc_text(struct model_desc *desc, struct bytes text);
/* LIMIT for the first size that is outside its range. */
MUST_CHECK enum status desc_check_ranges(const struct desc_range *ranges, size_t count, struct error *error);
/* Hyper-parameters within what shoal runs, and consistent with each other; allocates the (empty) layers, and one for a
 * prediction head. */
MUST_CHECK enum status desc_check(struct model_desc *desc, struct error *error);
/* The part of desc_check that is about rotations: for a reader that learns of one later. */
MUST_CHECK enum status desc_check_ropes(const struct model_desc *desc, struct error *error);
/* What a layer's tokens see back (desc.h), and the rotation that goes with it. */
void desc_set_window(struct model_desc *desc, size_t layer, size_t window);
/* The same for all layers from `first` on, but for the last of each `period`; 0: for none. */
void desc_set_windows(struct model_desc *desc, size_t window, size_t first, size_t period);
/* Makes all layers recurrent but for the last of each `period`; 0: all. */
void desc_set_recurrent(struct model_desc *desc, size_t period);
/* A layer that knows no positions. */
void desc_set_still(struct model_desc *desc, size_t layer);
/* Adds to the set of ids that end generation; the same id twice is one. */
MUST_CHECK enum status desc_add_eos(struct model_desc *desc, uint64_t id, struct error *error);
/* Special ids within the vocabulary, tokenizer within the embedding; adds the tokens that end a turn by their names;
 * fills up the vocabulary with unused ids. */
MUST_CHECK enum status desc_check_vocab(struct model_desc *desc, struct error *error);
void desc_hash(struct model_desc *desc); /* fills desc->hash from what is there */
MUST_CHECK enum status desc_no_memory(struct error *error);

#endif
