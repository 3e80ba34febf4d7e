---
# The cluster forgets a host, while it serves on.
- name: Drain its worker
  ansible.builtin.include_tasks: drain.yml
  vars:
    host_drain: drained
  when: "'workers' in group_names"

- name: Remove its further routers
  ansible.builtin.include_tasks: routers.yml
  vars:
    host_routers_kept: []

- name: Stop its programs
  shoal.fleet.program:
    name: "{{ item }}"
    state: stopped
  loop: [api, worker, router]

- name: Remove them from the cluster's members
  shoal.fleet.member:
    role: "{{ 'node' if item == 'worker' else item }}"
    name: "{{ host_called[item] }}"
    state: absent
  loop: [worker, router]
  delegate_to: "{{ groups.coordinators[0] }}"

- name: Remove the operator of its admin API
  shoal.fleet.member:
    role: operator
    name: "{{ host_called.operator }}-api"
    state: absent
  delegate_to: "{{ groups.coordinators[0] }}"
  when: "'api' in group_names"

- name: Remove its coordinator from the voters
  shoal.fleet.member:
    role: "{{ item }}"
    name: "{{ host_called[item] }}"
    state: absent
  loop: [coordinator, operator]
  delegate_to: "{{ groups.coordinators | difference(ansible_play_hosts_all) | first }}"
  throttle: 1
  when: "'coordinators' in group_names"
