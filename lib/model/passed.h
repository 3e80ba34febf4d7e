/* model/passed: models whose requests their server renders and parses (proto/passed.h). Nothing of theirs need be readable here. */
#ifndef SHOAL_MODEL_PASSED_H
#define SHOAL_MODEL_PASSED_H

#include "model/desc.h"

#define MODEL_PASSED_NOTE "token IDs can't serve this model, so its requests are passed to the server, as with --pass "

/* The name of its task; NULL: it takes token ids. `setting` is a task's name, "" for none, or "auto" to go by config.json. */
const char *model_passed_task(const char *path, const char *setting);
/* As model_open, but a passed model gets a blank description. Where only passing could serve it, the error says so. */
MUST_CHECK enum status model_passed_open(const char *path, const char *setting, const struct model_options *options,
                                         struct model_desc **out, struct error *error);
/* A description that has only the model's name and path. It reads no file. */
struct model_desc *model_passed_blank(const char *path);

#endif
