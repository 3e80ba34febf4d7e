# What the routers' record of traffic shows: pure code that `shoal advise` and the web console share.
shoal_room(traffic LIBS shoal_proto shoal_sched shoal_base m)
