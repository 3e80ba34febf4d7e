/* router/responses/responses_stored: reads a body that may refer to stored responses, by previous_response_id or item_reference.
 *
 * Such a body is read twice. The first reading only lists the responses that it needs, in request->stored.wanted. The second gets
 * their items (STORE_LOAD_RESPONSES), and reads the request as if its client had sent those. Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_RESPONSES_STORED_H
#define SHOAL_ROUTER_RESPONSES_RESPONSES_STORED_H

#include "router/openai/answer/dialect.h"

dialect_reader responses_stored_read, responses_stored_read_count, responses_stored_read_compact;

#endif
