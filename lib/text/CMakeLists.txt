# Text in four rooms, each seeing those before it; shoal_text is all of them.
foreach(part unicode tokenizer jinja chat)
    add_subdirectory(${part})
endforeach()
add_library(shoal_text INTERFACE)
target_link_libraries(shoal_text INTERFACE shoal_chat shoal_jinja shoal_tokenizer shoal_unicode)
