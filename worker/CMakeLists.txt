# A node's two programs: the agent and shoal-engine (shell), neither of which includes the other. Both know the kinds of servers.
# shoal-engine has two runners, our engine and the proxy, which share only the folder runner.
foreach(part kinds agent runner engine proxy shell)
    add_subdirectory(${part})
endforeach()
