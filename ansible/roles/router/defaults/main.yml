---
router_port: 8000

# Router processes on each host, from 1 to 16. They share the port.
router_count: 1

# Where the router is, such as {region: eu}.
router_labels: {}

# The certificate chain and its private key, as PEM text.
router_tls_pem: ""
# Further options of `shoal-router --help`, such as cors-origin.
router_options: {}

# Who may read /metrics where there is no group monitoring: public, private, or auto, which leaves an existing fleet as it is.
router_metrics: auto
