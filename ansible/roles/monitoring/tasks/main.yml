---
- name: Look for an existing Prometheus
  ansible.builtin.stat:
    path: "{{ item }}"
  loop:
    - /lib/systemd/system/prometheus.service
    - /etc/systemd/system/prometheus.service.d/shoal.conf
  register: monitoring_found

- name: Refuse to overwrite an existing Prometheus
  ansible.builtin.assert:
    that: monitoring_files_only | bool or not monitoring_found.results[0].stat.exists or monitoring_found.results[1].stat.exists
    fail_msg: >-
      {{ inventory_hostname }} has a Prometheus that somebody else has set up. With monitoring_files_only: true it stays as it is,
      and finds all it needs in {{ monitoring_folder }}
    quiet: true

- name: Gather the addresses of all programs
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: addresses
    public: true
  vars:
    host_others: "{{ monitoring_members }}"

- name: Read the package's monitoring files
  ansible.builtin.slurp:
    src: "/usr/share/shoal/monitoring/{{ item }}"
  loop: [prometheus.yml, alerts.yml, alertmanager.yml, fleet.json, model.json, node.json, cost.json, quality.json]
  loop_control:
    label: "{{ item }}"
  delegate_to: "{{ host_operator }}"
  register: monitoring_shipped
  failed_when: monitoring_shipped is failed and not ansible_check_mode

- name: Set up monitoring
  when: monitoring_shipped.results | selectattr('content', 'undefined') | list | length == 0 # a check of a cluster that is not there yet
  block:
    - name: Install Prometheus and Alertmanager
      ansible.builtin.include_tasks: programs.yml
      when: not monitoring_files_only | bool

    - name: Write the configuration
      ansible.builtin.include_tasks: files.yml

    - name: Reload the services
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: reloaded
        enabled: true
      loop: [prometheus, prometheus-alertmanager]
      changed_when: false # also after a run that broke off before this
      when: not monitoring_files_only | bool and not ansible_check_mode
