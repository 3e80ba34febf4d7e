---
# Load balancers that ask /ready get a few seconds to notice that a router ends, and its open requests two minutes to end.
router_settings:
  listen: "{{ host_member.wildcard }}:{{ router_port }}"
  advertise: "{{ 'https' if router_tls_pem or 'tls-cert' in router_options else 'http' }}://{{ host_member.url_host }}:{{ router_port }}"
  leave-s: 5
  drain-s: 120

router_secured: "{{ {'tls-cert': '/etc/shoal/router.pem', 'tls-key': '/etc/shoal/router.pem'} if router_tls_pem else {} }}"
router_labelled: "{{ {'label': router_labels | dictsort | map('join', '=') | list} if router_labels else {} }}"

# Routers of one host share the port, the folder of batches, and the memory that one would take for requests.
router_shared: >-
  {{ {'reuse-port': true, 'batches': '/var/lib/shoal/router/batches',
  'requests-memory-mib': [ansible_facts.memtotal_mb // 2 // router_count | int - router_options['turns-mib'] | default(768) | int,
  256] | max}
  if router_count | int > 1 else {} }}

# A fleet that has served its metrics on the API's port goes on doing so, also on new routers: somebody may scrape them there.
# On a shared port, scrapes would alternate between routers.
router_is_public: >-
  {{ router_count | int == 1 and (router_metrics == 'public' or router_metrics == 'auto' and groups.routers | map('extract', hostvars)
  | selectattr('router_was_public', 'defined') | map(attribute='router_was_public') | map('bool') | select | list | length > 0) }}

# With a group monitoring, every program has an address for its metrics already.
router_private: "{{ {} if router_is_public | bool or router_is_watched else {'metrics': '127.0.0.1:7492'} }}"

# As host_watched, which is defined only inside the role host.
router_is_watched: "{{ groups.monitoring | default([]) | length > 0 }}"
