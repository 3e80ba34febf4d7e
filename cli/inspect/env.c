/* cli/inspect/env: `shoal env`: the cluster's API as the environment variables that clients read, for a shell's eval. */
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/os/quote.h"
#include "cli/client/api_access.h"
#include "cli/common/command.h"

enum { ENV_MAX = 4096 };

struct env_options {
    const char *dir;
    bool anthropic;
};

/* They add the paths themselves, the version included. */
static void write_anthropic(struct buf *out, const struct home_client *client)
{
    static const char version[] = "/v1";
    char url[sizeof(client->url)];
    const size_t length = strlen(client->url), end = sizeof(version) - 1;
    const bool ends_so = length > end && bytes_ends_with(bytes_of_text(client->url), BYTES_LITERAL(version));
    (void)snprintf(url, sizeof(url), "%.*s", (int)(ends_so ? length - end : length), client->url);
    buf_append_text(out, "export ANTHROPIC_BASE_URL=");
    quote_word(out, url);
    buf_append_text(out, "\nexport ANTHROPIC_API_KEY=");
    quote_word(out, client->api_key);
}

static void write_openai(struct buf *out, const struct home_client *client)
{
    buf_append_text(out, "export OPENAI_BASE_URL=");
    quote_word(out, client->url);
    buf_append_text(out, "\nexport OPENAI_API_KEY=");
    quote_word(out, client->api_key);
}

static enum status find_client(const char *dir, struct home_client *client, struct error *error)
{
    enum status status = home_check_exists(dir, error);
    if (status == STATUS_OK) {
        status = api_access_find("env", dir, true, client, error);
    }
    const bool is_missing =
        status == STATUS_NOT_FOUND && !home_is_joined(dir) && home_check_exists(dir, NULL) == STATUS_OK;
    if (is_missing || (status == STATUS_OK && (client->url[0] == '\0' || client->api_key[0] == '\0'))) {
        char *up = home_command(dir, "up");
        status = error_set(error, STATUS_NOT_FOUND, "the cluster in %s has no API key yet: `%s` creates one", dir, up);
        mem_free(up);
    }
    return status;
}

int command_env(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"dir", 0, OPTS_TEXT, offsetof(struct env_options, dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
        {"anthropic", 0, OPTS_FLAG, offsetof(struct env_options, anthropic), NULL, 0, 0, NULL, NULL,
         "Print the variables for Anthropic clients instead"},
    };
    static const struct opts opts = {
        .usage = "shoal env [options]",
        .summary = "Prints the cluster's URL and API key as environment variables for OpenAI or Anthropic clients.",
        .details = "The key is a secret: anyone who has it can use the cluster.\nFor a joined operator it expires "
                   "after 12 hours; give applications one from `shoal key create`.",
        .examples = "  eval \"$(shoal env)\"",
        .entries = entries,
        .entries_count = COUNT_OF(entries)};
    struct env_options options = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    char *dir = home_folder(options.dir);
    struct home_client client = {0};
    struct error error = {0};
    const enum status status = find_client(dir, &client, &error);
    if (status == STATUS_OK) {
        struct buf out;
        buf_init(&out, ENV_MAX);
        if (options.anthropic) {
            write_anthropic(&out, &client);
        } else {
            write_openai(&out, &client);
        }
        puts(buf_text(&out));
        buf_free(&out);
    }
    mem_free(dir);
    return status == STATUS_OK ? EXIT_OK : command_fail("env", status, &error);
}
