/* cli/tenants/owner: whose budgets and limits a command is about: a tenant's, or a key's alone; of all models, or of one.
 * A model alone stands for all tenants' use of it. */
#ifndef SHOAL_CLI_TENANTS_OWNER_H
#define SHOAL_CLI_TENANTS_OWNER_H

#include "cli/client/manage.h"

enum { OWNER_BYTES = 81 };

/* The options that say it. */
struct owner_options {
    const char *tenant, *key, *model;
};

struct owner {
    char holder[OWNER_BYTES]; /* "tenant/search", for commands; "": no tenant, key or model was said */
    struct bytes model;       /* empty: all */
    char name[OWNER_BYTES];   /* as reports have it: the holder, or its allowance for the model */
};

/* Whether they name one owner of a `what` ("budget"), or none where that may mean all. */
MUST_CHECK enum status owner_check(const struct owner_options *options, const char *what, bool may_be_all,
                                   struct error *error);
/* The model must exist, unless the holder still has an allowance for it. */
MUST_CHECK enum status owner_find(struct manage *manage, const struct owner_options *options, struct owner *out,
                                  struct error *error);

#endif
