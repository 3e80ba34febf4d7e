/* cli/models/model_files: what the cluster is told of a model's files, so that its nodes can check and fetch them: their list, made
 * from what is here or from their source, and that source. */
#ifndef SHOAL_CLI_MODELS_MODEL_FILES_H
#define SHOAL_CLI_MODELS_MODEL_FILES_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/status.h"
#include "cli/client/manage.h"
#include "hub/name.h"
#include "model/formats/advice.h"
#include "proto/proto.h"

struct model_files {
    char *source;                       /* NULL: none */
    struct buf list;                    /* as view_model.files has it */
    char advice[ADVICE_DEFAULTS_BYTES]; /* as in model_survey */
};

enum hub_use model_files_use(const struct proto_view_model *record);
/* Whether `said` is a name or URL that the cluster's nodes are asked to fetch. */
bool model_files_are_for_nodes(const char *dir, const char *said);
/* The path for whatever people call a model: mem_free. If a node has fetched it, its list is appended to `list`; otherwise the
 * path is on this machine. */
MUST_CHECK enum status model_files_locate(const struct manage *manage, const struct proto_view_model *record,
                                          const char *said, char **path, struct buf *list, char *advice,
                                          struct error *error);
/* The list of the record's files: of those here, or else of those that a node finds at its path or source. It stays empty for a
 * path that nobody has. `from`: NULL or "" for none; what people write, such as the file's own address. Shows its progress.
 * To be freed in any case. */
MUST_CHECK enum status model_files_find(const struct manage *manage, const struct proto_view_model *record,
                                        const char *from, struct model_files *out, struct error *error);
/* Only the source, for files that are listed already. */
MUST_CHECK enum status model_files_source(const char *path, const char *from, struct model_files *out,
                                          struct error *error);
/* The same for a model that a cluster is to serve, whose record has path, source and perhaps a list already: nothing is done
 * where its programs are all on this machine, and open the same files, unless it is an adapter. What was fetched from a hub has that as its source,
 * unless it has another. The record's texts then point to *out. */
MUST_CHECK enum status model_files_complete(const struct manage *manage, struct proto_view_model *record,
                                            struct model_files *out, struct error *error);
/* The same for a model that a cluster has, if its engine has changed from `before` to one that reads other files. What came from a
 * hub is completed from there. */
MUST_CHECK enum status model_files_renew(const struct manage *manage, const struct proto_view_model *before,
                                         struct proto_view_model *record, struct model_files *out, struct error *error);
/* Whether the programs of the cluster are on hosts of their own, so that a path may be one of theirs. */
bool model_files_are_elsewhere(const char *dir);
/* The record's texts then point to `files`. */
void model_files_put(const struct model_files *files, struct proto_view_model *record);
void model_files_free(struct model_files *files);

#endif
