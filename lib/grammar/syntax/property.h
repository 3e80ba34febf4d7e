/* grammar/syntax/property: the code points of a Unicode property as ECMA-262 names it: general categories, short or long,
 * alone or behind General_Category= (gc=), scripts behind Script= (sc=) or Script_Extensions= (scx=), Any, ASCII and
 * Assigned. Other binary properties are unknown here. */
#ifndef SHOAL_GRAMMAR_SYNTAX_PROPERTY_H
#define SHOAL_GRAMMAR_SYNTAX_PROPERTY_H

#include "grammar/automaton/builder.h"

/* Writes the ranges, ascending and apart, and returns how many there are; more than `max` are counted only. 0: the name
 * is unknown. */
size_t property_ranges(struct bytes name, struct code_range *out, size_t max);

#endif
