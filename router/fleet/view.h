/* router/fleet/view: the cluster as the router knows it: the newest VIEW, kept as the frame it came in.
 *
 * view_offer takes a frame when its (incarnation, index) is higher than what is there; that frame and its pages of
 * keys are what the router keeps on disk (0600), so that one that starts during a total outage serves on it. Answers who a key belongs
 * to and which models it may use. Owns frame and decoded arrays; what it returns lives until the next view is taken. */
#ifndef SHOAL_ROUTER_FLEET_VIEW_H
#define SHOAL_ROUTER_FLEET_VIEW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/crypto.h"
#include "base/map.h"
#include "proto/exchange/denials.h"
#include "proto/proto.h"
#include "router/fleet/former_keys.h"
#include "router/fleet/view_pages.h"
#include "sched/routing/residency.h"

enum { VIEW_FILE_BYTES_MAX = 256 << 20 };

/* The models that have a name, in the view's order. */
struct view_called {
    const struct proto_view_model *model;
    const struct view_called *next;
};

struct view {
    struct buf frame;
    struct arena arena;
    struct proto_view now;   /* index 0: none yet */
    struct map keys;         /* half a hash → struct proto_view_key */
    struct map tenants;      /* name → struct proto_view_tenant */
    struct map models;       /* name or alias → struct view_called */
    struct map repositories; /* the last part of a repository's name → struct view_called */
    size_t bases_count;      /* models that are not adapters */
    struct map placed;       /* a model's name → how many of its replicas have a node */
    struct map allowances;   /* allowance_name → struct proto_view_allowance */
    bool has_patterns;       /* an alias has a star */
    bool has_shared;         /* several models have the same alias */
    struct view_pages pages; /* the keys, if `now` has none */
    bool is_behind;          /* a newer view was refused because pages were missing */
    struct former_keys former;
    struct denials heard; /* from engines; those that are newer than `now` hold */
};

void view_init(struct view *view);
void view_free(struct view *view);

/* Takes a VIEW, a page of KEYS, or what view_save wrote. STATUS_OK: there is a new view. STATUS_AGAIN: not newer than what
 * is there, or only a page. Otherwise it is none of these: *error says why. */
MUST_CHECK enum status view_offer(struct view *view, struct bytes frame, struct error *error);

void view_save(const struct view *view, struct buf *out);
/* All keys, as KEY_PAGES + 1 arrays. */
const struct proto_view_key *view_keys(const struct view *view, size_t array, size_t *count);

/* What engines have told of keys and people since this view. */
struct proto_denial_list view_denials(const struct view *view);

/* Who asks, as the view has them. */
struct view_caller {
    const struct proto_view_key *key;
    const struct proto_view_tenant *tenant;
    const char *person;  /* the name in a token that acts as the tenant's key `members`; else NULL */
    const char *subject; /* and its ISSUER/SUBJECT */
};

/* Whose an API key is. False: nobody's, or it has expired. The key is hashed and found by its hash: how long that takes
 * depends on the hash alone, which whoever guesses keys can't steer; the match itself is in constant time.
 *
 * An expired key goes by two ways. The promise is the coordinators': they remove it from the log when a majority of
 * their clocks is past its time. wall_s is this router's own clock, which may be wrong; it ends the key on time where
 * no coordinator can be reached. */
bool view_caller(const struct view *view, struct bytes api_key, uint64_t wall_s, struct view_caller *out);
/* The same from the key's hash, for a request that was let in under an earlier view. */
bool view_caller_by_hash(const struct view *view, const uint8_t hash[CRYPTO_HASH_BYTES], uint64_t wall_s,
                         struct view_caller *out);
/* For messages only: also a key that has expired or was revoked. NULL: it is not known. */
const struct proto_view_key *view_any_key(const struct view *view, struct bytes api_key);
/* The name itself if it reaches a model for this key. Otherwise the longest of the key's aliases with stars that matches it, if any. */
struct bytes view_name_for(const struct view *view, const struct proto_view_key *key, struct bytes name);
/* The model's alias that equals the name, or else its longest that matches. With a key, only those count that it may use. Empty: none. */
struct bytes view_alias_of(const struct proto_view_key *key, const struct proto_view_model *model, struct bytes name);
/* A model, by its name or an alias, that the key may use under that name or its own; of several, the first. NULL: there is
 * none of that name, or it is not for this key, which must not learn the difference. A name that is neither may be the
 * Hugging Face repository that a model came from; of several, the oldest answers. */
const struct proto_view_model *view_model_for(const struct view *view, const struct proto_view_key *key,
                                              struct bytes name);
/* The name of the only model that the key may use; empty: there are several, or none. */
struct bytes view_only_model(const struct view *view, const struct proto_view_key *key);
/* Whether the key's list of models allows it, and it is not another tenant's. NULL: no. */
bool view_key_may_use(const struct proto_view_key *key, const struct proto_view_model *model);
const struct proto_view_model *view_model(const struct view *view, struct bytes name);
const struct view_called *view_called(const struct view *view, struct bytes name); /* NULL: none is */
size_t view_placed(const struct view *view, const struct proto_view_model *model); /* replicas that have a node */
/* The model whose replicas run that one: an adapter's base, or else itself. NULL: the base is gone, or `model` is NULL. */
const struct proto_view_model *view_host(const struct view *view, const struct proto_view_model *model);
/* Whether the key may use that model, or an adapter of it. */
bool view_key_may_reach(const struct view *view, const struct proto_view_key *key, struct bytes host);
/* Whether clients may call the model so with this key. */
bool view_answers_to(const struct proto_view_key *key, const struct proto_view_model *model, struct bytes name);

bool view_consents(const struct view *view, struct bytes tenant); /* to providers */
/* False for a provider's model, unless the key's tenant consents. */
bool view_may_buy(const struct view *view, const struct proto_view_key *key, const struct proto_view_model *model);
struct residency view_residency(const struct proto_view_tenant *tenant);
/* Takes the tenant's rule as it is now. A rule that was lifted, or whose tenant is gone, stays for what began under it. */
void view_confine(const struct view *view, struct residency *residency);
const char *view_copy_label(struct bytes label, char out[LABEL_BYTES]); /* returns `out` */

#endif
