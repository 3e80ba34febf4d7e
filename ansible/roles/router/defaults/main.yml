---
router_port: 8000

# Router processes on each host, from 1 to 16. They share the port.
router_count: 1

# Where the router is, such as {region: eu}.
router_labels: {}

# The certificate chain and its private key, as PEM text.
router_tls_pem: ""
# Whether it may serve without a certificate.
router_plain_http: false

# Further options of `shoal-router --help`, such as cors-origin.
router_options: {}
