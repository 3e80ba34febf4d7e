---
- name: Generate its key
  shoal.fleet.keys:
    name: "{{ api_name }}"
    programs: [api]
  register: api_keys

- name: Write its secrets
  ansible.builtin.copy:
    content: "{{ item.value }}"
    dest: /etc/shoal/api.{{ item.key }}
    mode: "0600"
  loop: "{{ {'secret': api_client_secret, 'pem': api_tls_pem} | dict2items | selectattr('value') | list }}"
  no_log: true

- name: Read its present settings
  ansible.builtin.slurp:
    src: /etc/shoal/api.conf
  register: api_found
  failed_when: false

- name: Report that it stays without TLS
  ansible.builtin.debug:
    msg: "shoal api on {{ inventory_hostname }} keeps serving without TLS. Set api_tls_pem, or confirm it with plain-http: true in api_options"
  when: api_stays_plain | bool

- name: Write the settings
  ansible.builtin.template:
    src: api.conf.j2
    dest: /etc/shoal/api.conf
    mode: "0644"
    validate: shoal api --config %s --check

- name: Add it as an operator that manages only tenants
  shoal.fleet.member:
    role: operator
    name: "{{ api_name }}"
    key: "{{ api_keys.public.api }}"
    access: tenants
  delegate_to: "{{ api_operator }}"

- name: Run it
  shoal.fleet.program:
    name: api
