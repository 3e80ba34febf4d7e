/* api/admin: what the files of `shoal api` share. The service stores nothing: every request has a provider's token, and is
 * judged by the leader's state of that moment.
 *
 *   the loop → the cluster's thread (admin_routes.c) → one of the provider's threads (admin_sign_in.c)
 *                                                    → after a change, the loop and back, until routers have it
 *
 * A call goes only as far as it must, and belongs to one thread at a time. So a slow provider delays only sign-ins, and a slow
 * router only changes. */
#ifndef SHOAL_API_ADMIN_H
#define SHOAL_API_ADMIN_H

#include <pthread.h>
#include <stdatomic.h>

#include "api/admin_server.h"
#include "base/map.h"
#include "base/metrics/metrics.h"
#include "net/http/http_request.h"
#include "oidc/token.h"
#include "operate/manage_name.h"
#include "operate/manifest/manifest_fields.h"
#include "operate/operator.h"
#include "router/console/openapi.h"

enum { ADMIN_BODY_BYTES_MAX = 64 << 10, ADMIN_ANSWER_BYTES_MAX = 64 << 20, ADMIN_PAGE_MAX = 1000 };
enum { ADMIN_ASK_MS = 3000 };
enum { ADMIN_TENANT_KEYS_MAX = 1000, ADMIN_CHANGES_MAX = 60 /* a minute */ }; /* for all but admins */

struct admin {
    struct admin_options options;
    char secret[512]; /* of its client at the provider; "": none */
    uint8_t session_key[CRYPTO_HASH_BYTES];
    struct metrics *metrics; /* the loop's */
    atomic_bool is_closing;
    /* The provider's threads share its discovery document, under the lock. */
    pthread_mutex_t lock;
    struct buf discovery;
    uint64_t discovered_us;
    atomic_size_t methods[2]; /* by which the client was last accepted: in the code flow, and in the device flow */
    /* The rest is the cluster's thread's. */
    struct operator_channel *channel;
    const struct proto_fleet *fleet; /* NULL: not known */
    uint64_t read_us, lacked_us; /* when that was asked, and when the leader was last told of an unknown signing key */
    struct map changes;          /* person → how many in: */
    uint64_t minute;
};

enum admin_role { ADMIN_SIGNED_IN = 1, ADMIN_MEMBER = 2, ADMIN_LEAD = 4, ADMIN_FINANCE = 8, ADMIN_ADMIN = 16 };

struct admin_call {
    struct admin *admin;
    const struct http_request *request;
    const struct admin_route *route;
    char tenant_name[65], name[256]; /* the path's parameters; `name` is a key's or a subject */
    struct bytes query;
    struct json *body;
    struct proto_view_issuer *issuer;       /* owned */
    const struct proto_view_tenant *tenant; /* NULL: there is none of that name */
    struct token token;
    unsigned roles;
    bool has_raced;             /* with another change, so that it can be tried again */
    uint64_t index, changed_us; /* of its last change, which routers must have before it is answered; 0: none */
    unsigned status;            /* of the answer, which follows */
    const char *type;
    struct buf out, headers;
    struct json_writer json; /* into `out` */
};

/* All that return bool have answered with an error when that is false. */
typedef bool admin_handler(struct admin_call *call);
struct admin_route {
    struct openapi_operation operation;
    unsigned roles;        /* any of them; 0: it signs in, on a provider's thread */
    admin_handler *handle; /* NULL: it only needs the cluster */
};

/* admin_routes.c. The steps return whether the call goes on to the cluster's thread, and to a provider's. */
bool admin_begin(struct admin_call *call);
bool admin_perform(struct admin_call *call);
void admin_call_init(struct admin_call *call, struct admin *admin);
void admin_call_free(struct admin_call *call);
bool admin_fail(struct admin_call *call, unsigned status, const char *code, const char *format, ...) PRINTF_LIKE(4, 5);
bool admin_fail_with(struct admin_call *call, enum status status, const struct error *error); /* true for STATUS_OK */
void admin_warn(struct admin_call *call, const char *warning);
bool admin_read_fleet(struct admin_call *call); /* again; what pointed into it is void */
unsigned admin_roles(const struct admin_call *call, const struct proto_view_tenant *tenant);

/* admin_fields.c: the fields of a fleet file that the API has, as JSON. Pure. */
/* Texts point into the body or the arena. */
MUST_CHECK enum status admin_fields_read(enum manifest_kind kind, const struct json *body,
                                         const struct manifest_record *present /* NULL: it is new */,
                                         struct arena *arena, struct manifest_record *record, struct error *error);
void admin_fields_write(enum manifest_kind kind, const struct manifest_record *record, struct json_writer *json);
void admin_fields_describe(struct json_writer *json);

/* admin_operations.c */
bool admin_propose(struct admin_call *call, enum proto_opcode opcode, const void *command);
bool admin_may_see(const struct proto_fleet *fleet, const struct proto_view_model *model, struct bytes tenant);

/* admin_people.c */
bool admin_admit_person(struct admin_call *call); /* records the caller, and refuses a blocked one */
const struct proto_view_key *admin_own_key(const struct admin_call *call, struct bytes tenant); /* NULL: none */
struct proto_cmd_person_key admin_personal(const struct admin_call *call, const struct proto_view_tenant *tenant);

/* admin_sign_in.c. A session is an ID token, followed by what the provider said only at `userinfo`, which the service signs. */
struct bytes admin_session_token(struct bytes session);
bool admin_session_read(struct admin_call *call, struct bytes session); /* adds its claims to the verified token */

admin_handler admin_people, admin_my_costs;
admin_handler admin_me, admin_renew, admin_my_key, admin_list, admin_get, admin_put, admin_delete, admin_rotate,
    admin_costs, admin_blocks, admin_block;
admin_handler admin_sign_in_browser, admin_sign_in_device, admin_sign_in_token;

/* This folder's page.*, which the build embeds. The JSON has the components of the OpenAPI description. */
struct bytes page_file_html(void);
struct bytes page_file_css(void);
struct bytes page_file_js(void);
struct bytes page_file_json(void);

#endif
