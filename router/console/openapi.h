/* router/console/openapi: an OpenAPI 3.1 description from a table of operations, for routers and for `shoal api`. Pure. */
#ifndef SHOAL_ROUTER_CONSOLE_OPENAPI_H
#define SHOAL_ROUTER_CONSOLE_OPENAPI_H

#include "base/json/writer.h"

/* Parameters and schemas are named as in the components. */
struct openapi_operation {
    const char *method, *path; /* with {parameters} */
    const char *id, *summary;
    const char *parameters;    /* "a|b", besides those of the path; NULL: none */
    const char *takes, *gives; /* a schema, or a media type; NULL: no body. A PUT that gives one may answer 201 */
};

struct openapi {
    struct json_writer json;
    char path[96]; /* the open one */
};

struct openapi openapi_begin(struct buf *out, const char *title, const char *version);
/* Operations of one path must be adjacent. `who` may call it; NULL: it needs no credential. */
void openapi_add(struct openapi *api, const struct openapi_operation *operation, const char *who);
/* components: JSON with `parameters` and `schemas`. add_schemas: NULL, or writes more of those. */
void openapi_end(struct openapi *api, struct bytes components, void (*add_schemas)(struct json_writer *json));

#endif
