# Sockets and processes: net/tcp and net/loop on libuv, net/bus on ZeroMQ, net/link on the kernel's own, net/tls
# on OpenSSL, net/http/http2 on nghttp2, net/http/websocket on wslay.
shoal_pkg(UV libuv)
shoal_pkg(ZMQ libzmq)
shoal_pkg(OPENSSL openssl)
shoal_pkg(NGHTTP2 libnghttp2)
find_library(HTTP_PARSER_LIBRARY http_parser REQUIRED)
find_path(HTTP_PARSER_INCLUDE http_parser.h REQUIRED)
find_library(WSLAY_LIBRARY wslay REQUIRED)
shoal_room(net FOLDERS bus tls link http LIBS shoal_base PkgConfig::UV
    PRIVATE_LIBS PkgConfig::ZMQ PkgConfig::OPENSSL PkgConfig::NGHTTP2 ${HTTP_PARSER_LIBRARY} ${WSLAY_LIBRARY})
