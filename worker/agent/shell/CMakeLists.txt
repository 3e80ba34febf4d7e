shoal_program(shoal-worker SOURCES main.c shell.c perform.c jobs.c pools.c weights.c messages.c examine.c launch.c
    engine_command.c engine_keys.c ports.c reckon.c devices.c disk.c guests.c coordinators.c supply.c adapters.c give.c metrics.c server_metrics.c gpus.c
    programs.c scope.c segments.c fits.c logs.c survey.c surveys.c sweep.c
    LIBS shoal_agent shoal_kinds shoal_swarm shoal_hub shoal_model shoal_net shoal_fabric shoal_proto shoal_sched shoal_base)
target_compile_definitions(shoal-worker PRIVATE SHOAL_VERSION="${SHOAL_VERSION}")
