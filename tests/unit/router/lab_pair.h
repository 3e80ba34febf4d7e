/* lab_pair: a lab with two served models, "m" on engine 0 and "o" on engine 1, whose records a test writes itself. */
#ifndef SHOAL_TESTS_UNIT_ROUTER_LAB_PAIR_H
#define SHOAL_TESTS_UNIT_ROUTER_LAB_PAIR_H

#include "tests/unit/router/lab.h"

struct pair {
    struct lab *lab;
    struct proto_view_model models[2];   /* with the next pair_view, as are the next ones */
    struct proto_view_tenant tenants[2]; /* but their names and secrets */
};

void lab_offer_view(struct lab *lab, struct proto_view view); /* as the next one, to any lab */
void pair_open(struct pair *pair);
void pair_view(struct pair *pair);
/* The engine that has the request answers it. Returns that engine. */
size_t pair_answer(struct pair *pair, uint64_t request, const char *text, enum proto_finish reason);
/* The value of a series on the router's page, such as `name{label="x"}`; -1: it is not there. */
double pair_metric(struct pair *pair, const char *series);

#endif
