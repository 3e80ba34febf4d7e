# OpenID Connect: verifying tokens, which is pure, and talking to providers, which routers never do.
shoal_pkg(CJOSE cjose)
shoal_room(oidc LIBS shoal_proto shoal_base PRIVATE_LIBS PkgConfig::CJOSE)
shoal_room(oidc_provider SOURCES provider/provider.c LIBS shoal_oidc shoal_hub)
