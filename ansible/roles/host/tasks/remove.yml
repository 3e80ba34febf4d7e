---
# Leaves no process, unit, file or user of shoal's.
- name: Remove its further routers
  ansible.builtin.include_tasks: routers.yml
  vars:
    host_routers_kept: []
    host_has_cluster: false

- name: Stop its programs
  shoal.fleet.program:
    name: "{{ item }}"
    state: stopped
  loop: [api, router, worker, coordinator]

- name: Look for its packet filter
  ansible.builtin.stat:
    path: /etc/systemd/system/shoal-firewall.service
  register: host_filter

- name: Disable its packet filter
  ansible.builtin.systemd:
    name: shoal-firewall
    state: stopped
    enabled: false
  when: host_filter.stat.exists

- name: Find the package manager
  ansible.builtin.setup:
    gather_subset: ["!all", "!min", pkg_mgr]
  when: ansible_facts.pkg_mgr is not defined

- name: Remove the RPM
  ansible.builtin.dnf:
    name: [shoal-cuda, shoal-ucx, shoal]
    state: absent
  when: host_format == 'rpm'

- name: Remove the package and its data
  ansible.builtin.apt:
    name: [shoal-cuda, shoal-ucx, shoal]
    state: absent
    purge: true
  when: host_format == 'deb'

- name: Remove settings, keys, servers and the copy of the package
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop:
    - /etc/systemd/system/shoal-firewall.service
    - /etc/systemd/system/shoal-coordinator.service.d
    - /etc/systemd/system/shoal-router.service.d
    - /etc/systemd/system/shoal-worker.service.d
    - /etc/apparmor.d/shoal-image
    - /etc/shoal
    - /var/lib/shoal
    - /var/cache/shoal
    - /opt/shoal
    - /var/cache/shoal.{{ host_format }}
    - /var/cache/shoal-cuda.{{ host_format }}
    - /var/cache/shoal-ucx.{{ host_format }}
    - ~root/.local/state/shoal

- name: Remove their parent folders if empty
  ansible.builtin.command: rmdir --parents --ignore-fail-on-non-empty ~root/.local/state
  args:
    removes: ~root/.local/state
  changed_when: false

- name: Remove the services' user
  ansible.builtin.user:
    name: shoal
    state: absent
