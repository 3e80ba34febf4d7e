/* grammar/mask_alike: a state's mask out of another one's.
 *
 * Two states tell only those tokens apart on whose way they stay different. So the trie is gone through with both at
 * once, and left wherever they have come to the same state: of an object's next key that is everywhere but along the
 * declared keys. Exact for any two states; worth it for those that soon agree. */
#ifndef SHOAL_GRAMMAR_MASK_ALIKE_H
#define SHOAL_GRAMMAR_MASK_ALIKE_H

#include "grammar/mask.h"

/* `bits`, `count` come in as of `other` and go out as of `state`, both pinned. False: given up, since they differ in
 * too many places, whatever the machine remembers of them; then both are worthless. */
bool masks_alike(struct masks *masks, uint32_t state, uint32_t other, uint32_t *bits, uint32_t *count);

#endif
