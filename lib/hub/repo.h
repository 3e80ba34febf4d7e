/* hub/repo: a repository on the hub, as its HTTP interface shows it.
 *
 * Its files come from /api/models/REPO/tree/REVISION, page after page; from /api/models/REPO/revision/REVISION where a
 * mirror has no such list; and where it has neither, by asking for those that a model may have. */
#ifndef SHOAL_HUB_REPO_H
#define SHOAL_HUB_REPO_H

#include <stdbool.h>

#include "base/status.h"
#include "hub/fetch.h"
#include "hub/files.h"
#include "hub/http.h"
#include "hub/name.h"
#include "hub/settings.h"

struct hub_repo {
    const struct hub_settings *settings;
    const struct hub_watch *watch;
    struct hub_http *http;
    const struct hub_name *name;
    char revision[HUB_REVISION_MAX]; /* asked for: the name's, and the commit as soon as that is known */
    char commit[41];
    bool partial; /* there is no list: files may be there that `files` hasn't */
    struct hub_files files;
};

/* What the hub says about one file. */
struct hub_facts {
    char etag[HUB_ETAG_MAX];          /* names the blob */
    char digest[HUB_DIGEST_TEXT_MAX]; /* "": none is known */
    uint64_t size;
};

MUST_CHECK enum status hub_repo_list(struct hub_repo *repo, struct error *error);
MUST_CHECK enum status hub_repo_facts(struct hub_repo *repo, const struct hub_file *file, struct hub_facts *out,
                                      struct error *error);
/* Asks again where that may help. Connections that fail are not retried: then there is no network. `body` may be NULL. */
MUST_CHECK enum status hub_repo_ask(struct hub_repo *repo, const struct hub_ask *what, struct buf *body,
                                    struct hub_head *head, struct error *error);
/* Where a file is: mem_free. */
char *hub_repo_url(const struct hub_repo *repo, const char *path);

#endif
