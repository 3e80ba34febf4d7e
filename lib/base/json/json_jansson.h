/* json_jansson: jansson's header beside ours, for json.c and json_quick.c alone. */
#ifndef SHOAL_BASE_JSON_JSON_JANSSON_H
#define SHOAL_BASE_JSON_JSON_JANSSON_H

/* Both headers name things alike; jansson's step aside. */
#define JSON_NULL    JANSSON_NULL
#define JSON_FALSE   JANSSON_FALSE
#define JSON_TRUE    JANSSON_TRUE
#define JSON_INTEGER JANSSON_INTEGER
#define JSON_REAL    JANSSON_REAL
#define JSON_STRING  JANSSON_STRING
#define JSON_ARRAY   JANSSON_ARRAY
#define JSON_OBJECT  JANSSON_OBJECT
#define json_string  jansson_string
#define json_integer jansson_integer
#include <jansson.h>
#undef JSON_NULL
#undef JSON_FALSE
#undef JSON_TRUE
#undef JSON_INTEGER
#undef JSON_REAL
#undef JSON_STRING
#undef JSON_ARRAY
#undef JSON_OBJECT
#undef json_string
#undef json_integer
#undef json_is_integer
#undef json_is_number
#undef json_is_string

#include "base/json/json.h"

json_t *jansson_integer(json_int_t value) __asm__("json_integer");

#endif
