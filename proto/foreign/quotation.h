/* proto/foreign/quotation: the words of another inference server inside a reason or a line of the log.
 *
 * A server may print prompts and its environment, so bug reports and the web console leave its words out. A quotation runs from
 * its introduction to the end of the text. Stored reasons use the same introductions, so never reword one. Pure. */
#ifndef SHOAL_PROTO_FOREIGN_QUOTATION_H
#define SHOAL_PROTO_FOREIGN_QUOTATION_H

#include "base/bytes.h"

/* The introductions, as parts of printf formats. Each is followed directly by the server's words. */
#define QUOTATION_OF_LOG     "its log says: "
#define QUOTATION_OF_PROBE   "a request for one token failed: "
#define QUOTATION_OF_ADAPTER "it can't load the LoRA adapter: "
#define QUOTATION_OF_ENGINE  "%s: " /* takes a name of SETTING_ENGINES */

/* Whether `before` ends with an introduction. */
bool quotation_follows(struct bytes before);

#endif
