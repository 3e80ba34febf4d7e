/* text/chat/repetition: whether a text that is being written has come to repeat itself.
 *
 * Small models fall into loops that end only with the context. A loop is a text's end that consists of copies of one
 * piece, so many of them and so long that nobody would have asked for it. Pieces that differ in their numbers alone are
 * copies, too, if they are long: "11. Eat well. 12. Eat well." Pure. */
#ifndef SHOAL_TEXT_CHAT_REPETITION_H
#define SHOAL_TEXT_CHAT_REPETITION_H

#include "base/bytes.h"

/* How much of the text is worth keeping: up to the end of the first copy. All of it: there is no loop. */
size_t repetition_keep(struct bytes text);

#endif
