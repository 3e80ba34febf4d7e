/* model/onnx: an embedding model or a reranker that was exported to ONNX.
 *
 * Such a model is named by its graph, a .onnx file. Its configuration and tokenizer are those of a Hugging Face folder,
 * which is the graph's own or the one above it:
 *
 *   config.json  tokenizer.json  model.onnx          config.json  tokenizer.json  onnx/model.onnx
 *
 * ONNX Runtime reads the graph, so the architecture doesn't matter. shoal reads from it only the names of the files that
 * hold weights outside it ("external data"), which must travel with it. */
#ifndef SHOAL_MODEL_ONNX_H
#define SHOAL_MODEL_ONNX_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/json/json.h"
#include "base/status.h"
#include "model/desc.h"

enum { ONNX_DATA_NAMES_BYTES_MAX = 32 << 10 };

bool onnx_is_graph(const char *path); /* by its ending */

/* The end of `path` that lies within the model's folder: "model.onnx" or "onnx/model.onnx". `has_file` says whether a
 * config.json is at a path; NULL: the disk does. */
const char *onnx_graph_name(const char *path, bool (*has_file)(const void *context, const char *path),
                            const void *context);

/* Appends the names of a graph's external data files, each once and with a zero after it. They are relative to the graph's
 * own folder. INVALID: it is not a graph, or a name leads out of that folder. LIMIT: `names` is full. Pure. */
MUST_CHECK enum status onnx_data_names(struct bytes graph, struct buf *names, struct error *error);
/* The same of a file. */
MUST_CHECK enum status onnx_data_names_at(const char *path, struct buf *names, struct error *error);

/* For model/formats/hf: what config.json and tokenizer_config.json say about the model's task and limits. */
MUST_CHECK enum status onnx_config(const struct json *config, const struct json *tokenizer_config,
                                   struct model_desc *desc, struct error *error);
/* For model_open: checks that the graph at desc->path is whole, and takes its size and samples into the description. */
MUST_CHECK enum status onnx_sample(struct model_desc *desc, struct error *error);

#endif
