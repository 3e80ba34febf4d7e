# Judging a model's answers: pure code that the router and `shoal eval` share.
shoal_room(eval LIBS shoal_tokenizer shoal_unicode shoal_base m)
