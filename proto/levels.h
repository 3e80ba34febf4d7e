/* levels: which commands of the replicated log, and which fields of them, came with which format level.
 *
 * Every coordinator must read the log alike, so the log holds nothing above the level that all of them know: the leader
 * raises the replicated level (cmd_level) when every program in the cluster is new enough. Level 0 is what release
 * 44adf0e reads, and levels 1 to 3 what 0.2.0 to 0.4.0 read. levels.c has the list; whoever adds a command,
 * or a field to one, enters it there under level 4, and raises PROTO_LEVEL once for each release. Pure. */
#ifndef SHOAL_PROTO_LEVELS_H
#define SHOAL_PROTO_LEVELS_H

#include "proto/proto.h"

enum { PROTO_LEVEL = 3 };           /* the highest that this build understands */
#define PROTO_LEVEL_VERSION "0.4.0" /* of shoal, the first that has it */

/* The lowest level at which the log may hold this command, by the fields that are set, those of a cmd_apply's changes
 * included. What a cmd_once carries inside is a frame of its own and counts for itself. */
unsigned proto_level_of(const struct proto_message *command);
/* Of one field of a message, command or record (by its name in messages.def), or of the whole command with tag 0. */
unsigned proto_level_of_field(const char *name, unsigned tag);
/* The first version of shoal that has a level, from 1 to PROTO_LEVEL. */
const char *proto_level_version(unsigned level);

#endif
