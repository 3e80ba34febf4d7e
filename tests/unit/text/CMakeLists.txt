# Unit tests of text/: some bring small vocabularies of their own (tiny.c), some compare with shared data (golden.c).
set(here ${CMAKE_CURRENT_SOURCE_DIR})
foreach(name utf8 unicode regex gguf_rules pretok_fast bpe trie stop template toolcall tools_text conversation reasoning repetition)
    shoal_unit_test(text ${name} LIBS shoal_text)
endforeach()
foreach(name tokenizer detok reuse)
    shoal_unit_test(text ${name} LIBS shoal_text SOURCES ${here}/tiny.c)
endforeach()
# Without the shared data these skip.
foreach(name tokenizer_golden template_golden)
    shoal_unit_test(text ${name} LIBS shoal_text SOURCES ${here}/golden.c)
    set_tests_properties(unit.text.${name} PROPERTIES SKIP_RETURN_CODE 77)
endforeach()
