shoal_pkg(HWLOC hwloc)
shoal_room(links LIBS shoal_engine shoal_net shoal_fabric PRIVATE_LIBS PkgConfig::HWLOC)
