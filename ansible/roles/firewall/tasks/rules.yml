---
- name: Gather the addresses of all hosts
  ansible.builtin.include_role:
    name: shoal.fleet.host
    tasks_from: addresses
    public: true  # the rules need its ports and address, also in a play without that role
  vars:
    host_others: "{{ firewall_hosts }}"

- name: Report why the filter is unchanged
  ansible.builtin.debug:
    msg: "The filter lists every host, so it is left unchanged: {{ firewall_unseen | join(', ') }} can't be reached"
  when: firewall_unseen | length > 0

- name: Filter traffic to shoal's ports
  when: firewall_unseen | length == 0
  block:
    - name: Install nftables
      ansible.builtin.package:
        name: [nftables, iproute2]

    - name: Read the port range that ranks may use
      ansible.builtin.command: cat /proc/sys/net/ipv4/ip_local_port_range
      register: firewall_random
      changed_when: false
      check_mode: false
      when: firewall_has_servers | bool

    - name: Find the ports at which other users' programs listen in those ranges, such as SSH # noqa: risky-shell-pipe
      ansible.builtin.shell: >-
        ss --no-header --listening --tcp --numeric --extended 'not src 127.0.0.0/8 and not src [::1] and (
        {{ firewall_closed | map('regex_replace', '^([0-9]+)-([0-9]+)$', 'sport >= :\1 and sport <= :\2') | join(' or ') }} )'
        | grep -v " uid:$(id -u shoal) " | awk '{ sub(/.*:/, "", $4); print $4 }' | sort -nu
      register: firewall_others
      changed_when: false
      check_mode: false
      when: firewall_has_servers | bool

    - name: Write the rules
      ansible.builtin.template:
        src: firewall.nft.j2
        dest: /etc/shoal/firewall.nft
        mode: "0644"
        validate: nft --check --file %s
      register: firewall_rules

    - name: Write the unit
      ansible.builtin.import_tasks: unit.yml

    - name: Enable the filter
      ansible.builtin.systemd:
        name: shoal-firewall
        state: "{{ 'reloaded' if firewall_rules is changed else 'started' }}"
        enabled: true
      when: not (ansible_check_mode and firewall_unit is changed)
