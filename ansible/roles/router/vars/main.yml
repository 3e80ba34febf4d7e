---
# Load balancers that ask /ready get a few seconds to notice that a router ends, and its open requests two minutes to end.
router_settings:
  listen: "{{ host_member.wildcard }}:{{ router_port }}"
  advertise: "{{ 'https' if router_tls_pem or 'tls-cert' in router_options else 'http' }}://{{ host_member.url_host }}:{{ router_port }}"
  leave-s: 5
  drain-s: 120

router_loopback: "(127[.]|localhost:|.::1.:)"
router_is_plain: >-
  {{ not router_tls_pem and 'tls-cert' not in router_options and router_options.listen | default('') is not match(router_loopback) }}
router_is_unasked: "{{ router_is_plain | bool and not router_plain_http | bool and not router_options['plain-http'] | default(false) | bool }}"

# A new router follows its fleet.
router_stays_plain: >-
  {{ router_was_plain | default(groups.routers | map('extract', hostvars) | selectattr('router_was_plain', 'defined')
  | map(attribute='router_was_plain') | map('bool') | select | list | length > 0) }}

router_secured: >-
  {{ {'tls-cert': '/etc/shoal/router.pem', 'tls-key': '/etc/shoal/router.pem'} if router_tls_pem
  else {'plain-http': true} if '--plain-http' in router_help.stdout | default('') else {} }}
router_labelled: "{{ {'label': router_labels | dictsort | map('join', '=') | list} if router_labels else {} }}"

# Routers of one host share the port, the folder of batches, and the memory that one would take for requests.
router_shared: >-
  {{ {'reuse-port': true, 'batches': '/var/lib/shoal/router/batches',
  'requests-memory-mib': [ansible_facts.memtotal_mb // 2 // router_count | int - router_options['turns-mib'] | default(768) | int,
  256] | max}
  if router_count | int > 1 else {} }}

# With a group monitoring, every program has an address for its metrics already.
router_private: "{{ {} if router_is_watched else {'metrics': '127.0.0.1:7492'} }}"

# As host_watched, which is defined only inside the role host.
router_is_watched: "{{ groups.monitoring | default([]) | length > 0 }}"
