# consensus/ is a library of its own, so that only it sees libraft; the rest of the room links it by replog.h.
add_subdirectory(consensus)
file(GLOB coordinator_sources CONFIGURE_DEPENDS *.c state/*.c control/*.c control/members/*.c accounting/*.c dry_run/*.c)
shoal_room(coordinator SOURCES ${coordinator_sources} LIBS shoal_consensus shoal_kinds shoal_proto shoal_sched shoal_base)
add_subdirectory(shell)
