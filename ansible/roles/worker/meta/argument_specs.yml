---
argument_specs:
  main:
    short_description: A worker, the agent that runs a node's engines
    options:
      worker_ports:
        type: str
        default: 7500-7599
        description: Port range for engines. Allow two per engine, four per pipeline stage, and some to spare.
      worker_options:
        type: dict
        default: {}
        description: >-
          Further options of C(shoal-worker --help), such as C({device: cuda}).
