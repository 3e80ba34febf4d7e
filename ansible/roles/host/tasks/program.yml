---
# Settings, membership and start of one program: what the roles coordinator, router and worker have in common.
- name: Ask a coordinator for the cluster's members file
  ansible.builtin.slurp:
    src: /etc/shoal/members.json
  delegate_to: "{{ host_operator }}"
  register: host_members
  failed_when: host_members is failed and not ansible_check_mode
  when: "'coordinators' not in group_names"

- name: Write the cluster's members file
  ansible.builtin.template:
    src: members.json.j2
    dest: /etc/shoal/members.json
    mode: "0644"
  when: "'coordinators' not in group_names"

- name: Write the settings
  ansible.builtin.template:
    src: program.conf.j2
    dest: "/etc/shoal/{{ host_program }}.conf"
    mode: "0644"
    validate: >-
      shoal-{{ host_kind }} --config %s --identity /etc/shoal/{{ host_program }}.key --members /etc/shoal/members.json
      --state /var/lib/shoal/{{ host_program }} --check

- name: Let its unit allow what the settings need
  ansible.builtin.include_tasks: unit.yml

- name: Add the program as a member
  shoal.fleet.member:
    role: "{{ 'node' if host_program == 'worker' else host_kind }}"
    name: "{{ host_member.names[host_program] }}"
    key: "{{ host_member['keys'][host_program] }}"
  delegate_to: "{{ host_operator }}"
  when: host_program != 'coordinator'

- name: Check whether the worker must restart
  shoal.fleet.program:
    name: worker
  check_mode: true
  register: host_worker_needs
  changed_when: false
  when: host_program == 'worker'

- name: Restart one worker at a time, since its engines may have to follow its options
  shoal.fleet.program:
    name: worker
  throttle: 1
  when: host_program == 'worker' and 'restarted' in host_worker_needs.done

- name: Run the program
  shoal.fleet.program:
    name: "{{ host_program }}"
  throttle: "{{ 0 if host_program == 'worker' else 1 }}"
