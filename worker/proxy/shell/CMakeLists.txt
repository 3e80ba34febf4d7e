shoal_room(proxy_shell LIBS shoal_proxy shoal_net)
