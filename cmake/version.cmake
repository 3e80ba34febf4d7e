# SHOAL_VERSION: a release's is the project's version, like 0.3.0. On the way to it, it is a pre-release of that, with the number of
# commits and the commit where there is a repository: 0.3.0-dev.981+g602297f. As of the last time that cmake ran: a commit alone
# makes nobody compile again. tests/releases/README.md says how a release is made.
# SHOAL_TIME: the commit's, in seconds since 1970; the start of 2026 without one.
set(SHOAL_PRERELEASE "") # empty in the commit of a release

find_program(GIT git)
set(SHOAL_VERSION ${PROJECT_VERSION}${SHOAL_PRERELEASE})
set(SHOAL_TIME 1767225600)
if(GIT AND EXISTS ${CMAKE_SOURCE_DIR}/.git)
    execute_process(COMMAND ${GIT} -C ${CMAKE_SOURCE_DIR} rev-list --count HEAD
        OUTPUT_VARIABLE count OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
    execute_process(COMMAND ${GIT} -C ${CMAKE_SOURCE_DIR} rev-parse --short=7 HEAD
        OUTPUT_VARIABLE commit OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
    execute_process(COMMAND ${GIT} -C ${CMAKE_SOURCE_DIR} log -1 --format=%ct
        OUTPUT_VARIABLE time OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
    if(time)
        set(SHOAL_TIME ${time})
    endif()
    if(SHOAL_PRERELEASE AND count AND commit)
        string(APPEND SHOAL_VERSION .${count}+g${commit})
    endif()
endif()
