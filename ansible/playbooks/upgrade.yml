---
# Puts another version in the place of the installed one, host by host, while clients are served. It stops at the first host that
# does not come back; run again, it goes on there. A host that runs the new version already is left alone.
- name: Find the leader
  hosts: coordinators:routers:workers
  become: true
  gather_subset: ["!all", network, virtual]
  any_errors_fatal: true # nothing begins while a host is out of reach
  roles:
    - role: shoal.fleet.host
  tasks:
    - name: Ask a coordinator
      ansible.builtin.command: shoal status --output json --timeout 60
      delegate_to: "{{ groups.coordinators[0] }}"
      run_once: true
      register: upgrade_status
      changed_when: false
      check_mode: false

    - name: Stop unless the cluster runs the last release or this one
      ansible.builtin.assert:
        that: (upgrade_status.stdout | from_json).format_level | default(0, true) >= 7
        fail_msg: >-
          Some members run a release before 0.8.0, and a rolling upgrade begins at 0.8.0. Nothing was changed. Upgrade with the package and
          the collection of 0.8.0 first. Or stop shoal on all hosts, install the new package on each, and run the playbook `site`.
        quiet: true
      run_once: true

    - name: Put the leader last
      ansible.builtin.group_by:
        key: "{{ 'shoal_leader' if host_member.names.coordinator == (upgrade_status.stdout | from_json).leader else 'shoal_followers' }}"
      changed_when: false
      when: "'coordinators' in group_names"

- name: Upgrade the followers
  hosts: shoal_followers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks: &coordinator
    - name: Install the package
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: package
      vars:
        host_upgrade: true
      when: host_copied is not defined # one host may have several groups

    - name: Run the new coordinator
      shoal.fleet.program:
        name: coordinator

    - name: Wait until all coordinators are up
      ansible.builtin.command: shoal status --output json --timeout 60
      register: upgrade_heard
      until: >-
        upgrade_heard.rc == 0
        and (upgrade_heard.stdout | from_json).rows | selectattr('role', 'eq', 'coordinator') | selectattr('state', 'eq', 'silent') | length == 0
      retries: 60
      delay: 1
      changed_when: false
      check_mode: false

- name: Upgrade the leader
  hosts: shoal_leader
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks: *coordinator

- name: Upgrade the routers
  hosts: routers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Install the package
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: package
      vars:
        host_upgrade: true
      when: host_copied is not defined # one host may have several groups

    - name: Report a router that stays without TLS # the package has written plain-http
      ansible.builtin.include_role:
        name: shoal.fleet.router
        tasks_from: plain
      vars:
        router_stays_plain: true

    - name: Hand over to the new router
      shoal.fleet.program:
        name: "{{ item }}"
      loop: "{{ ['router'] + range(2, router_count | default(1) | int + 1) | map('regex_replace', '^', 'router@') | list }}"

- name: Upgrade the workers
  hosts: workers
  become: true
  gather_facts: false
  serial: "{{ upgrade_batch | default(1) }}"
  any_errors_fatal: true
  tasks:
    - name: Install the package
      ansible.builtin.include_role:
        name: shoal.fleet.host
        tasks_from: package
      vars:
        host_upgrade: true
      when: host_copied is not defined # one host may have several groups

    - name: Upgrade the worker and its engines
      ansible.builtin.include_role:
        name: shoal.fleet.worker
        tasks_from: upgrade

- name: Install the new version's packet filter unit
  hosts: coordinators:routers:workers
  become: true
  gather_facts: false
  tasks:
    - name: Look for the unit
      ansible.builtin.stat:
        path: /etc/systemd/system/shoal-firewall.service
      register: upgrade_filter

    - name: Update the unit, keeping the rules
      ansible.builtin.include_role:
        name: shoal.fleet.firewall
        tasks_from: unit
      when: upgrade_filter.stat.exists

    - name: Close the inference servers' ports
      ansible.builtin.include_role:
        name: shoal.fleet.firewall
        tasks_from: servers

    - name: Restart sign-in and the admin API
      shoal.fleet.program:
        name: api
      when: "'api' in group_names"

- name: Install the new version's alerts and dashboards
  ansible.builtin.import_playbook: monitoring.yml
