shoal_pkg(UTF8PROC libutf8proc) # stays behind unicode.h
shoal_room(unicode LIBS shoal_base PRIVATE_LIBS PkgConfig::UTF8PROC)
