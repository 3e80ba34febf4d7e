---
- name: Check whether Prometheus was installed for shoal
  ansible.builtin.stat:
    path: /etc/systemd/system/prometheus.service.d/shoal.conf
  register: monitoring_own

- name: Remove its configuration
  ansible.builtin.file:
    path: "{{ item }}"
    state: absent
  loop:
    - "{{ monitoring_folder }}"
    - "{{ monitoring_key_file }}"
    - /etc/grafana/provisioning/dashboards/shoal.yaml
    - /etc/grafana/provisioning/datasources/shoal.yaml
    - /etc/systemd/system/prometheus.service.d/shoal.conf
    - /etc/systemd/system/prometheus-alertmanager.service.d/shoal.conf

- name: Remove Prometheus, Alertmanager and their data
  ansible.builtin.apt:
    name: [prometheus, prometheus-alertmanager]
    state: absent
    purge: true
  when: monitoring_own.stat.exists

- name: Remove the units' drop-in folders if empty
  ansible.builtin.command: "rmdir --ignore-fail-on-non-empty /etc/systemd/system/{{ item }}.service.d"
  args:
    removes: "/etc/systemd/system/{{ item }}.service.d"
  loop: [prometheus, prometheus-alertmanager]
  changed_when: false
