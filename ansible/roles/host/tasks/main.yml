---
- name: Look for the package
  ansible.builtin.command: dpkg-query --show --showformat=${db:Status-Status} shoal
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
  ansible.builtin.apt:
    name: systemd-timesyncd
  when: "'CanNTP=no' in host_clock.stdout_lines"

- name: Enable the time service
  ansible.builtin.command: timedatectl set-ntp true
  changed_when: true
  when:
    - "'NTP=no' in host_clock.stdout_lines"
    - "'container' not in ansible_facts.virtualization_tech_guest" # whose clock is that of its machine

- name: Generate the keys of its programs
  shoal.fleet.keys:
    name: "{{ host_name }}"
    names: "{{ host_names }}"
    programs: "{{ host_programs }}"
  register: host_keys

- name: Record the host's names, address and public keys
  ansible.builtin.set_fact:
    host_member:
      names: "{{ host_called }}"
      address: "{{ host_address }}"
      keys: "{{ host_keys.public }}"
