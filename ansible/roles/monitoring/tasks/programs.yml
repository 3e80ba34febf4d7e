---
# Their settings come first: from its first moment, neither listens where others reach it.
- name: Create the units' drop-in folders
  ansible.builtin.file:
    path: "/etc/systemd/system/{{ item }}.service.d"
    state: directory
    mode: "0755"
  loop: [prometheus, prometheus-alertmanager]

- name: Write the units' drop-ins
  ansible.builtin.template:
    src: "{{ item }}.conf.j2"
    dest: "/etc/systemd/system/{{ item }}.service.d/shoal.conf"
    mode: "0644"
  loop: [prometheus, prometheus-alertmanager]
  notify: Restart Prometheus and Alertmanager

- name: Install them
  ansible.builtin.apt:
    name: [prometheus, prometheus-alertmanager]
    install_recommends: false
    update_cache: true
    cache_valid_time: 86400
