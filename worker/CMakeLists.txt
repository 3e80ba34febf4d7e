# A node's two programs: the agent and the engine, neither of which includes the other. Both know the kinds of servers.
foreach(part kinds agent engine)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${part}/CMakeLists.txt)
        add_subdirectory(${part})
    endif()
endforeach()
