/* text/chat/adapt: a conversation, rewritten for a chat template that refuses it or leaves some of it out.
 *
 * The APIs allow messages in any order; most templates were written for one system message and then users and assistants
 * in turn. Each adaptation removes one such difference and keeps every text. They combine freely, and
 * text/chat/conversation.h finds out which ones a template needs. Pure; linear in the size of the conversation. */
#ifndef SHOAL_TEXT_CHAT_ADAPT_H
#define SHOAL_TEXT_CHAT_ADAPT_H

#include <stdbool.h>

#include "base/json/json.h"
#include "text/chat/toolcall_format.h"

/* Bits, roughly from the least change to the greatest. */
enum adaptation {
    ADAPT_JOIN_PARTS = 1 << 0,       /* content is one string */
    ADAPT_JOIN_SYSTEM = 1 << 1,      /* system messages in a row are one */
    ADAPT_JOIN_TURNS = 1 << 2,       /* the user's messages in a row are one, and so are the assistant's */
    ADAPT_PAIR_RESULTS = 1 << 3,     /* results directly follow their calls; those of no call are the user's text */
    ADAPT_WHOLE_TOOLS = 1 << 4,      /* every function has a description, parameters and their properties */
    ADAPT_OBJECT_ARGUMENTS = 1 << 5, /* arguments that are not an object become {"arguments": TEXT} */
    ADAPT_SHORT_IDS = 1 << 6,        /* ids of calls are nine letters and digits */
    ADAPT_NAME_RESULTS = 1 << 7,     /* a result has the name of its function */
    ADAPT_LATE_SYSTEM = 1 << 8,      /* system messages after the start are the user's */
    ADAPT_ONE_CALL = 1 << 9,         /* each call is a message, followed by its result */
    ADAPT_FILL_EMPTY = 1 << 10,      /* an empty message gets a word */
    ADAPT_ALTERNATE = 1 << 11,       /* a word is put in wherever the user's or the assistant's turn is missing */
    ADAPT_TEXT_APART = 1 << 12,      /* text beside calls is a message of its own */
    ADAPT_NO_SYSTEM = 1 << 13,       /* all system messages are the user's */
    ADAPT_RESULTS_AS_TEXT = 1 << 14, /* these three: text/chat/tools_text.h */
    ADAPT_CALLS_AS_TEXT = 1 << 15,
    ADAPT_TOOLS_AS_TEXT = 1 << 16,
    ADAPT_TRANSCRIPT = 1 << 17,  /* the user reports what the assistant said */
    ADAPT_EMPTY_TOOLS = 1 << 18, /* no tools are an empty list */
    ADAPT_ALL = (1 << 19) - 1
};

struct adapt_options {
    unsigned adaptations;
    enum toolcall_format format; /* of calls that become text */
    bool continues;              /* the answer goes on with the last message, which therefore stays one of its own */
};

/* `context`: {"messages", "tools", …}. Returns a new one that shares its texts; the caller frees it. */
struct json *adapt_context(const struct json *context, const struct adapt_options *options);

#endif
