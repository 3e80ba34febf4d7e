# jansson, libsodium, libcrypto, xxhash and zlib stay behind json.h, crypto.h, hash.h and gzip.h.
shoal_pkg(LIBCRYPTO libcrypto)
shoal_pkg(JANSSON jansson)
shoal_pkg(SODIUM libsodium)
shoal_pkg(XXHASH libxxhash)
shoal_pkg(ZLIB zlib)
shoal_room(base FOLDERS json input os options metrics LIBS Threads::Threads m ${CMAKE_DL_LIBS}
    PRIVATE_LIBS PkgConfig::JANSSON PkgConfig::SODIUM PkgConfig::LIBCRYPTO PkgConfig::XXHASH PkgConfig::ZLIB)

include(CheckSymbolExists)
set(CMAKE_REQUIRED_LIBRARIES PkgConfig::XXHASH)
check_symbol_exists(XXH3_64bits_withSeed_dispatch xxh_x86dispatch.h SHOAL_XXHASH_WIDE)
unset(CMAKE_REQUIRED_LIBRARIES)
set_source_files_properties(hash.c PROPERTIES COMPILE_DEFINITIONS SHOAL_XXHASH_WIDE=$<BOOL:${SHOAL_XXHASH_WIDE}>)
