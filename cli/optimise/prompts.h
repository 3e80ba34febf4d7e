/* cli/optimise/prompts: the prompts that `shoal distill` learns from.
 *
 * They are the chats of a data set (base/input/dataset) without the answers at their ends, and its texts, to be continued.
 * Routers write "expires_at" and "model" into their recordings. Each prompt becomes the body of a request, so it means what
 * it would to a cluster. */
#ifndef SHOAL_CLI_OPTIMISE_PROMPTS_H
#define SHOAL_CLI_OPTIMISE_PROMPTS_H

#include "base/input/source.h"

enum { PROMPTS_FILE_BYTES_MAX = 1 << 30, PROMPTS_MAX = 1000000 };

/* How the line of a prompt begins: one of these. */
#define PROMPTS_CHAT_BEGIN "{\"messages\":"
#define PROMPTS_TEXT_BEGIN "{\"text\":"

struct prompt {
    char *line; /* compact JSON */
    uint64_t hash;
    char *place;      /* "FILE: line N" */
    bool is_rendered; /* as in a dataset_item */
};

/* Zeroed but for the first three members, it is empty. */
struct prompts {
    bool has_template; /* of the model; without one, a "prompt" is a text to continue */
    int64_t now_s;
    const char *model; /* lines that name another are left out; NULL: none are */
    struct prompt *items;
    size_t count, capacity;
    size_t expired, repeated, of_other_models; /* lines that were left out */
};

/* Appends a file's prompts; `summary` is dataset_read's. A recording's last line is ignored if it is not whole yet. */
MUST_CHECK enum status prompts_read(struct prompts *prompts, struct source *source, struct buf *summary,
                                    struct error *error);
/* Drops repeated prompts, and shuffles the others into an order that depends only on their content. */
void prompts_settle(struct prompts *prompts);
/* Frees one, which must then be overwritten or left beyond the count. */
void prompts_drop(struct prompt *prompt);
void prompts_free(struct prompts *prompts);

#endif
