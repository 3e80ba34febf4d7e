shoal_room(jinja LIBS shoal_unicode shoal_base)
