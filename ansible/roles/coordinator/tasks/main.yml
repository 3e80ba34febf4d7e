---
# The cluster's members file names its coordinators. It is made once, of their public keys, and every host gets the same.
- name: Look for the cluster's members file
  ansible.builtin.slurp:
    src: /etc/shoal/members.json
  register: coordinator_found
  failed_when: false

- name: Record this coordinator's endpoint
  ansible.builtin.set_fact:
    coordinator_endpoint: "tcp://{{ host_member.url_host }}:{{ coordinator_port }}"

- name: Require all coordinators to bootstrap a cluster
  ansible.builtin.assert:
    that: coordinator_known != '' or coordinator_missing | length == 0
    fail_msg: "There is no cluster yet, and bootstrapping one needs all its coordinators. These could not be set up: {{ coordinator_missing | join(', ') }}"
    quiet: true

- name: Write the cluster's members file
  ansible.builtin.template:
    src: members.json.j2
    dest: /etc/shoal/members.json
    mode: "0644"

- name: Join a new or replaced coordinator
  shoal.fleet.member:
    role: "{{ item }}"
    name: "{{ host_member.names[item] }}"
    key: "{{ host_member['keys'][item] }}"
    endpoint: "{{ host_member.url_host }}:{{ coordinator_port }}"
  loop: [coordinator, operator]
  delegate_to: "{{ coordinator_elder }}"
  throttle: 1
  when: coordinator_known != '' and host_member['keys'].coordinator not in coordinator_known | b64decode

- name: Install the power program
  ansible.builtin.copy:
    src: "{{ coordinator_power_program }}"
    dest: "{{ coordinator_power_path }}"
    group: shoal
    mode: "0750"
  register: coordinator_power_copy
  when: coordinator_power_program != ''

- name: Run the coordinator
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: program
  vars:
    host_program: coordinator
    host_options: "{{ coordinator_settings | combine(coordinator_power, coordinator_options) }}"
