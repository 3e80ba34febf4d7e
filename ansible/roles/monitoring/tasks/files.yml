---
- name: Create the dashboards folder
  ansible.builtin.file:
    path: "{{ monitoring_folder }}/dashboards"
    state: directory
    mode: "0755"

- name: Write targets
  ansible.builtin.template:
    src: metrics.json.j2
    dest: "{{ monitoring_folder }}/metrics.json"
    mode: "0644"

- name: Write the package's settings, rules and dashboards
  ansible.builtin.template:
    src: shipped.j2
    dest: "{{ monitoring_folder }}/{{ 'dashboards/' if item.item.endswith('.json') else '' }}{{ item.item }}"
    mode: "0644"
  loop: "{{ monitoring_shipped.results | rejectattr('item', 'eq', 'alertmanager.yml') }}"
  loop_control:
    label: "{{ item.item }}"

- name: Write PagerDuty's key
  ansible.builtin.copy:
    content: "{{ monitoring_pagerduty_key }}"
    dest: "{{ monitoring_key_file }}"
    group: "{{ omit if monitoring_files_only | bool else 'prometheus' }}"
    mode: "0640"
  no_log: true
  when: monitoring_pagerduty_key != ''

- name: Look for PagerDuty's key
  ansible.builtin.stat:
    path: "{{ monitoring_key_file }}"
  register: monitoring_key

- name: Write the alert receivers
  ansible.builtin.template:
    src: alertmanager.yml.j2
    dest: "{{ monitoring_folder }}/alertmanager.yml"
    group: "{{ omit if monitoring_files_only | bool else 'prometheus' }}"
    mode: "0640"
  no_log: true # receivers may have passwords

- name: Validate the alert receivers
  ansible.builtin.command: "amtool check-config {{ monitoring_folder }}/alertmanager.yml"
  changed_when: false
  when: not monitoring_files_only | bool

- name: Look for Grafana
  ansible.builtin.stat:
    path: "{{ item }}"
  loop:
    - /etc/grafana/provisioning
    - /lib/systemd/system/grafana-server.service
  register: monitoring_grafana

- name: Provision the dashboards in Grafana
  ansible.builtin.template:
    src: "grafana-{{ item }}.yaml.j2"
    dest: "/etc/grafana/provisioning/{{ item }}/shoal.yaml"
    mode: "0644"
  loop: "{{ ['dashboards'] + ([] if monitoring_files_only | bool else ['datasources']) }}"
  notify: Restart Grafana
  when: monitoring_grafana.results[0].stat.exists
