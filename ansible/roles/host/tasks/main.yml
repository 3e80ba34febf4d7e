---
- name: Find the package manager
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", pkg_mgr]
  when: ansible_facts.pkg_mgr is not defined

- name: Look for the package
  ansible.builtin.command: >-
    {{ 'rpm --query --queryformat=installed' if host_format == 'rpm' else 'dpkg-query --show --showformat=${db:Status-Status}' }} shoal
  register: host_installed
  changed_when: false
  failed_when: false
  check_mode: false

- name: Install the package
  ansible.builtin.include_tasks: package.yml
  when: host_upgrade | bool or host_installed.stdout != 'installed'

- name: Look for a time service
  ansible.builtin.command: timedatectl show --property=CanNTP --property=NTP
  register: host_clock
  changed_when: false
  check_mode: false

- name: Install a time service
  ansible.builtin.package:
    name: "{{ 'chrony' if host_format == 'rpm' else 'systemd-timesyncd' }}"
  when: "'CanNTP=no' in host_clock.stdout_lines"

- name: Enable the time service
  ansible.builtin.command: timedatectl set-ntp true
  changed_when: true
  when:
    - "'NTP=no' in host_clock.stdout_lines"
    - "'container' not in ansible_facts.virtualization_tech_guest" # whose clock is that of its machine

- name: Look for an environment that an earlier run has written
  ansible.builtin.command: grep --files-with-matches "^# Written by Ansible" /etc/shoal/environment /etc/shoal/network
  register: host_had_environment
  changed_when: false
  failed_when: false
  check_mode: false

- name: Generate the keys of its programs
  shoal.fleet.keys:
    name: "{{ host_name }}"
    names: "{{ host_called }}"
    programs: "{{ host_programs }}"
  register: host_keys

- name: Write the environment of workers and routers
  ansible.builtin.template:
    src: environment.j2
    dest: /etc/shoal/environment
    mode: "0600"
  diff: false
  when:
    - host_variables | length > 0 or '/etc/shoal/environment' in host_had_environment.stdout
    - "'workers' in group_names or 'routers' in group_names"

- name: Write the proxies and certificate authorities of coordinators and the sign-in service
  ansible.builtin.template:
    src: network.j2
    dest: /etc/shoal/network
    mode: "0600"
  diff: false
  when:
    - host_network_environment | length > 0 or '/etc/shoal/network' in host_had_environment.stdout
    - "'coordinators' in group_names or 'api' in group_names"

- name: Record the host's names, address and public keys
  ansible.builtin.set_fact:
    host_member:
      names: "{{ host_called }}"
      address: "{{ host_address }}"
      url_host: "{{ '[' ~ host_address ~ ']' if ':' in host_address else host_address }}"
      wildcard: "{{ '[::]' if ':' in host_address else '0.0.0.0' }}"
      keys: "{{ host_keys.public }}"
