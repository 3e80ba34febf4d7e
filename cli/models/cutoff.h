/* cli/models/cutoff: the question before a change of one node or one model that would take a confined tenant's last replica away.
 * Both calls replace the coordinators' last answer, so their arguments must not point into that. */
#ifndef SHOAL_CLI_MODELS_CUTOFF_H
#define SHOAL_CLI_MODELS_CUTOFF_H

#include "cli/client/manage.h"

/* `also`: a sentence that is to be confirmed in any case; "": none. CANCELLED: the operator did not say yes. */
MUST_CHECK enum status cutoff_confirm_labels(struct manage *manage, const struct proto_cmd_node_labels *labels,
                                             const char *also, struct error *error);
MUST_CHECK enum status cutoff_confirm_model(struct manage *manage, const struct proto_view_model *after,
                                            struct error *error);

#endif
