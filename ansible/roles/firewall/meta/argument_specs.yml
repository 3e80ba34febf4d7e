---
argument_specs:
  main:
    short_description: A packet filter for the ports of shoal
    options:
      firewall_enabled:
        type: bool
        default: false
        description: Whether C(shoal.fleet.site) closes the ports of coordinators and engines.
      firewall_interface:
        type: str
        default: ""
        description: The only network interface on which members reach those ports; it has the C(host_address). None named means any.
      firewall_clients:
        type: list
        elements: str
        default: []
        description: Who may use the API, as addresses and networks; nobody named means everyone.
      firewall_scrapers:
        type: list
        elements: str
        default: []
        description: Who may read metrics, besides the group C(monitoring).
