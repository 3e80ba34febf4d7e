---
coordinator_port: 7401

# A program on this machine that switches workers with worker_power: auto. Coordinators run it as PROGRAM on|off NODE.
coordinator_power_program: ""

# Further options of `shoal-coordinator --help`.
coordinator_options: {}
