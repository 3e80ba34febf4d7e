---
- name: Write the unit
  ansible.builtin.template:
    src: shoal-firewall.service.j2
    dest: /etc/systemd/system/shoal-firewall.service
    mode: "0644"
  register: firewall_unit

- name: Reload systemd # noqa: no-handler
  ansible.builtin.systemd:
    daemon_reload: true
  when: firewall_unit is changed
