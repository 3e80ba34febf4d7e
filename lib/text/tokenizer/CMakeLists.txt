shoal_pkg(PCRE2 libpcre2-8) # stays behind regex.h
shoal_room(tokenizer LIBS shoal_unicode shoal_model shoal_base PRIVATE_LIBS PkgConfig::PCRE2)
