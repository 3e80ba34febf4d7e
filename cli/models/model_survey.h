/* cli/models/model_survey: has a node fetch or read a model and list its files, so that no weights come to this machine.
 *
 * It prefers a node that has the model already, then one that could run it. Among equals the choice follows from the model's
 * name, so a repeated command resumes the same download. Of the channel's earlier answers, only that of operator_fleet
 * stays valid. */
#ifndef SHOAL_CLI_MODELS_MODEL_SURVEY_H
#define SHOAL_CLI_MODELS_MODEL_SURVEY_H

#include "base/buf.h"
#include "cli/client/manage.h"
#include "proto/proto.h"

struct model_survey {
    const struct manage *manage;
    const struct proto_view_model *record; /* for its engine and labels */
    struct proto_survey_ask ask;           /* without a ticket */
    char *advice;                          /* gets the node's advice_defaults; may be NULL */
};

/* Shows the progress, and appends the list to `files`. *path has the revision: mem_free. Errors name the node.
 * *may_work_here: the nodes have no access to the model or are too old, which says nothing against the model itself. */
MUST_CHECK enum status model_survey(const struct model_survey *survey, char **path, struct buf *files,
                                    bool *may_work_here, struct error *error);

#endif
