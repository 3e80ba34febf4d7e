/* operate/operator_ask: what the files of the operator's channel share. Private to operator*.c. */
#ifndef SHOAL_OPERATE_OPERATOR_ASK_H
#define SHOAL_OPERATE_OPERATOR_ASK_H

#include "operate/operator.h"

/* Memory for an answer that is put together from several messages. Frees that of the previous one. */
struct arena *operator_renew_arena(struct operator_channel *channel);

#endif
