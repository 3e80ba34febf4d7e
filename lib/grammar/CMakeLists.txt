# Structured output: grammars as token masks. utf8proc stays in property.c.
shoal_pkg(UTF8PROC libutf8proc)
shoal_room(grammar FOLDERS automaton syntax schema LIBS shoal_model shoal_base PRIVATE_LIBS PkgConfig::UTF8PROC)
