---
- name: Check the number of routers
  ansible.builtin.fail:
    msg: "router_count must be from 1 to 16, not {{ router_count }}"
  when: router_count | int not in range(1, 17)

- name: Decide whether it may serve without TLS
  ansible.builtin.import_tasks: plain.yml

- name: Find the host's memory
  ansible.builtin.setup:
    gather_subset: ['!all', '!min', hardware]
  when: router_count | int > 1 and ansible_facts.memtotal_mb is not defined

- name: Create the folder of batches that the host's routers share
  ansible.builtin.command:
    cmd: install --directory --owner=shoal --group=shoal --mode=0700 {{ router_shared.batches | dirname }} {{ router_shared.batches }}
    creates: "{{ router_shared.batches }}"
  when: router_count | int > 1 and 'batches' not in router_options

- name: Install the certificate and its key
  ansible.builtin.copy:
    content: "{{ router_tls_pem }}"
    dest: /etc/shoal/router.pem
    group: shoal
    mode: "0640"
  no_log: true
  when: router_tls_pem | length > 0

- name: Run the router
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: program
  vars:
    host_program: router
    host_options: "{{ router_settings | combine(router_private, router_secured, router_labelled, router_shared, router_options) }}"

- name: Run the further routers
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: routers
  vars:
    host_routers_kept: "{{ host_further_routers }}"
    host_router_options: "{{ router_settings | combine(router_private, router_secured, router_labelled, router_shared, router_options) }}"
