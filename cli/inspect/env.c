/* cli/inspect/env: `shoal env`: the cluster's API as the environment variables that clients read, or as an agent's settings. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "base/os/quote.h"
#include "cli/chat/chat_client.h"
#include "cli/client/api_access.h"
#include "cli/common/command.h"

enum { ENV_MAX = 4096 };

struct env_options {
    const char *dir;
    bool anthropic;
    const char *codex, *claude; /* a model */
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

/* It takes the context for a million tokens, unless it is told both the model and the length. */
static void write_claude(struct buf *out, const struct home_client *client, const char *model, int64_t context_tokens)
{
    static const char *const names[] = {"MODEL", "DEFAULT_OPUS_MODEL", "DEFAULT_SONNET_MODEL", "DEFAULT_HAIKU_MODEL"};
    write_anthropic(out, client);
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        buf_printf(out, "\nexport ANTHROPIC_%s=", names[i]);
        quote_word(out, model);
    }
    buf_printf(out, "\nexport CLAUDE_CODE_MAX_CONTEXT_TOKENS=%" PRId64, context_tokens);
}

/* The catalog has the model's facts, so these settings outlast a change of its context. A JSON string is one of TOML, too. */
static void write_codex(struct buf *out, const struct home_client *client, const char *model)
{
    char catalog[sizeof(client->url) + 8];
    (void)snprintf(catalog, sizeof(catalog), "%s/models", client->url);
    buf_append_text(
        out, "# For ~/.codex/config.toml. Codex reads the key from OPENAI_API_KEY: eval \"$(shoal env)\"\nmodel = ");
    json_write_text(out, model);
    buf_append_text(out, "\nmodel_provider = \"shoal\"\n\n[model_providers.shoal]\nname = \"shoal\"\nbase_url = ");
    json_write_text(out, client->url);
    buf_append_text(out, "\nmodel_catalog_url = ");
    json_write_text(out, catalog);
    buf_append_text(out, "\nenv_key = \"OPENAI_API_KEY\"\nwire_api = \"responses\"\nsupports_websockets = true\n"
                         "capabilities = { remote_compaction = \"v2\" }");
}

static enum status find_context(const char *dir, const char *model, int64_t *context_tokens, struct error *error)
{
    const struct chat_options options = {.dir = dir, .model = model};
    struct chat chat;
    chat_init(&chat, &options);
    struct chat_models *models = mem_new(struct chat_models);
    enum status status = chat_connect(&chat, error);
    status = status == STATUS_OK ? chat_list_models(&chat, models, error) : status;
    size_t at = 0;
    while (at < models->count && strcmp(models->list[at].name, model) != 0) {
        at++;
    }
    if (at < models->count) {
        *context_tokens = models->list[at].context_tokens;
    } else if (status == STATUS_OK) {
        status = error_set(error, STATUS_NOT_FOUND,
                           "there is no model %s for this key: `shoal model list` shows the models", model);
    }
    chat_models_free(models);
    mem_free(models);
    chat_free(&chat);
    return status;
}

static enum status write_settings(struct buf *out, const struct env_options *options, const struct home_client *client,
                                  struct error *error)
{
    const char *model = options->codex != NULL ? options->codex : options->claude;
    int64_t context_tokens = 0;
    if ((options->codex != NULL) + (options->claude != NULL) + options->anthropic > 1) {
        return error_set(error, STATUS_INVALID, "give only one of --anthropic, --claude and --codex");
    }
    if (model == NULL) {
        (options->anthropic ? write_anthropic : write_openai)(out, client);
        return STATUS_OK;
    }
    const enum status status = find_context(options->dir, model, &context_tokens, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (options->codex != NULL) {
        write_codex(out, client, model);
    } else if (context_tokens > 0) {
        write_claude(out, client, model, context_tokens);
    } else {
        return error_set(error, STATUS_UNREACHABLE,
                         "the context of %s is not known until a replica runs: `shoal model wake %s` starts one", model,
                         model);
    }
    return STATUS_OK;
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
        {"claude", 0, OPTS_TEXT, offsetof(struct env_options, claude), NULL, 0, 0, NULL, "MODEL",
         "Print all the variables with which Claude Code uses this model"},
        {"codex", 0, OPTS_TEXT, offsetof(struct env_options, codex), NULL, 0, 0, NULL, "MODEL",
         "Print a config.toml with which Codex uses this model"},
    };
    static const struct opts opts = {
        .usage = "shoal env [options]",
        .summary = "Prints the cluster's URL and API key as environment variables for OpenAI or Anthropic clients.",
        .details = "The key is a secret: anyone who has it can use the cluster.\nFor a joined operator it expires "
                   "after 12 hours; give applications one from `shoal key create`.",
        .examples = "  eval \"$(shoal env)\"\n  eval \"$(shoal env --claude qwen3-8b)\"\n  shoal env --codex qwen3-8b "
                    "> ~/.codex/config.toml",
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
    struct buf out;
    buf_init(&out, ENV_MAX);
    enum status status = find_client(dir, &client, &error);
    status = status == STATUS_OK ? write_settings(&out, &options, &client, &error) : status;
    if (status == STATUS_OK) {
        puts(buf_text(&out));
    }
    buf_free(&out);
    mem_free(dir);
    return status == STATUS_OK ? EXIT_OK : command_fail("env", status, &error);
}
