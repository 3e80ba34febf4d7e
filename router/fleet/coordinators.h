/* router/fleet/coordinators: which coordinator is asked for the view, when, and how old the truth is that they tell.
 *
 * Every 100 ms one question: to the leading coordinator, then to one of the others in their turn. So the leader hears
 * five times a second which view this router has, whoever revokes a key need not wait longer, and a silent one costs
 * only its own turns. Who answers with a view does not matter: it is a function of the applied state, and the core
 * keeps the highest.
 *
 * Each answer says how long ago that coordinator was in contact with a majority of them. One that is cut off has nothing
 * newer for ever; its answers make nothing fresh. Pure. */
#ifndef SHOAL_ROUTER_FLEET_COORDINATORS_H
#define SHOAL_ROUTER_FLEET_COORDINATORS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "proto/proto.h"

enum { COORDINATORS_MAX = 16, COORDINATORS_ASK_US = 100000, COORDINATORS_LED_US = 1000000 };
#define COORDINATORS_NONE SIZE_MAX

struct coordinators {
    size_t count;
    size_t turn;                    /* whose it is among the others */
    uint64_t due_us;                /* the next question; 0: at once */
    size_t leader;                  /* who said last that it leads, and */
    uint64_t led_us;                /* when; 0, or COORDINATORS_LED_US ago: nobody is known to */
    bool leader_asked;              /* by the last question */
    uint64_t fresh_us;              /* so new is what they told, by now_us' clock; 0: they told nothing yet */
    uint64_t first_us;              /* of the first question */
    uint64_t cluster_s, cluster_us; /* the cluster's time as a leader last told it, and when; 0: none has */
};

/* Whom to ask now; COORDINATORS_NONE: nobody, it is not time yet. */
size_t coordinators_ask(struct coordinators *coordinators, uint64_t now_us);
/* Who leads, as far as is known; COORDINATORS_NONE: nobody. */
size_t coordinators_leader(const struct coordinators *coordinators, uint64_t now_us);
/* One is none any more: those behind it move up. */
void coordinators_removed(struct coordinators *coordinators, size_t index);
/* The question could not even be sent: somebody else at once. */
void coordinators_unsent(struct coordinators *coordinators, size_t index);
/* Its answer. same->sequence is the time of the question, as coordinators_ask had it: an answer that waited in a socket,
 * as after this process was stopped, is as old as its question. */
void coordinators_answered(struct coordinators *coordinators, size_t index, const struct proto_view_same *same,
                           uint64_t now_us);
/* The time by which keys, files and batches expire: this host's, `own_s`, unless that is far from the cluster's. */
uint64_t coordinators_time_s(const struct coordinators *coordinators, uint64_t own_s, uint64_t now_us);
/* Whether the router has just started, and a leader may yet contradict its clock. */
bool coordinators_await_time(const struct coordinators *coordinators, uint64_t now_us);

#endif
