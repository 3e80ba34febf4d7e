---
argument_specs:
  main:
    short_description: A packet filter for the ports of shoal
    options:
      firewall_enabled:
        type: bool
        default: false
        description: Whether C(shoal.fleet.site) closes the ports of coordinators and engines. It always closes those of inference servers.
      firewall_interface:
        type: str
        default: ""
        description: The only network interface on which members reach those ports; it must have the C(host_address). If unset, any interface.
      firewall_operators:
        type: list
        elements: str
        default: []
        description: Addresses and networks of operators' own machines, which may reach the coordinators on any interface.
      firewall_peers:
        type: list
        elements: str
        default: []
        description: Addresses and networks that may reach the ports of inference servers and Open MPI, in addition to the group C(workers).
      firewall_clients:
        type: list
        elements: str
        default: []
        description: Addresses and networks that may use the API; if empty, everyone.
      firewall_scrapers:
        type: list
        elements: str
        default: []
        description: Addresses and networks that may read metrics, in addition to the group C(monitoring).
