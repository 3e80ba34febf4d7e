shoal_room(chat LIBS shoal_jinja shoal_tokenizer shoal_unicode shoal_base)
