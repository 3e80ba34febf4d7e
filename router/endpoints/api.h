/* router/endpoints/api: which endpoint an HTTP request means, and in which dialect it is answered.
 *
 * Endpoints that call a model belong to the dialects (router/dialects); the router's own are a table here. What doesn't fit
 * is an error: 404 for an unknown path, 405 with Allow for another method, 415 for a body that isn't JSON. Pure. */
#ifndef SHOAL_ROUTER_ENDPOINTS_API_H
#define SHOAL_ROUTER_ENDPOINTS_API_H

#include <stdbool.h>

#include "router/openai/api_http.h"
#include "router/openai/openai_error.h"
#include "router/request/api_call.h"

#define API_UPLOAD_PATH "/v1/files" /* a POST to it is taken in pieces, or refused at its head */

bool api_resolve(const struct api_http *http, struct api_call *call, struct openai_error *error);

#endif
