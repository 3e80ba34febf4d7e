/* router/endpoints/router_files: the endpoints under /v1/files and /v1/batches, and /v1/responses/ID.
 * Each call is one or more jobs in its tenant's folder
 * (batches/store_job.h). Uploads and downloads move a piece at a time, at the pace of the disk and the client. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_FILES_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_FILES_H

#include "router/batches/store_job.h"
#include "router/core/router_internal.h"

api_handler files_upload_head; /* of POST /v1/files */
api_handler files_files, files_file, files_batches, files_batch, files_response;
api_handler files_survey; /* batches for the web console, without their metadata and errors */
void files_piece(struct router *router, const struct router_event *event);
void files_client(struct router *router, const struct router_event *event);
void files_stored(struct router *router, struct store_job *job);
void files_tick(struct router *router);
void files_close(struct router *router);

#endif
