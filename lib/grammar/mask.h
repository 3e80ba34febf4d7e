/* grammar/mask: token masks of a machine's states, made by walking the vocabulary's tries, and kept.
 *
 * The work for one mask is bounded: where an ambiguous grammar keeps a state in hundreds of ways, each looked at costs
 * its weight out of MASK_BUDGET; when that is spent, longer tokens are left out. One-byte tokens never are, so all that
 * the grammar allows can still be written. A schema of 64 KiB spends 40,000 at most, as far as is known.
 *
 * Masks are kept per representative state (machine_ahead) in slots that are reused round robin. Making one may fill the
 * machine; then everything but pinned states is forgotten, masks included, and the walk goes on. Not thread-safe. */
#ifndef SHOAL_GRAMMAR_MASK_H
#define SHOAL_GRAMMAR_MASK_H

#include "grammar/automaton/machine.h"
#include "grammar/vocab.h"

enum { MASK_BUDGET = 1 << 17, MASK_WEIGHT_LIGHT = 16 /* states up to this are free */ };

struct mask_slot {
    uint32_t state; /* 0: empty */
    uint32_t allowed;
    uint32_t *bits;
};

struct masks {
    const struct grammar_vocab *vocab;
    const struct program *program;
    struct machine *machine;
    struct mask_slot *slots; /* from 1 */
    uint32_t slots_count, slots_max, hand;
    uint32_t budget;              /* left for the mask that is being made */
    uint8_t classes[SLICES][256]; /* those that have a byte of the slice */
    uint32_t classes_count[SLICES];
};

void masks_init(struct masks *masks, const struct grammar_vocab *vocab, const struct program *program,
                struct machine *machine, size_t bytes_max);
size_t masks_bytes_for(const struct grammar_vocab *vocab, size_t bytes); /* bytes, or what the fewest masks take */
void masks_free(struct masks *masks);
void masks_collect(struct masks *masks); /* machine_collect, and the masks with it */
size_t masks_bytes(const struct masks *masks);
/* `state` must be pinned. Fills vocab->words words and returns how many ids are allowed. */
uint32_t masks_of(struct masks *masks, uint32_t state, uint32_t *bits);

#endif
