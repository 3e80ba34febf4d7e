/* levels: which commands of the replicated log, and which fields of them, came with which format level.
 *
 * Every coordinator must read the log alike, so the log holds nothing above the level that all of them know: the leader
 * raises the replicated level (cmd_level) when every program in the cluster is new enough. Each release has one level, from 0
 * for 0.1.0 on. The rows of messages.def state the levels, and a new command or field gets PROTO_LEVEL. Tests hold each
 * released level to the schema that tests/releases records for it.
 *
 * Programs work only with those of the last release, whose level is the floor. Stored state of any level opens, and its leader
 * raises it to the floor before it does anything else. So only the state machine, which replays old logs, asks for a level
 * below the floor. Pure. */
#ifndef SHOAL_PROTO_LEVELS_H
#define SHOAL_PROTO_LEVELS_H

#include "proto/proto.h"

enum { PROTO_LEVEL = 8 };           /* the highest that this build understands */
#define PROTO_LEVEL_VERSION "0.9.0" /* of shoal, the first that has it */
enum { PROTO_LEVEL_FLOOR = PROTO_LEVEL - 1 };

/* Constants, such as PROTO_COMMAND_LEVEL(cmd_node_stop) and PROTO_FIELD_LEVEL(view_model, base). An unknown name does not
 * compile, and neither does a field whose row states no level. */
#define PROTO_COMMAND_LEVEL(command) ((unsigned)proto_level_##command)
#define PROTO_FIELD_LEVEL(record, field)                                                                               \
    ((unsigned)sizeof(char[(int)sizeof(((struct proto_levels_##record *)0)->field) - 2]))

/* The lowest level at which the log may hold this command, by the fields that are set, those of a cmd_apply's changes
 * included. What a cmd_once carries inside is a frame of its own and counts for itself. */
unsigned proto_level_of(const struct proto_message *command);
/* The first version of shoal that has a level, from 1 to PROTO_LEVEL. */
const char *proto_level_version(unsigned level);
/* STATUS_UNSUPPORTED: the level is below the floor. The error names `who`, both versions and the step. A `step` of NULL is for
 * coordinators, or a whole cluster. */
MUST_CHECK enum status proto_check_floor(const char *who, uint64_t level, const char *step, struct error *error);

/* A field's row does not name its record, so its level is kept as the size of a struct's member: level + 2, or 1 for none. */
/* clang-format off */
#define RECORD_BEGIN(name, ...) struct proto_levels_##name {
#define RECORD_END(name) };
#define COMMAND_BEGIN(name, NAME, opcode, level, doc) enum { proto_level_##name = (level) / LEVEL(1) }; RECORD_BEGIN(name, doc)
#define COMMAND_END RECORD_END
#define MESSAGE_BEGIN RECORD_BEGIN
#define MESSAGE_END RECORD_END
#define FIELD_U64(tag, name, ...) char name[(tag) < LEVEL(1) ? 1 : (tag) / LEVEL(1) + 2];
#define FIELD_F64 FIELD_U64
#define FIELD_BOOL FIELD_U64
#define FIELD_TEXT FIELD_U64
#define FIELD_BLOB FIELD_U64
#define FIELD_IDS FIELD_U64
#define FIELD_ONE FIELD_U64
#define FIELD_LIST FIELD_U64
#include "proto/messages.def"
/* clang-format on */

#endif
