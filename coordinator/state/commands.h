/* coordinator/state/commands: lets a row of commands.def find its opcode by the command's name: COMMAND_OPCODE(cmd_node). */
#ifndef SHOAL_COORDINATOR_STATE_COMMANDS_H
#define SHOAL_COORDINATOR_STATE_COMMANDS_H

#define COMMAND_OPCODE(name) command_opcode_##name

/* Only commands, so that the compiler reports a switch that lacks one. */
enum command_opcode {
#define COMMAND_BEGIN(name, NAME, opcode, level, doc) COMMAND_OPCODE(name) = (opcode),
#include "proto/messages.def"
};

#endif
