---
argument_specs:
  main:
    short_description: A coordinator, one voter of the cluster's control plane
    options:
      coordinator_port:
        type: int
        default: 7401
        description: Where it listens.
      coordinator_options:
        type: dict
        default: {}
        description: Further options of C(shoal-coordinator --help), such as C(metrics). C(election-ms) is 200, and 300 on a host that is a worker, too.
