---
argument_specs:
  main:
    short_description: A router, the HTTP API
    options:
      router_port:
        type: int
        default: 8000
        description: API listen port.
      router_count:
        type: int
        default: 1
        description: >-
          Router processes on each host, at most 16, which share the API port. From the second on, number N has its metrics on port
          7470 + N.
      router_labels:
        type: dict
        default: {}
        description: >-
          Where the router is, such as C({region: eu}). It prefers replicas in its region, and serves the tenants that must stay within one of
          its labels.
      router_tls_pem:
        type: str
        default: ""
        description: Certificate chain and private key, as PEM text. With them it serves HTTPS, and a change reloads it.
      router_plain_http:
        type: bool
        default: false
        description: Serve without a certificate, so that keys and prompts travel unencrypted. A fleet that does so already goes on without it.
      router_options:
        type: dict
        default: {}
        description: >-
          Further options of C(shoal-router --help), such as C({tls-cert: /etc/ssl/shoal.pem, tls-key: /etc/ssl/shoal.key}) for files
          that you install yourself, and that the user C(shoal) can read.
