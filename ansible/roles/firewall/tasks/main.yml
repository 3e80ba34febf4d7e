---
- name: Learn the addresses of all hosts
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: addresses
  vars:
    host_others: "{{ firewall_hosts }}"

- name: Say why the filter stays as it is
  ansible.builtin.debug:
    msg: "The filter names every host, and stays as it is: {{ firewall_unseen | join(', ') }} can't be reached"
  when: firewall_unseen | length > 0

- name: Filter what comes to the ports of shoal
  when: firewall_unseen | length == 0
  block:
    - name: Install nftables
      ansible.builtin.apt:
        name: nftables

    - name: See which ports Open MPI may get
      ansible.builtin.command: cat /proc/sys/net/ipv4/ip_local_port_range
      register: firewall_random
      changed_when: false
      check_mode: false
      when: firewall_has_mpirun

    - name: Write the rules
      ansible.builtin.template:
        src: firewall.nft.j2
        dest: /etc/shoal/firewall.nft
        mode: "0644"
        validate: nft --check --file %s
      register: firewall_rules

    - name: Write the unit
      ansible.builtin.import_tasks: unit.yml

    - name: Switch the filter on
      ansible.builtin.systemd:
        name: shoal-firewall
        state: "{{ 'reloaded' if firewall_rules is changed else 'started' }}"
        enabled: true
      when: not (ansible_check_mode and firewall_unit is changed)
