shoal_room(kinds LIBS shoal_base)
