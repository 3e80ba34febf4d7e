/* worker/proxy/hosted: what differs from the passed path (passed.h) if the server is only a public API, such as a provider's.
 *
 * Each call may cost money, so the proxy makes none of its own, and serves a stream with one call. It ends each stream in one of
 * three ways, by which the router bills it (router/admission/router_purchase.h):
 *
 *   a count     the provider's last word on the call, as PASSED_COUNT
 *   a refusal   only if the provider has not got the call, or has said that it made no answer
 *   a fault     in all other cases; nobody knows what it will charge
 *
 *   The provider answers                  The stream             The replica
 *   429, 503 or 529                       goes elsewhere         takes no stream for the time of Retry-After, or a second
 *   401, or can't be reached              goes elsewhere         fails when its open calls have ended; the next one reads the key again
 *   no quota, 402, 403, no such model     counts a fault         shows the reason until a call succeeds
 *   408 or another 5xx                    counts a fault
 *   another 4xx                           fails, with the reason
 *
 * Servers know different members. If a 400 names one of ours, the call is made again without it, and so are all later ones once
 * that has worked. A call that is silent for stall_us has failed. Pure. */
#ifndef SHOAL_WORKER_PROXY_HOSTED_H
#define SHOAL_WORKER_PROXY_HOSTED_H

#include "worker/proxy/proxy_state.h"

enum { HOSTED_STREAMS = 1024 }; /* at once, for each replica */

extern const struct proxy_path hosted_path;

/* Sees each step of a stream before the proxy does. True: the stream has ended, and its entry is gone. */
bool hosted_follow(struct proxy *proxy, struct entry *entry, enum proxy_next next, const struct error *error);
void hosted_give_up(struct proxy *proxy, const struct error *why); /* it takes no more streams, and then fails */
void hosted_tick(struct proxy *proxy);

#endif
