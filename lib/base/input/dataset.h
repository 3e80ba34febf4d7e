/* dataset: the one reader of chats, prompts and texts, for eval, quantize, distill and the lengths of a workload.
 *
 * It knows OpenAI's messages and batch files, ShareGPT, Alpaca and TRL, as JSON or as a table, and plain text;
 * docs/reference/input.md has their fields. The content decides. The name only keeps a .json or .csv file from passing as prose.
 *
 * Broken syntax and a record of no known shape are errors. A record that holds nothing usable is skipped and counted, since
 * public data sets have a few of those. One item is in memory at a time. */
#ifndef SHOAL_BASE_INPUT_DATASET_H
#define SHOAL_BASE_INPUT_DATASET_H

#include "base/input/source.h"

enum dataset_use {
    DATASET_TEXTS,   /* a record's "text" comes before its other fields, and plain text is one item */
    DATASET_PROMPTS, /* "text" comes last, as it often holds the answer; each line of plain text is a prompt */
};

/* A chat, or else a text. */
struct dataset_item {
    const struct json *messages;   /* OpenAI's, the system's included, at least one; NULL: it is a text */
    const struct json *tools;      /* a list, or NULL */
    struct bytes text, completion; /* the second may be empty */
    bool is_rendered;              /* the text went through a chat template, so its control tokens are meant */
    bool is_whole_file;
    const struct json *record, *body; /* as in the file; they differ in a batch file */
};

struct dataset_config {
    enum dataset_use use;
    bool has_template; /* without a chat template, a lone prompt is a text to continue */
    /* UNSUPPORTED skips the item for the reason in `error`; any other failure ends the reading. */
    enum status (*take)(void *owner, const struct dataset_item *item, struct error *error);
    void *owner;
};

/* Appends what it found to `summary`: "ShareGPT, 3,012 chats, 4 skipped (line 17: …)". An error is about source->line. It is one
 * if every record is skipped, but not if there is none. */
MUST_CHECK enum status dataset_read(struct source *source, const struct dataset_config *config, struct buf *summary,
                                    struct error *error);
bool dataset_is_answer(const struct json *message);
/* Appends a message's content, or the texts of its parts. */
void dataset_content(const struct json *message, struct buf *out);

#endif
