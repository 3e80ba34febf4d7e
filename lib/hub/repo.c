/* repo: see repo.h. */
#include "hub/repo.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/input/url.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "hub/choose.h"
#include "hub/download.h"

enum { PAGE_BYTES_MAX = 64 << 20, PAGES_MAX = 1000, URL_BYTES_MAX = 16 << 10 };

static const char hub_itself[] = "https://huggingface.co/";

static char *take_url(struct buf *url)
{
    char *text = mem_strdup(buf_text(url));
    buf_free(url);
    return text;
}

char *hub_repo_url(const struct hub_repo *repo, const char *path)
{
    struct buf url;
    buf_init(&url, URL_BYTES_MAX);
    buf_printf(&url, "%s/%s/resolve/", repo->settings->endpoint, repo->name->repo);
    hub_http_append_path(&url, repo->revision, true);
    buf_append_u8(&url, '/');
    hub_http_append_path(&url, path, false);
    return take_url(&url);
}

static char *api_url(const struct hub_repo *repo, const char *what, const char *query)
{
    struct buf url;
    buf_init(&url, URL_BYTES_MAX);
    buf_printf(&url, "%s/api/models/%s/%s/", repo->settings->endpoint, repo->name->repo, what);
    hub_http_append_path(&url, repo->revision, true);
    buf_append_text(&url, query);
    return take_url(&url);
}

enum status hub_repo_ask(struct hub_repo *repo, const struct hub_ask *what, struct buf *body, struct hub_head *head,
                         struct error *error)
{
    for (unsigned tries = 1;; tries++) {
        uint64_t wait_ms;
        const enum status status = body != NULL ? hub_http_get(repo->http, what->url, what->token, body, head, error)
                                                : hub_http_ask(repo->http, what, head, error);
        if (status == STATUS_UNREACHABLE || !hub_download_patience(status, head, tries, &wait_ms))
            return status;
        if (wait_ms >= 1000)
            hub_watch_say(repo->watch, "%.*s is rate limiting requests; retrying in %" PRIu64 " s",
                          (int)url_host_length(what->url), what->url, (wait_ms + 999) / 1000);
        if (!hub_watch_wait(repo->watch, wait_ms))
            return error_set(error, STATUS_CANCELLED, "interrupted");
        if (body != NULL)
            buf_clear(body);
    }
}

/* ── the list ────────────────────────────────────────────────────────────────────────────────────────────────── */

/* One answer of the API as JSON; *out stays NULL when its code is not 2xx. */
static enum status get_json(struct hub_repo *repo, const char *url, struct json **out, struct hub_head *head,
                            struct error *error)
{
    const struct hub_ask what = {.url = url, .token = repo->settings->token};
    struct buf body;
    buf_init(&body, PAGE_BYTES_MAX);
    *out = NULL;
    enum status status = hub_repo_ask(repo, &what, &body, head, error);
    if (status == STATUS_OK && head->code / 100 == 2 && json_parse(buf_bytes(&body), out, NULL) != STATUS_OK)
        *out = NULL; /* a page for people: there is no API */
    buf_free(&body);
    return status;
}

/* The next page. Mirrors hand on the hub's own address, which is theirs then; another host gets nothing from us. */
static char *next_page(const struct hub_repo *repo, const struct hub_head *head)
{
    const size_t length = strlen(hub_itself);
    struct buf url;
    buf_init(&url, URL_BYTES_MAX);
    if (head->next[0] == '/' || strncmp(head->next, hub_itself, length) == 0)
        buf_printf(&url, "%s/%s", repo->settings->endpoint, head->next + (head->next[0] == '/' ? 1 : length));
    else if (hub_http_same_host(head->next, repo->settings->endpoint))
        buf_append_text(&url, head->next);
    return take_url(&url);
}

static bool says_why(const struct hub_head *head)
{
    return head->error[0] != '\0' || head->code == 401 || head->code == 429;
}

/* *found is false where the server has no such list. */
static enum status list_tree(struct hub_repo *repo, bool *found, struct error *error)
{
    char *url = api_url(repo, "tree", "?recursive=true");
    enum status status = STATUS_OK;
    *found = false;
    for (unsigned page = 0; status == STATUS_OK && url[0] != '\0'; page++) {
        struct json *answer;
        struct hub_head head;
        status = page < PAGES_MAX ? get_json(repo, url, &answer, &head, error)
                                  : error_set(error, STATUS_LIMIT, "%s has too many files", repo->name->repo);
        mem_free(url);
        url = mem_strdup("");
        if (status != STATUS_OK)
            break;
        if (answer == NULL && (page > 0 || says_why(&head)))
            status = hub_head_refusal(&head, repo->name->repo, repo->settings->token != NULL, error);
        else if (answer != NULL && hub_files_read(answer, &repo->files, error) == STATUS_OK)
            *found = true;
        if (status == STATUS_OK && *found) {
            mem_free(url);
            url = next_page(repo, &head);
        }
        json_free(answer);
    }
    mem_free(url);
    return status;
}

/* The API's older list, without sizes; it says the commit, too. */
static enum status list_siblings(struct hub_repo *repo, bool *found, struct error *error)
{
    char *url = api_url(repo, "revision", "");
    struct json *answer;
    struct hub_head head;
    const enum status status = get_json(repo, url, &answer, &head, error);
    const char *commit = json_text(json_get(answer, "sha"));
    *found = answer != NULL && hub_files_read(answer, &repo->files, NULL) == STATUS_OK && repo->files.count > 0;
    if (commit != NULL && hub_is_commit(commit)) {
        snprintf(repo->commit, sizeof repo->commit, "%s", commit);
        snprintf(repo->revision, sizeof repo->revision, "%s", commit);
    }
    json_free(answer);
    mem_free(url);
    return status;
}

static enum status head_of(struct hub_repo *repo, const char *path, bool stay, struct hub_head *head,
                           struct error *error)
{
    char *url = hub_repo_url(repo, path);
    const struct hub_ask what = {.url = url, .token = repo->settings->token, .head = true, .stay = stay};
    const enum status status = hub_repo_ask(repo, &what, NULL, head, error);
    mem_free(url);
    return status;
}

/* The GGUF that the name says, with its parts. */
static void add_named(struct hub_repo *repo)
{
    char part[HUB_PATH_MAX];
    bool is_split = false;
    for (unsigned i = 1; hub_gguf_part(repo->name->path, i, part); i++) {
        (void)hub_files_add(&repo->files, part, HUB_SIZE_UNKNOWN, "");
        is_split = true;
    }
    if (!is_split)
        (void)hub_files_add(&repo->files, repo->name->path, HUB_SIZE_UNKNOWN, "");
}

static enum status no_list(const struct hub_repo *repo, struct error *error)
{
    return error_set(error, STATUS_NOT_FOUND,
                     "%s has no file list and no config.json for %s; for a GGUF, give its URL: "
                     "https://huggingface.co/%s/blob/main/FILE.gguf",
                     repo->settings->endpoint, repo->name->repo, repo->name->repo);
}

/* Without any list: the file that the name says, or each that a folder with safetensors may have. */
static enum status list_known(struct hub_repo *repo, struct error *error)
{
    const char *path;
    enum status status = STATUS_OK;
    repo->partial = true;
    if (hub_gguf_is_model(repo->name->path) || hub_gguf_part(repo->name->path, 1, (char[HUB_PATH_MAX]){0})) {
        add_named(repo);
        return STATUS_OK;
    }
    hub_watch_say(repo->watch, "%s has no file lists; trying the usual file names", repo->settings->endpoint);
    for (size_t i = 0; status == STATUS_OK && (path = hub_known_file(i, repo->name->use)) != NULL; i++) {
        struct hub_head head;
        status = head_of(repo, path, true, &head, error);
        if (status != STATUS_OK)
            break;
        if (head.code / 100 == 2 || head.code / 100 == 3)
            (void)hub_files_add(&repo->files, path, HUB_SIZE_UNKNOWN, "");
        else if (head.code != 404)
            status = hub_head_refusal(&head, repo->name->repo, repo->settings->token != NULL, error);
        else if (i == 0)
            status = no_list(repo, error);
    }
    return status;
}

enum status hub_repo_list(struct hub_repo *repo, struct error *error)
{
    bool found = false;
    enum status status = list_tree(repo, &found, error);
    if (status == STATUS_OK && !found)
        status = list_siblings(repo, &found, error);
    if (status == STATUS_OK && !found)
        status = list_known(repo, error);
    return status;
}

/* ── one file ────────────────────────────────────────────────────────────────────────────────────────────────── */

static enum status learn_commit(struct hub_repo *repo, const struct hub_head *head, struct error *error)
{
    bool found;
    struct hub_files kept = repo->files;
    if (repo->commit[0] != '\0')
        return STATUS_OK;
    if (head->commit[0] != '\0' || hub_is_commit(repo->revision)) {
        snprintf(repo->commit, sizeof repo->commit, "%.40s", head->commit[0] != '\0' ? head->commit : repo->revision);
        snprintf(repo->revision, sizeof repo->revision, "%s", repo->commit);
        return STATUS_OK;
    }
    repo->files = (struct hub_files){0};
    const enum status status = list_siblings(repo, &found, error);
    hub_files_free(&repo->files);
    repo->files = kept;
    if (status != STATUS_OK || repo->commit[0] != '\0')
        return status;
    return error_set(error, STATUS_UNSUPPORTED,
                     "%s doesn't report which commit %s is (X-Repo-Commit); specify one: %s@COMMIT, with all 40 digits",
                     repo->settings->endpoint, repo->revision, repo->name->repo);
}

/* What the other host says to which a mirror sends on without a word about the file. Its ETag is a name and no digest. */
static enum status ask_elsewhere(struct hub_repo *repo, const struct hub_file *file, struct hub_facts *facts,
                                 struct error *error)
{
    struct hub_head head;
    const enum status status = head_of(repo, file->path, false, &head, error);
    if (status != STATUS_OK || head.code / 100 != 2)
        return status;
    if (facts->etag[0] == '\0')
        snprintf(facts->etag, sizeof facts->etag, "%s", head.etag);
    if (facts->size == HUB_SIZE_UNKNOWN)
        facts->size = head.length;
    return STATUS_OK;
}

enum status hub_repo_facts(struct hub_repo *repo, const struct hub_file *file, struct hub_facts *out,
                           struct error *error)
{
    struct hub_head head;
    if (repo->commit[0] != '\0' && file->digest[0] != '\0' && file->size != HUB_SIZE_UNKNOWN) {
        *out = (struct hub_facts){.size = file->size}; /* the list has said it all */
        snprintf(out->etag, sizeof out->etag, "%s", file->digest);
        snprintf(out->digest, sizeof out->digest, "%s", file->digest);
        return STATUS_OK;
    }
    enum status status = head_of(repo, file->path, true, &head, error);
    const bool is_elsewhere = status == STATUS_OK && head.code / 100 == 3;
    if (status == STATUS_OK && !is_elsewhere && head.code / 100 != 2)
        return hub_head_refusal(&head, file->path, repo->settings->token != NULL, error);
    if (status == STATUS_OK)
        status = learn_commit(repo, &head, error);
    if (status != STATUS_OK)
        return status;
    const char *own = head.linked[0] != '\0' ? head.linked : is_elsewhere ? "" : head.etag;
    struct hub_facts facts = {.size = head.linked_size};
    if (facts.size == HUB_SIZE_UNKNOWN)
        facts.size = is_elsewhere ? file->size : head.length;
    /* By the hub's own word, or else by its list's. */
    snprintf(facts.digest, sizeof facts.digest, "%.64s",
             hub_digest_kind_of(own) != HUB_DIGEST_NONE ? own : file->digest);
    snprintf(facts.etag, sizeof facts.etag, "%s", own[0] != '\0' ? own : facts.digest);
    if (is_elsewhere && (facts.etag[0] == '\0' || facts.size == HUB_SIZE_UNKNOWN))
        status = ask_elsewhere(repo, file, &facts, error);
    if (status == STATUS_OK && (facts.etag[0] == '\0' || facts.size == HUB_SIZE_UNKNOWN))
        status =
            error_set(error, STATUS_UNSUPPORTED, "%s doesn't report the %s of %.200s, so it can't be downloaded safely",
                      repo->settings->endpoint, facts.etag[0] == '\0' ? "ETag" : "size", file->path);
    if (status == STATUS_OK)
        *out = facts;
    return status;
}
