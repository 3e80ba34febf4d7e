# What `cmake --install` lays where: programs, systemd units and their user, man pages, completion, examples of
# configuration files. Everything is below the prefix; the units read /etc/shoal, wherever they are. The modules for CUDA
# and for UCX are components, and so packages, of their own.
include(GNUInstallDirs)
set(CMAKE_INSTALL_DEFAULT_COMPONENT_NAME shoal)

install(TARGETS shoal shoal-coordinator shoal-router shoal-worker shoal-engine RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
if(TARGET shoal-cuda) # the programs look for it beside them
    configure_file(cuda.cmake.in cuda.cmake @ONLY)
    install(SCRIPT ${CMAKE_CURRENT_BINARY_DIR}/cuda.cmake COMPONENT cuda)
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/copyright DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/shoal-cuda COMPONENT cuda)
endif()
if(TARGET shoal-ucx)
    install(CODE "execute_process(COMMAND \"${CMAKE_COMMAND}\" --build \"${CMAKE_BINARY_DIR}\" --target shoal-ucx shoal-fabric
        COMMAND_ERROR_IS_FATAL ANY)" COMPONENT ucx)
    install(TARGETS shoal-ucx shoal-fabric LIBRARY DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT ucx
        RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR} COMPONENT ucx)
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/copyright DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/shoal-ucx COMPONENT ucx)
endif()

# The programs print their own pages, and the prefix is known only now.
set(units shoal-coordinator.service shoal-router.service shoal-worker.service shoal-engines.service shoal-api.service)
list(TRANSFORM units PREPEND ${CMAKE_CURRENT_BINARY_DIR}/ OUTPUT_VARIABLE unit_files)
install(CODE "
    execute_process(COMMAND \"${CMAKE_COMMAND}\" --build \"${CMAKE_BINARY_DIR}\" --target share
        OUTPUT_QUIET COMMAND_ERROR_IS_FATAL ANY)
    set(BIN \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_BINDIR}\")
    if(BIN MATCHES /_CPack_Packages/) # an archive is packed in a folder of its own, and unpacked in /
        set(BIN /usr/${CMAKE_INSTALL_BINDIR})
    endif()
    set(ETC /etc/shoal)
    foreach(unit ${units})
        configure_file(\"${CMAKE_CURRENT_SOURCE_DIR}/\${unit}.in\" \"${CMAKE_CURRENT_BINARY_DIR}/\${unit}\" @ONLY)
    endforeach()
    set(INSTANCE @%i)
    set(OWN_STATE \" shoal/router@%i\")
    configure_file(\"${CMAKE_CURRENT_SOURCE_DIR}/shoal-router.service.in\" \"${CMAKE_CURRENT_BINARY_DIR}/shoal-router@.service\" @ONLY)")
install(FILES ${unit_files} ${CMAKE_CURRENT_BINARY_DIR}/shoal-router@.service DESTINATION lib/systemd/system)
install(FILES shoal.sysusers DESTINATION lib/sysusers.d RENAME shoal.conf)
install(DIRECTORY ${CMAKE_BINARY_DIR}/share/ DESTINATION ${CMAKE_INSTALL_DATADIR})
install(FILES coordinator.conf router.conf worker.conf api.conf DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
# The manual keeps the source tree's layout, so that its links, and the paths in messages, hold.
install(DIRECTORY ../docs ../examples DESTINATION ${CMAKE_INSTALL_DOCDIR} PATTERN generate EXCLUDE PATTERN __pycache__ EXCLUDE)
install(FILES ../README.md ../CHANGELOG.md ../SECURITY.md ../CONTRIBUTING.md DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(FILES monitoring/prometheus.yml monitoring/alerts.yml monitoring/alertmanager.yml monitoring/collector.yml
    monitoring/fleet.json monitoring/model.json monitoring/node.json monitoring/cost.json monitoring/quality.json
    DESTINATION ${CMAKE_INSTALL_DATADIR}/shoal/monitoring) # not with the documentation, which some hosts leave out
install(PROGRAMS slurm/job slurm/power DESTINATION ${CMAKE_INSTALL_DATADIR}/shoal/slurm)
install(PROGRAMS kubernetes/bootstrap DESTINATION ${CMAKE_INSTALL_DATADIR}/shoal/kubernetes)
install(FILES proxies/nginx.conf proxies/haproxy.cfg proxies/envoy.yaml DESTINATION ${CMAKE_INSTALL_DATADIR}/shoal/proxies)

# `cpack --config build/release/CPackConfig.cmake -G DEB` makes packages of it in the current folder, a component each, and so does
# RPM; TGZ makes one archive.
# Installing them starts nothing; removing them keeps /etc/shoal and /var/lib/shoal, and purging takes the state.
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/copyright
    "Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/\n\nFiles: *\nCopyright: 2026 the authors of shoal\n"
    "License: Apache-2.0\n On Debian systems, its text is in /usr/share/common-licenses/Apache-2.0.\n"
    "Comment: The programs are linked statically with the following libraries.\n")
get_property(pinned_sources GLOBAL PROPERTY SHOAL_PINNED_SOURCES)
get_property(pinned_notices GLOBAL PROPERTY SHOAL_PINNED_NOTICES)
foreach(source notice IN ZIP_LISTS pinned_sources pinned_notices)
    if(NOT EXISTS ${notice}) # some containers drop /usr/share/doc, and can still build and run shoal
        install(CODE "message(FATAL_ERROR \"${notice} must ship with shoal, but is missing. Reinstall its package and run cmake again.\")")
        continue()
    endif()
    execute_process(COMMAND sed -E "s/^\\s*\\.?$/./; s/^/ /" ${notice} OUTPUT_VARIABLE text COMMAND_ERROR_IS_FATAL ANY)
    file(APPEND ${CMAKE_CURRENT_BINARY_DIR}/copyright " .\n ==== ${source} ====\n .\n${text}")
endforeach()
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/copyright DESTINATION ${CMAKE_INSTALL_DOCDIR})
set(CPACK_PACKAGE_NAME shoal)
string(REPLACE - ~ CPACK_PACKAGE_VERSION ${SHOAL_VERSION}) # dpkg sorts 0.3.0~dev before 0.3.0, and 0.3.0-dev after it
set(CPACK_PACKAGE_FILE_NAME shoal-${SHOAL_VERSION}-${CMAKE_SYSTEM_NAME}) # of the archive
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
    string(APPEND CPACK_PACKAGE_FILE_NAME -${CMAKE_SYSTEM_PROCESSOR})
endif()
set(CPACK_PACKAGE_CONTACT "the authors of shoal <shoal@example.org>")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_SHOAL_TIME ${SHOAL_TIME})
set(CPACK_PROJECT_CONFIG_FILE ${CMAKE_CURRENT_SOURCE_DIR}/time.cmake)
set(CPACK_PRE_BUILD_SCRIPTS ${CMAKE_CURRENT_SOURCE_DIR}/deb.cmake ${CMAKE_CURRENT_SOURCE_DIR}/libraries.cmake
    ${CMAKE_CURRENT_SOURCE_DIR}/touch.cmake)
set(CPACK_STRIP_FILES ON)
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_ALL shoal) # CPack packs a single one as if there were none, unless it is named
if(TARGET shoal-cuda)
    list(APPEND CPACK_COMPONENTS_ALL cuda)
endif()
if(TARGET shoal-ucx)
    list(APPEND CPACK_COMPONENTS_ALL ucx)
endif()
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
if(CMAKE_CROSSCOMPILING AND CMAKE_SYSTEM_PROCESSOR STREQUAL "aarch64") # dpkg knows only this machine's libraries
    set(CPACK_DEBIAN_PACKAGE_ARCHITECTURE arm64)
    set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS OFF)
    set(CPACK_SHOAL_SHLIBS ${CMAKE_SYSROOT}/shlibs)
endif()
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)

# A description's first line is the summary.
set(CPACK_DEBIAN_SHOAL_PACKAGE_NAME shoal)
set(CPACK_DEBIAN_SHOAL_DESCRIPTION "serves large language models from a fleet of plain machines
Clients speak the OpenAI HTTP API to a router, engines compute on any
number of machines, and three coordinators agree on what runs where.
A stream outlives the engine that makes it.")
# What dpkg-shlibdeps cannot see: libcurl is loaded at run time (models of the hub, budgets' alerts, --traces) and needs
# certificates, and the units reload with procps' kill. Ansible installs no Recommends, so they are only for what an operator
# switches on: --mpirun runs Open MPI, and ucx_info says what a host's fabric can do.
set(CPACK_DEBIAN_SHOAL_PACKAGE_DEPENDS "ca-certificates, libcurl4, procps, tzdata")
set(CPACK_DEBIAN_SHOAL_PACKAGE_RECOMMENDS "openmpi-bin, ucx-utils")
list(JOIN pinned_sources ", " pinned_sources)
set(CPACK_DEBIAN_SHOAL_PACKAGE_SECTION "net\nStatic-Built-Using: ${pinned_sources}") # CPack has no variable for this field
set(CPACK_DEBIAN_SHOAL_PACKAGE_CONTROL_EXTRA ${CMAKE_CURRENT_SOURCE_DIR}/postinst ${CMAKE_CURRENT_SOURCE_DIR}/prerm
    ${CMAKE_CURRENT_SOURCE_DIR}/postrm ${CMAKE_CURRENT_SOURCE_DIR}/preinst)

set(CPACK_DEBIAN_CUDA_PACKAGE_NAME shoal-cuda)
set(CPACK_DEBIAN_CUDA_DESCRIPTION "computes on NVIDIA's GPUs for shoal
The module that engines open when a worker runs with --device cuda or cuda-fast.
It needs NVIDIA's driver, cuBLAS for cuda-fast, and NCCL where there are several GPUs.")
set(CPACK_COMPONENT_CUDA_DEPENDS shoal) # of the same version
set(CPACK_DEBIAN_ENABLE_COMPONENT_DEPENDS ON)
set(CPACK_DEBIAN_CUDA_PACKAGE_SUGGESTS libnccl2)

set(CPACK_DEBIAN_UCX_PACKAGE_NAME shoal-ucx)
set(CPACK_DEBIAN_UCX_DESCRIPTION "carries shoal's KV blocks and activations over RDMA
The module and the helper that engines use when a worker runs with
--fabric ucx, on InfiniBand or RoCE.")
set(CPACK_COMPONENT_UCX_DEPENDS shoal)
set(CPACK_DEBIAN_UCX_PACKAGE_SHLIBDEPS OFF) # the UCX that it was built with need not be Debian's
set(CPACK_DEBIAN_UCX_PACKAGE_DEPENDS "libc6, libucx0 (>= 1.18) | ucx (>= 1.18), ibverbs-providers")

# For RHEL 9. rpmbuild would require Debian's names for the libraries, and offer the private ones to other packages.
set(CPACK_RPM_COMPONENT_INSTALL ON)
set(CPACK_RPM_MAIN_COMPONENT shoal)
set(CPACK_RPM_FILE_NAME RPM-DEFAULT)
set(CPACK_RPM_PACKAGE_AUTOREQPROV no)
set(CPACK_PACKAGE_RELOCATABLE OFF)
set(CPACK_RPM_PACKAGE_LICENSE Apache-2.0)
set(CPACK_RPM_PACKAGE_VENDOR "the authors of shoal")
foreach(key SHOAL CUDA UCX)
    string(REGEX MATCH "([^\n]*)\n(.*)" _ "${CPACK_DEBIAN_${key}_DESCRIPTION}")
    set(CPACK_RPM_${key}_PACKAGE_SUMMARY "${CMAKE_MATCH_1}")
    set(CPACK_RPM_${key}_PACKAGE_DESCRIPTION "${CMAKE_MATCH_2}")
endforeach()
set(libraries libcrypto.so.3 libcurl.so.4 libgcc_s.so.1 libgssapi_krb5.so.2 libssl.so.3 libstdc++.so.6 libudev.so.1 libz.so.1)
list(JOIN libraries "()(64bit), " libraries)
set(CPACK_RPM_SHOAL_PACKAGE_REQUIRES "${libraries}()(64bit), glibc >= 2.34, ca-certificates, tzdata, /usr/bin/kill")
set(CPACK_RPM_SHOAL_PACKAGE_REQUIRES_POST systemd)
set(CPACK_RPM_CUDA_PACKAGE_REQUIRES "shoal = ${CPACK_PACKAGE_VERSION}")
set(CPACK_RPM_UCX_PACKAGE_REQUIRES "shoal = ${CPACK_PACKAGE_VERSION}, ucx >= 1.18")
set(CPACK_RPM_SHOAL_PRE_INSTALL_SCRIPT_FILE ${CMAKE_CURRENT_SOURCE_DIR}/preinst)
set(CPACK_RPM_SHOAL_POST_INSTALL_SCRIPT_FILE ${CMAKE_CURRENT_SOURCE_DIR}/postinst)
set(CPACK_RPM_SHOAL_PRE_UNINSTALL_SCRIPT_FILE ${CMAKE_CURRENT_SOURCE_DIR}/prerm)
set(CPACK_RPM_SHOAL_POST_UNINSTALL_SCRIPT_FILE ${CMAKE_CURRENT_SOURCE_DIR}/postrm)
set(CPACK_RPM_EXCLUDE_FROM_AUTO_FILELIST_ADDITION lib/systemd lib/systemd/system lib/sysusers.d share/man share/man/man1
    share/bash-completion share/bash-completion/completions share/fish share/fish/vendor_completions.d share/zsh share/zsh/site-functions)
list(TRANSFORM CPACK_RPM_EXCLUDE_FROM_AUTO_FILELIST_ADDITION PREPEND /usr/) # other packages own these folders
set(CPACK_RPM_SPEC_MORE_DEFINE "%define __os_install_post %{nil}
%define _build_id_links none
%define _buildhost shoal
%define use_source_date_epoch_as_buildtime 1")
include(CPack)
