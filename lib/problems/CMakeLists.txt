# What needs attention in a cluster: pure code that `shoal status` and the web console share.
shoal_room(problems LIBS shoal_proto shoal_base)
