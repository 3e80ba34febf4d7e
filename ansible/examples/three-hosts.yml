---
# Three hosts that do everything, each with a replica of the model. Beside this file lies shoal's package.
all:
  vars:
    ansible_pipelining: true
    shoal_model: qwen3-8b
    router_plain_http: true # on a trusted network; otherwise set router_tls_pem

coordinators:
  hosts:
    h1:
    h2:
    h3:
routers:
  hosts:
    h1:
    h2:
workers:
  hosts:
    h1:
    h2:
    h3:
monitoring:
  hosts:
    h3:
