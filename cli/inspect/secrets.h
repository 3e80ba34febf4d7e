/* cli/inspect/secrets: learns which of a server's settings may be secret, and hides those values in any text. Pure.
 *
 * Nobody can list all the flags that take a secret. So a value is public only if it is a number or a switch, or if its flag is one
 * that shoal translates or that nodes allow by default. Under a name like --api-key, even a number is secret.
 *
 * Logs quote, escape and cut values. So each word of a value is also hidden by itself, as is the beginning of a word that was cut.
 * For example, HEADERS="Authorization=Bearer abc123" hides abc123 wherever it appears. Words under four bytes are not hidden. */
#ifndef SHOAL_CLI_INSPECT_SECRETS_H
#define SHOAL_CLI_INSPECT_SECRETS_H

#include "base/array.h"
#include "base/buf.h"
#include "worker/kinds/flags.h"

#define REDACTED "(redacted)"

/* Zero is empty. It owns copies of the values. */
struct secrets {
    ARRAY(char *) values;
};

void secrets_learn_key(struct secrets *secrets, struct bytes key);
/* A NAME=VALUE that was given for the server. */
void secrets_learn_variable(struct secrets *secrets, const char *variable);
/* Of our own environment, which ends with NULL, only variables with names like HF_TOKEN count. */
void secrets_learn_environment(struct secrets *secrets, char *const *variables);
void secrets_learn_flag(struct secrets *secrets, const struct kind *kind, const struct flags_flag *flag);
/* The text of a server's --config. It goes by lines, since the YAML may be invalid. */
void secrets_learn_file(struct secrets *secrets, const struct kind *kind, struct bytes text);
void secrets_free(struct secrets *secrets);

/* In JSON, only strings change. */
void secrets_hide(const struct secrets *secrets, struct bytes text, bool is_json, struct buf *out);

/* Whether the text ends with a name like HF_TOKEN, --api-key or clientSecret. */
bool secrets_is_name(struct bytes text);
bool secrets_is_number(struct bytes value);
/* What precedes the first = or space. */
struct bytes secrets_name_of(struct bytes word);

#endif
