---
argument_specs:
  main:
    short_description: A router, the HTTP API
    options:
      router_port:
        type: int
        default: 8000
        description: API listen port.
      router_options:
        type: dict
        default: {}
        description: >-
          Further options of C(shoal-router --help), such as C({tls-cert: /etc/ssl/shoal.pem, tls-key: /etc/ssl/shoal.key}).
