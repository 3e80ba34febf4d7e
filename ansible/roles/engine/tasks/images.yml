---
- name: Check whether AppArmor restricts user namespaces, as on Ubuntu 24.04
  ansible.builtin.command: grep --silent 1 /proc/sys/kernel/apparmor_restrict_unprivileged_userns
  register: engine_restricted
  changed_when: false
  failed_when: false
  check_mode: false

- name: Allow them to the scripts that run images
  ansible.builtin.copy:
    content: |
      abi <abi/4.0>,
      profile shoal-image "/opt/shoal/*@*/bin/*" flags=(unconfined) {
        userns,
      }
    dest: /etc/apparmor.d/shoal-image
    mode: "0644"
    validate: apparmor_parser --replace --skip-cache %s # which also loads it
  when: engine_restricted.rc == 0
