/* cli/local/texts: a model's texts without its weights, for the commands that need no more: tokenizer and special texts. */
#ifndef SHOAL_CLI_LOCAL_TEXTS_H
#define SHOAL_CLI_LOCAL_TEXTS_H

#include "base/status.h"
#include "model/desc.h"
#include "text/tokenizer/tokenizer.h"

enum { TEXTS_IDS_MAX = 64 << 20 };

struct texts {
    struct model_desc *desc;
    struct tokenizer *tokenizer; /* NULL: not asked for */
};
/* path: or the name of a model that was fetched. */
MUST_CHECK enum status texts_open(const char *path, bool with_tokenizer, struct texts *out, struct error *error);
void texts_close(struct texts *texts);
/* The piece of a special id as a new text; NULL: the id is -1 or unknown. */
char *texts_piece(const struct texts *texts, int64_t id);

#endif
