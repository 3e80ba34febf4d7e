/* cli/cluster/identity: `shoal identity`: a program's key pair, made on the host where it stays. */
#include <stdio.h>

#include "base/check.h"
#include "base/crypto.h"
#include "cli/client/manage.h"
#include "cli/cluster/key_file.h"
#include "cli/common/command.h"
#include "cli/common/json_output.h"
#include "net/bus/identity.h"

struct identity_options {
    struct manage_options manage; /* the first, as its rows want it */
    const char *name;
};

static void show(const struct identity *identity, bool as_json)
{
    char key[CURVE_TEXT_BYTES];
    crypto_z85_encode(key, identity->keys.public_key);
    if (!as_json) {
        printf("%s %s\n", identity->name, key);
        return;
    }
    struct json_writer *json = json_output_object();
    json_add_optional(json, "name", bytes_of_text(identity->name));
    json_add_text(json, "key", key);
    json_output_print(json, stdout);
}

int command_identity(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"name", 0, OPTS_TEXT, offsetof(struct identity_options, name), NULL, 0, 0, NULL, "NAME",
         "Name for the key, such as n3; required if FILE does not exist yet"},
        MANAGE_OUTPUT,
    };
    static const struct opts opts = {
        .usage = "shoal identity [options] FILE",
        .summary = "Generates a key pair, unless FILE exists, and prints its name and public key.",
        .details = "The secret key never leaves the file, which only its owner can read. Use the public key to add the "
                   "program as a cluster member.",
        .examples = "  shoal identity --name n3 worker.key",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct identity_options options = {0};
    struct identity identity = {0};
    struct error error = {0};
    char **words;
    size_t words_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &words, &words_count, &exit_code)) {
        return exit_code;
    }
    bool is_made;
    enum status status = crypto_init();
    if (status == STATUS_OK) {
        status = key_file_take(words[0], options.name, &identity, &is_made, &error);
    }
    if (status == STATUS_OK) {
        show(&identity, options.manage.output == MANAGE_JSON);
    }
    crypto_wipe(&identity, sizeof(identity));
    return status == STATUS_OK ? EXIT_OK : command_fail("identity", status, &error);
}
