# The operator's tool: everything but main is a library, so that its parts can be tested.
file(GLOB_RECURSE cli_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
list(FILTER cli_sources EXCLUDE REGEX "/main\\.c$")
shoal_pkg(EDIT libedit)
shoal_room(cli SOURCES ${cli_sources}
    LIBS shoal_api shoal_operate shoal_router shoal_optimise shoal_bench shoal_sim shoal_engine shoal_kinds shoal_text shoal_hub shoal_model shoal_net shoal_fabric shoal_problems shoal_proto shoal_sched shoal_base
    PRIVATE_LIBS PkgConfig::EDIT)
set_source_files_properties(version.c inspect/debug.c preflight/preflight.c selftest/selftest.c PROPERTIES COMPILE_DEFINITIONS SHOAL_VERSION="${SHOAL_VERSION}")
shoal_program(shoal SOURCES main.c LIBS shoal_cli)

# Man pages, completion and the schema of a fleet's file, printed by the programs themselves: the target `share` puts them beside bin/, where man and
# bash-completion look for what belongs to a program in $PATH.
set(share ${CMAKE_BINARY_DIR}/share)
set(share_commands COMMAND ${CMAKE_COMMAND} -E make_directory ${share}/bash-completion/completions
    ${share}/zsh/site-functions ${share}/fish/vendor_completions.d ${share}/man/man1)
foreach(program coordinator router worker engine)
    list(APPEND share_commands COMMAND shoal-${program} --help=man > ${share}/man/man1/shoal-${program}.1)
endforeach()
add_custom_target(share ${share_commands}
    COMMAND shoal help --man ${share}/man/man1
    COMMAND ${CMAKE_COMMAND} -E make_directory ${share}/shoal
    COMMAND shoal export --schema > ${share}/shoal/fleet.schema.json
    COMMAND shoal completion bash > ${share}/bash-completion/completions/shoal
    COMMAND shoal completion zsh > ${share}/zsh/site-functions/_shoal
    COMMAND shoal completion fish > ${share}/fish/vendor_completions.d/shoal.fish
    COMMENT "man pages, completion and schema in ${share}")
