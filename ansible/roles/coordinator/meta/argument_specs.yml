---
argument_specs:
  main:
    short_description: A coordinator, one voter of the cluster's control plane
    options:
      coordinator_port:
        type: int
        default: 7401
        description: Listen port.
      coordinator_power_program:
        type: str
        default: ""
        description: >-
          A program on the control machine that switches workers on and off. It is copied to each coordinator, which runs it as
          C(PROGRAM on NODE) or C(PROGRAM off NODE).
      coordinator_options:
        type: dict
        default: {}
        description: >-
          Further options of C(shoal-coordinator --help), such as C(metrics).
          C(election-ms) and C(heartbeat-ms) are 200 and 25, or 300 and 50 on a host that is a worker, too.
