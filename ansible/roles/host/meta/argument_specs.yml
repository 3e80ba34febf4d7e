---
argument_specs:
  main:
    short_description: shoal's package, a time service and the keys of what runs on a host
    options:
      host_name:
        type: str
        description: Member name of this host. Defaults to its inventory name.
      host_names:
        type: dict
        default: {}
        description: "Member names of individual programs on this host, if they differ, such as C({worker: n1})."
      host_address:
        type: str
        description: Address at which other hosts reach it. Defaults to the address of its default route.
      host_architecture:
        type: str
        description: >-
          C(amd64) or C(arm64); detected by default. It chooses among the packages next to the inventory, and a URL in C(host_package)
          can use it.
      host_package:
        type: str
        description: A file on the control machine, a URL, or a package name. Defaults to the C(shoal_*.deb) or RPM next to the inventory.
      host_module:
        type: str
        description: >-
          The CUDA module's package, of the same version, for workers with GPUs. Defaults to the C(shoal-cuda_*.deb) next to
          the inventory.
      host_ucx_module:
        type: str
        description: >-
          The UCX module's package, of the same version, for workers whose C(worker_options) have C({fabric: ucx}). Defaults
          to the C(shoal-ucx_*.deb) next to the inventory.
      host_upgrade:
        type: bool
        default: false
        description: >-
          Whether to replace the installed package with another version; C(shoal.fleet.upgrade) does that host by host.
      host_environment:
        type: dict
        default: {}
        description: >-
          Environment of workers and routers, for fetching models and servers: credentials, proxies and certificate authorities, such
          as C({AWS_ENDPOINT_URL: URL, https_proxy: URL}). Only root can read the file.
      host_network_environment:
        type: dict
        default: {}
        description: >-
          Proxies and certificate authorities for coordinators and the sign-in service, such as C({https_proxy: URL}). They also apply
          to webhooks, and take effect at their next restart.
      host_key_age:
        type: str
        default: 1h
        description: C(shoal.fleet.rotate) only rotates keys older than this, such as C(90d).
      host_drain_deadline:
        type: str
        default: ""
        description: >-
          When C(drain), C(upgrade) and C(remove) stop what is left on a worker, even a model's last replica, such as C(30m). If unset,
          they wait while substitutes copy or load.
  addresses:
    short_description: The addresses of hosts that this run leaves out
    options:
      host_others:
        type: list
        elements: str
        required: true
        description: Hosts of the inventory.
  drain:
    short_description: Drain a worker, or return it to service
    options:
      host_drain:
        type: str
        required: true
        choices: [drained, open]
        description: The desired state.
  rotate:
    short_description: Rotate one program's key
    options:
      host_program:
        type: str
        required: true
        description: C(worker), C(router), or a further router such as C(router@2).
  routers:
    short_description: The routers of a host beside its first
    options:
      host_routers_kept:
        type: list
        elements: str
        description: Those that are to run. Any others are removed.
      host_router_options:
        type: dict
        description: Their settings.
  program:
    short_description: Settings, membership and start of one program
    options:
      host_program:
        type: str
        required: true
        choices: [coordinator, router, worker]
        description: The program.
      host_options:
        type: dict
        required: true
        description: Its settings, by the names that its C(--help) lists. A list repeats a setting.
      host_lists:
        type: dict
        description: Lists for repeatable settings, to which C(host_options) may add.
