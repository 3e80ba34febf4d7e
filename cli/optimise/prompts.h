/* cli/optimise/prompts: the prompts that `shoal distill` learns from.
 *
 *   {"messages": […], "tools": […]}   a chat; answers at its end are dropped
 *   {"prompt": "…", "system": "…"}    a user's message, as in a golden set
 *   {"text": "…"}                     a text to continue
 *
 * A line of a batch file has one of these as its "body". Other members are ignored, but for "expires_at", which routers
 * write into their recordings. Each prompt becomes the body of a request, so it means what it would to a cluster. Pure. */
#ifndef SHOAL_CLI_OPTIMISE_PROMPTS_H
#define SHOAL_CLI_OPTIMISE_PROMPTS_H

#include "base/json/json.h"

enum { PROMPTS_FILE_BYTES_MAX = 256 << 20, PROMPTS_MAX = 1000000 };

/* How the line of a prompt begins: one of these. */
#define PROMPTS_CHAT_BEGIN "{\"messages\":"
#define PROMPTS_TEXT_BEGIN "{\"text\":"

struct prompt {
    char *line; /* in the first or the last form above, compact */
    uint64_t hash;
    char *place; /* "FILE: line N" */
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

/* Appends a file's prompts. If its name ends in .txt, each line is a "prompt". A recording's last line is ignored if it has
 * no end yet. */
MUST_CHECK enum status prompts_read(struct prompts *prompts, const char *name, struct bytes file, struct error *error);
/* Drops repeated prompts, and shuffles the others into an order that depends only on their content. */
void prompts_settle(struct prompts *prompts);
/* Frees one, which must then be overwritten or left beyond the count. */
void prompts_drop(struct prompt *prompt);
void prompts_free(struct prompts *prompts);

#endif
