/* worker/proxy/peers: the siblings that a server may pull KV blocks from, and whether a pull pays.
 *
 *   new ──greeted──▶ usable ──the server loses it──▶ in trouble ──greeted again, and no word for a while──▶ usable
 *
 * A server's first request to a peer only connects, so each is greeted with a request for one token. A peer of another
 * numerics class is never used. Addresses come from the agent alone. Pure; all zero but `pull` is a valid start. */
#ifndef SHOAL_WORKER_PROXY_PEERS_H
#define SHOAL_WORKER_PROXY_PEERS_H

#include "worker/kinds/kind.h"

enum { PEERS_MAX = 64, PEER_NAME_BYTES = 129, PEERS_TROUBLE_BYTES = 241 };

struct peer {
    char replica[PEER_NAME_BYTES];
    struct kind_source source;
    uint64_t incarnation, class_id;
    /* Ours: */
    int greetings; /* one for each data-parallel rank */
    uint64_t lost_us;
    char why[100]; /* it was lost; "": it is not in trouble */
};

struct peers {
    struct peer list[PEERS_MAX];
    size_t count;
    uint64_t class_id; /* of our own server */
    int last_rank;     /* of its data-parallel ones, which listen at consecutive ports */
    uint64_t pull;     /* the number of the last one; random at first */
    double share;      /* of the time to compute tokens that pulling them takes; 0: not measured */
    uint64_t pulled_tokens;
    uint32_t pulls_uncounted, pulls_in_vain; /* since the server last told its count; since that last rose */
    char why_off[PEERS_TROUBLE_BYTES];       /* our own server runs without KV transfer; "": it has it */
};

/* Replaces the list. What is known of a process that stays in it is kept. */
void peers_set(struct peers *peers, const struct peer *list, size_t count);
void peers_lose(struct peers *peers, struct bytes address, struct bytes why, uint64_t now_us);
/* Whom to greet now, if anybody, and from which of our ranks. Call it regularly. */
struct kind_source peers_greet(struct peers *peers, uint64_t now_us, int *rank);

bool peers_can_pull(const struct peers *peers, const char *replica);
/* Where to pull so many tokens, if that pays. A stream that has moved always pulls: its prefill would delay other streams. */
struct kind_source peers_choose(struct peers *peers, const char *replica, uint32_t tokens, bool has_moved);
/* A pull took this share of the time that computing would have. */
void peers_measure(struct peers *peers, uint32_t tokens, double share);
/* The server has told its count, which covers so many of pulls_uncounted. */
void peers_count(struct peers *peers, uint64_t pulled_tokens, uint32_t pulls);

double peers_share(const struct peers *peers); /* 0: there is nobody to pull from */
void peers_write_trouble(const struct peers *peers, char out[PEERS_TROUBLE_BYTES]); /* "": none */

#endif
