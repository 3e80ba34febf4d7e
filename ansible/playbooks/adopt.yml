---
# Takes over a cluster whose programs run under units of somebody else's, host by host, while clients are served: they go on under the
# package's units, with their keys and all that the coordinators know. Run again, it goes on where it broke off; site comes after it.
- name: Inspect the running programs
  hosts: coordinators:routers:workers
  become: true
  any_errors_fatal: true
  pre_tasks:
    - name: Find the keys and state of the running programs
      shoal.fleet.former:
        name: "{{ item }}"
        state: known
        called: "{{ host_called[item] }}"
        port: "{{ coordinator_port | default(7401) if item == 'coordinator' else 0 }}"
      loop: "{{ host_programs | difference(['operator']) }}"
  roles:
    - role: shoal.fleet.host
  tasks:
    - name: Check the routers' encryption before anything stops
      ansible.builtin.include_role:
        name: shoal.fleet.router
        tasks_from: plain
      when: "'routers' in group_names"

- name: Adopt the coordinators
  hosts: coordinators
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Stop the old coordinator
      shoal.fleet.former:
        name: coordinator
        state: stopped
        called: "{{ host_member.names.coordinator }}"

    - name: Run the coordinator
      ansible.builtin.include_role:
        name: shoal.fleet.coordinator

    - name: Wait until all coordinators are up
      ansible.builtin.command: shoal status --output json --timeout 60
      delegate_to: "{{ groups.coordinators[0] }}"
      register: adopt_heard
      until: >-
        adopt_heard.rc == 0
        and (adopt_heard.stdout | from_json).rows | selectattr('role', 'eq', 'coordinator') | selectattr('state', 'eq', 'silent') | length == 0
      retries: 60
      delay: 1
      changed_when: false

- name: Adopt the routers
  hosts: routers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Stop the old router
      shoal.fleet.former:
        name: router
        state: stopped
        called: "{{ host_member.names.router }}"

    - name: Run the router
      ansible.builtin.include_role:
        name: shoal.fleet.router

- name: Adopt the workers
  hosts: workers
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  tasks:
    - name: Stop the old worker
      shoal.fleet.former:
        name: worker
        state: stopped
        called: "{{ host_member.names.worker }}"

    - name: Run the worker
      ansible.builtin.include_role:
        name: shoal.fleet.worker

    - name: Wait until its replicas serve again
      shoal.fleet.drain:
        nodes: ["{{ host_member.names.worker }}"]
        state: open
      delegate_to: "{{ groups.coordinators[0] }}"

- name: Give every coordinator an operator key
  hosts: coordinators
  become: true
  gather_facts: false
  tasks:
    - name: Add the operator as a member
      shoal.fleet.member:
        role: operator
        name: "{{ host_member.names.operator }}"
        key: "{{ host_member['keys'].operator }}"
      delegate_to: "{{ groups.coordinators[0] }}"
      throttle: 1
      register: adopt_operator
      until: adopt_operator is succeeded # the log takes it once no former program is left
      retries: 30
      delay: 1
