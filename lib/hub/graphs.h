/* hub/graphs: which of the .onnx files of a repository, or of a folder, is the model, and which data files go with it.
 *
 * Without a tag it is onnx/model.onnx, model.onnx, or the only graph. A tag names a file without its ending, and
 * "model_" may be left out: `quantized` is onnx/model_quantized.onnx. */
#ifndef SHOAL_HUB_GRAPHS_H
#define SHOAL_HUB_GRAPHS_H

#include "hub/choose.h"

bool hub_graphs_exist(const struct hub_files *files);
/* Of the files of such a model: the graph and its data, which may have any names. */
bool hub_graphs_is_weights(const char *path);
/* UNSUPPORTED lists the graphs that there are. Pure. */
MUST_CHECK enum status hub_graphs_find(const struct hub_files *files, const struct hub_name *name,
                                       const struct hub_file **out, struct error *error);
/* The end of a graph's path that lies within the model's folder, as onnx_graph_name. */
const char *hub_graphs_name(const struct hub_files *files, const char *path);
/* Adds the external data of the graph that the choice opens, which it reads below `root`. */
MUST_CHECK enum status hub_graphs_add_data(const char *root, const struct hub_files *files, struct hub_choice *choice,
                                           struct error *error);

#endif
