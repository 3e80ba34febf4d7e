---
# Installs the package, or puts it in the place of another version. That starts and restarts nothing.
- name: Require an unambiguous package
  ansible.builtin.assert:
    that: host_packages | length < 2 or host_package != host_packages | first
    fail_msg: "There are several packages next to the inventory: choose one with host_package. {{ host_packages | join(', ') }}"
    quiet: true

- name: Require a package for this architecture
  ansible.builtin.assert:
    that: host_package != 'shoal' or host_own_files | length > 0 or host_all_files | length == 0
    fail_msg: >-
      No package next to the inventory is for {{ host_architecture }}: add
      {{ 'the RPM that cpack -G RPM makes' if host_format == 'rpm' else 'shoal_VERSION_' ~ host_architecture ~ '.deb' }}
    quiet: true

- name: Copy the package
  ansible.builtin.copy:
    src: "{{ host_package }}"
    dest: /var/cache/shoal.{{ host_format }}
    mode: "0644"
  when: host_package is file
  register: host_copied

- name: Look for GPUs
  shoal.fleet.gpus:
  register: host_gpus

- name: Install the package with its modules
  ansible.builtin.include_tasks: module.yml
  when: host_has_module or host_format == 'rpm'

- name: Install the package
  ansible.builtin.apt:
    name: "{{ omit if host_package is file or '://' in host_package else host_package }}"
    state: "{{ 'latest' if host_upgrade | bool and host_package is not file and '://' not in host_package else 'present' }}"
    deb: "{{ '/var/cache/shoal.deb' if host_package is file else host_package if '://' in host_package else omit }}"
    allow_downgrade: true
    update_cache: true
    cache_valid_time: "{{ 600 if host_upgrade | bool else 86400 }}"
  when: host_format == 'deb' and not host_has_module and not (ansible_check_mode and host_copied is changed)
