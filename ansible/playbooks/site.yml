---
# From bare machines to a cluster that answers. Run again, it changes what differs from the inventory, and nothing else.
- name: Install shoal
  hosts: coordinators:routers:workers
  become: true
  gather_subset: ["!all", network, virtual]
  roles:
    - role: shoal.fleet.host
    - role: shoal.fleet.firewall

- name: Run the coordinators
  hosts: coordinators
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles:
    - role: shoal.fleet.coordinator

- name: Distribute the model to the hosts that need it
  hosts: coordinators:routers:workers
  become: true
  gather_facts: false
  tasks:
    - name: Distribute the model
      ansible.builtin.include_role:
        name: shoal.fleet.model
        tasks_from: weights

- name: Run the routers
  hosts: routers
  become: true
  gather_facts: false
  roles:
    - role: shoal.fleet.router

- name: Run the workers
  hosts: workers
  become: true
  gather_facts: false
  roles:
    - role: shoal.fleet.gpu
    - role: shoal.fleet.engine
    - role: shoal.fleet.worker

- name: Serve the models
  hosts: coordinators
  become: true
  gather_facts: false
  roles:
    - role: shoal.fleet.model

- name: Run sign-in and the admin API
  hosts: coordinators:routers:workers
  become: true
  gather_facts: false
  roles:
    - role: shoal.fleet.api
      when: "'api' in group_names"

- name: Set up monitoring
  ansible.builtin.import_playbook: monitoring.yml
