/* text/chat/reasoning_channels: the messages of an answer in Harmony, Muse or Inkling, sorted into thoughts and content.
 *
 * An answer is a series of messages, each a header and a body. In Harmony (gpt-oss):
 *
 *   <|channel|>analysis<|message|>…<|end|><|start|>assistant<|channel|>final<|message|>…
 *
 * Bodies on the channel `analysis` are thoughts; the others are content. A header that addresses a function, in any of
 * the ways that models write it, goes into the content in the one spelling of TOOLCALL_HARMONY. Text where a header
 * should be is content. Used by reasoning.c, whose states it shares: START and BEHIND read a header, INSIDE and OUTSIDE
 * a body. Pure; holds at most one header. */
#ifndef SHOAL_TEXT_CHAT_REASONING_CHANNELS_H
#define SHOAL_TEXT_CHAT_REASONING_CHANNELS_H

#include "text/chat/reasoning.h"

void reasoning_channels_push(struct reasoning *reasoning, uint8_t byte, struct buf *thoughts, struct buf *content);
void reasoning_channels_finish(struct reasoning *reasoning, struct buf *thoughts, struct buf *content);

#endif
