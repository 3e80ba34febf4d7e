/* hub/choose: which files of a repository, or of a folder, make a model that shoal runs.
 *
 * That is config.json with tokenizer, template and one set of safetensors, or one GGUF with all its parts. Where there are
 * GGUFs of many types, the name's tag says which, or else the usual choice of 4 bits. For another inference server any
 * type will do, and a folder's other configuration and code come along; so will Mistral's own format, and safetensors of any name. For ONNX Runtime
 * a graph (hub/graphs.h) takes the place of the safetensors. Pure. */
#ifndef SHOAL_HUB_CHOOSE_H
#define SHOAL_HUB_CHOOSE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json/json.h"
#include "base/status.h"
#include "hub/files.h"
#include "hub/name.h"

#define HUB_MISTRAL_INDEX "consolidated.safetensors.index.json"

struct hub_choice {
    struct hub_files files;   /* what is needed */
    char opens[HUB_PATH_MAX]; /* a .gguf or .onnx file, or a folder; "": the root */
    bool sharded;             /* the weights are those that the index names: hub_choose_shards */
    bool is_consolidated;     /* they are in Mistral's format, whose index has another name */
    bool ignores_shards;      /* model.safetensors was chosen, though there are shards with an index, too */
};

/* NOT_FOUND and UNSUPPORTED say what is there instead. */
MUST_CHECK enum status hub_choose(const struct hub_files *files, const struct hub_name *name, struct hub_choice *out,
                                  struct error *error);
/* Adds the files that the index names, which lie beside it. `files` may be without them if that is
 * not a whole list (`partial`). */
MUST_CHECK enum status hub_choose_shards(const struct json *index, const struct hub_files *files, bool partial,
                                         struct hub_choice *choice, struct error *error);
void hub_choice_free(struct hub_choice *choice);
/* Whether these are weights at the top of a folder, and named otherwise than model*.safetensors: worth telling the user. */
bool hub_are_unusual_weights(const char *name);
/* Where a file lies beside what the choice opens. */
void hub_choice_path(const struct hub_choice *choice, const char *name, char out[HUB_PATH_MAX]);

/* The files that may lie in a folder with safetensors; NULL at the end. */
const char *hub_known_file(size_t index, enum hub_use use);
/* The type of weights in a GGUF's name: Q4_K_M; "": it says none. */
void hub_gguf_type(const char *path, char out[HUB_TAG_MAX]);
/* Whether shoal runs such a type; true where that can't be told. */
bool hub_gguf_runs(const char *type);
/* The name of part `part` of a GGUF that is split; false: it isn't, or has fewer. */
bool hub_gguf_part(const char *path, unsigned part, char out[HUB_PATH_MAX]);
/* A GGUF that may be a model by its name, or its first part. */
bool hub_gguf_is_model(const char *path);
/* As publishers name the draft heads for speculative decoding that they put beside a model. */
bool hub_gguf_is_named_as_head(const char *path);

#endif
