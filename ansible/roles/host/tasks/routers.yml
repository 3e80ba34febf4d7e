---
# The routers of a host after its first, which are the programs router@2 and so on. The state of one that goes stays, since its
# journal may hold usage.
- name: Look for further routers
  ansible.builtin.find:
    paths: /etc/shoal
    patterns: router@*.key
  register: host_router_files

- name: Remove those that are not wanted
  vars:
    host_surplus: >-
      {{ host_router_files.files | map(attribute='path') | map('basename') | map('replace', '.key', '') | reject('in', host_routers_kept) | list }}
  block:
    - name: Stop them
      shoal.fleet.program:
        name: "{{ item }}"
        state: stopped
      loop: "{{ host_surplus }}"

    - name: Remove them from the cluster's members
      shoal.fleet.member:
        role: router
        name: "{{ item | replace('router@', host_called.router ~ '-r') }}"
        state: absent
      loop: "{{ host_surplus }}"
      delegate_to: "{{ host_operator }}"
      when: host_has_cluster | default(true)

    - name: Remove their settings and keys
      ansible.builtin.file:
        path: "{{ item.1 | format(item.0) }}"
        state: absent
      loop: "{{ host_surplus | product(['/etc/systemd/system/shoal-%s.service.d', '/etc/shoal/%s.conf', '/etc/shoal/%s.key']) | list }}"

- name: Run the others
  ansible.builtin.include_tasks: program.yml
  loop: "{{ host_routers_kept }}"
  loop_control:
    loop_var: host_program
  vars:
    host_first_metrics: "{{ host_router_options.metrics | default(host_metrics.router) }}"
    host_own_port: "{{ host_router_metrics_base + host_program.split('@')[1] | int }}"
    host_options: "{{ host_router_options | combine({'metrics': host_first_metrics | regex_replace(':[0-9]+$', ':' ~ host_own_port)}) }}"
