# Three libraries are of one version on every system, Debian 12's, and linked statically: coordinators of one cluster need
# one engine under their log, and routers one table of Unicode, or equal prompts would become different ids. tools/deps
# unpacks Debian 12's packages into build/debian12 where the system has other versions.

set(SHOAL_DEBIAN12 ${CMAKE_SOURCE_DIR}/build/debian12)
if(CMAKE_SYSROOT)
    set(SHOAL_DEBIAN12 ${CMAKE_SYSROOT}/debian12)
endif()

# By pkg-config's name: the archive, the version that its .pc file claims (utf8proc 2.8.0 calls itself 2.6.0 there), and the package.
set(SHOAL_PINNED_raft libraft.a 0.15.0 libraft-dev)
set(SHOAL_PINNED_libpcre2-8 libpcre2-8.a 10.42 libpcre2-dev)
set(SHOAL_PINNED_libutf8proc libutf8proc.a 2.6.0 libutf8proc-dev)

# Records the package's exact source version and its license for packaging/. Programs are linked again when that version changes:
# the archive has its package's date, which may be older than they are.
function(shoal_record_pinned target package prefix)
    if(prefix STREQUAL "/usr")
        execute_process(COMMAND dpkg-query -W -f "\${source:Package} (= \${source:Version})\n" ${package} OUTPUT_VARIABLE source)
    elseif(EXISTS ${prefix}/../versions/${package})
        file(READ ${prefix}/../versions/${package} source)
    else()
        message(FATAL_ERROR "The version of ${package} in ${prefix} is not recorded. Run tools/deps --runtime, or --arm64.")
    endif()
    string(REGEX REPLACE "\n.*" "" source "${source}")
    if(NOT source) # there is no dpkg
        set(source ${package})
    endif()
    file(CONFIGURE OUTPUT ${CMAKE_BINARY_DIR}/pinned/${package} CONTENT "${source}")
    set_target_properties(${target} PROPERTIES INTERFACE_LINK_DEPENDS ${CMAKE_BINARY_DIR}/pinned/${package})
    set_property(GLOBAL APPEND PROPERTY SHOAL_PINNED_SOURCES "${source}")
    set_property(GLOBAL APPEND PROPERTY SHOAL_PINNED_NOTICES ${prefix}/share/doc/${package}/copyright)
endfunction()

# shoal_pinned(VAR NAME): the imported target PkgConfig::VAR, from build/debian12 or, if its version is right, the system.
function(shoal_pinned var name)
    list(GET SHOAL_PINNED_${name} 0 archive)
    list(GET SHOAL_PINNED_${name} 1 version)
    list(GET SHOAL_PINNED_${name} 2 package)
    foreach(prefix ${SHOAL_DEBIAN12}/usr ${CMAKE_SYSROOT}/usr)
        set(libraries ${prefix}/lib/${CMAKE_LIBRARY_ARCHITECTURE})
        set(claimed "")
        if(EXISTS ${libraries}/${archive} AND EXISTS ${libraries}/pkgconfig/${name}.pc)
            file(STRINGS ${libraries}/pkgconfig/${name}.pc claimed REGEX "^Version:")
            string(REGEX REPLACE "^Version: *" "" claimed "${claimed}")
        endif()
        if(claimed STREQUAL version)
            add_library(PkgConfig::${var} STATIC IMPORTED GLOBAL)
            set_target_properties(PkgConfig::${var} PROPERTIES IMPORTED_LOCATION ${libraries}/${archive}
                INTERFACE_INCLUDE_DIRECTORIES ${prefix}/include)
            shoal_record_pinned(PkgConfig::${var} ${package} ${prefix})
            return()
        endif()
    endforeach()
    message(FATAL_ERROR "${archive} of Debian 12 is missing, and no other version will do. Run tools/deps --runtime, "
        "which puts it into ${SHOAL_DEBIAN12} where the system has another.")
endfunction()
