/* proto/trial: which of a model's settings belong to a version on trial, and which to the model. The state machine goes by
 * this from format level TRIAL_LEVEL on, so another answer needs another level. Pure. */
#ifndef SHOAL_PROTO_TRIAL_H
#define SHOAL_PROTO_TRIAL_H

#include "proto/settings.h"

enum { TRIAL_LEVEL = 3 };

/* Whether the engines of the one could serve as those of the other. Files count only if both list them. */
bool trial_runs_alike(const struct proto_view_model *a, const struct proto_view_model *b);
/* Gives `fallback` the settings of `tried` that outlive its withdrawal. Texts and lists are shared. */
void trial_keep_settings(struct proto_view_model *fallback, const struct proto_view_model *tried);

#endif
