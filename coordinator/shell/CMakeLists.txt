# Everything but main is a library, so that tests can run whole coordinators.
shoal_room(coordinator_shell SOURCES shell.c replication.c first_start.c founding.c serve.c propose.c reports.c healing.c
    control_loop.c usage.c usage_files.c purses.c limits.c alerts.c members.c joins.c coordinators.c seat.c metrics.c
    backup.c restore.c salvage.c reads.c hasher.c power.c inspect.c issuers.c dry_runs.c
    LIBS shoal_oidc_provider shoal_hub shoal_coordinator shoal_consensus shoal_net shoal_proto shoal_sched shoal_base)
target_compile_definitions(shoal_coordinator_shell PRIVATE SHOAL_VERSION="${SHOAL_VERSION}")
shoal_program(shoal-coordinator SOURCES main.c LIBS shoal_coordinator_shell)
