/* cli/local/reviewing: tells the user what model/formats/review finds in a folder. */
#ifndef SHOAL_CLI_LOCAL_REVIEWING_H
#define SHOAL_CLI_LOCAL_REVIEWING_H

#include "model/formats/review.h"

/* On standard error. */
void reviewing_warn(const char *path, const struct review *review);
/* Calls review_folder, prints its warnings and returns its refusal. */
MUST_CHECK enum status reviewing_check(const struct model_desc *desc, const char *adapter, bool is_foreign,
                                       struct error *error);
/* The same by the model's path, which need not be on this machine. */
MUST_CHECK enum status reviewing_check_path(const char *path, const char *adapter, bool is_foreign,
                                            struct error *error);
/* The same for an adapter of that model, which is served with that chat_template setting. */
MUST_CHECK enum status reviewing_check_adapter(const char *path, struct bytes chat_template, const char *adapter,
                                               bool is_foreign, struct error *error);

#endif
