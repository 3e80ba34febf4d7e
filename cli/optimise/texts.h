/* cli/optimise/texts: reads the --text of `shoal eval` and `shoal quantize`, and says what it found. */
#ifndef SHOAL_CLI_OPTIMISE_TEXTS_H
#define SHOAL_CLI_OPTIMISE_TEXTS_H

#include "optimise/corpus.h"

/* corpus_read of a file, or of `built_in` if `path` is NULL. */
MUST_CHECK enum status texts_read(const char *path, struct bytes built_in, const struct model_desc *desc,
                                  uint32_t context, size_t chunks_max, struct corpus *corpus, struct error *error);

#endif
