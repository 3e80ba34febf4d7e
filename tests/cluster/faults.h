/* faults: does to hosts what a script says, and knows what that has done to each of them. It never asks the cluster. */
#ifndef SHOAL_TESTS_CLUSTER_FAULTS_H
#define SHOAL_TESTS_CLUSTER_FAULTS_H

#include "tests/cluster/cluster.h"

/* A step of docs/internals/simulator.md, with "" for absent words. False: it is not a fault. */
bool faults_strike(const char *verb, const char *subject, const char *detail);
void faults_heal(void);
bool faults_router_knows(uint64_t changed_us); /* at least one has had the time to hear of a change then */
bool faults_restore_is_open(void);             /* a router may yet give its view back */
void faults_restore(void);                     /* all coordinators lose their disks, and get the backup */
void faults_look(void);                        /* brings the machines' times up to date */

bool faults_is_lost(const struct machine *machine);       /* its program is dead, paused or cut off */
bool faults_is_in_contact(const struct machine *machine); /* with a leader, and for long enough to have found it */
bool faults_is_fit(const struct machine *node);           /* a new replica there would serve both routers */
/* For how long no fault has begun or ended, and none has lasted but those of nodes or of one coordinator. */
uint64_t faults_calm_us(void);

/* When each was last so; 0: never. */
struct faults {
    uint64_t rack_us;   /* several nodes were lost */
    uint64_t skewed_us; /* a router or a coordinator had the wrong date */
    uint64_t lossy_us;  /* the network lost frames */
    uint64_t restored_us;
};
extern struct faults faults;

#endif
