shoal_room(model FOLDERS vocabulary formats LIBS shoal_base)
