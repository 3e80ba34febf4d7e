/* proto/tenant_settings: one table of a tenant's settings. The flags of `shoal tenant set`, the columns of `tenant ls`, the fleet
 * file, the audit text and the state machine's handler follow from it. Budgets and rate limits are not here, since keys have
 * them too.
 *
 * A setting is a field of view_tenant, which the state machine stores whole. cmd_tenant_target has a field of the same name, and
 * a flag that says whether the command sets it. Zero or empty is the default. Pure. */
#ifndef SHOAL_PROTO_TENANT_SETTINGS_H
#define SHOAL_PROTO_TENANT_SETTINGS_H

#include "proto/settings.h"

enum { TENANT_SETTINGS_MAX = 16 };

struct tenant_setting {
    struct setting field; /* in struct proto_view_tenant: a switch, a text, or a duration whose name ends in its unit */
    size_t value_offset, sets_offset; /* in struct proto_cmd_tenant_target */
    const char *flag_help;
    const char *must_be; /* completes the error "--flag must be " */
};

extern const struct tenant_setting tenant_settings[];
extern const size_t tenant_settings_count;
/* What cmd_tenant_people sets in struct proto_view_tenant, cmd_key_put in struct proto_view_key, and cmd_issuer_put. */
extern const struct setting tenant_people_settings[], key_settings[], issuer_settings[];
extern const size_t tenant_people_settings_count, key_settings_count, issuer_settings_count;

/* Makes the command set this setting to the value that `from` has. Texts are shared, here and below. */
void tenant_setting_put(const struct tenant_setting *row, const struct proto_view_tenant *from,
                        struct proto_cmd_tenant_target *command);
/* Copies the command's value into `to`, and returns true, if the command sets this setting. */
bool tenant_setting_take(const struct tenant_setting *row, const struct proto_cmd_tenant_target *command,
                         struct proto_view_tenant *to);

#endif
