/* hub/name: what people call a model, read into where its files are.
 *
 * A name of shoal's own list; a Hugging Face repository as it is pasted (owner/name, with @REVISION and :Q4_K_M where
 * wanted, hf.co/owner/name, the browser's address); or the https:// address of a .gguf file. Pure. */
#ifndef SHOAL_HUB_NAME_H
#define SHOAL_HUB_NAME_H

#include <stdbool.h>
#include <stddef.h>

#include "base/status.h"

enum { HUB_REPO_MAX = 200, HUB_REVISION_MAX = 256, HUB_PATH_MAX = 1024, HUB_TAG_MAX = 64, HUB_ADDRESS_MAX = 4096 };

/* What a model's files are wanted for. */
enum hub_use {
    HUB_FOR_SHOAL,
    HUB_FOR_OTHERS,    /* another inference server, which may know what shoal doesn't */
    HUB_FOR_TOKENIZER, /* the weights are elsewhere: a folder needs none */
    HUB_FOR_ADAPTER,   /* it is a LoRA adapter */
    HUB_FOR_ONNX,      /* ONNX Runtime: one graph, and no other weights */
    HUB_FOR_MISTRAL    /* another server that was told to load Mistral's own format */
};

static inline bool hub_is_for_others(enum hub_use use)
{
    return use == HUB_FOR_OTHERS || use == HUB_FOR_MISTRAL;
}

struct hub_name {
    char repo[HUB_REPO_MAX];         /* owner/name; "": an address */
    char revision[HUB_REVISION_MAX]; /* a branch, a tag or a commit */
    char branch[HUB_REVISION_MAX];   /* of /resolve/BRANCH=COMMIT: what the commit was found by; else "" */
    char path[HUB_PATH_MAX];         /* a folder, a .gguf or a .onnx file in the repository; "": its root */
    char tag[HUB_TAG_MAX];           /* the type of GGUF, or the graph, that is wanted; "": shoal chooses */
    char address[HUB_ADDRESS_MAX];
    const char *sha256; /* that the one file must have; NULL: what its source says */
    enum hub_use use;   /* set by the caller */
};

/* NOT_FOUND: this is a path, or a word that is in no list, and the error is about no name. INVALID: it is meant as a name
 * and is none. */
MUST_CHECK enum status hub_name_parse(const char *text, struct hub_name *out, struct error *error);
/* The names of shoal's own list, with the file that each is; NULL at the end. */
const char *hub_name_listed(size_t index, const char **file);

/* Whether a path from outside may become one below a folder of ours: relative, without "..", empty parts and control
 * characters. */
bool hub_path_is_safe(const char *path);
bool hub_is_commit(const char *revision); /* 40 hexadecimal digits */

#endif
