---
# Whether site closes the ports of coordinators and engines to all but the cluster's hosts.
firewall_enabled: false

# The network interface on which the cluster's hosts reach those ports, such as fabric0; none named: any.
firewall_interface: ""

# Addresses and networks of operators' own machines, which may reach the coordinators on any interface.
firewall_operators: []

# Addresses and networks of other machines that may reach the ports of inference servers, such as workers outside the inventory.
firewall_peers: []

# Who may use the API: addresses and networks; nobody named: everyone.
firewall_clients: []

# Addresses and networks that may read metrics, in addition to the group monitoring.
firewall_scrapers: []
