---
# Packages that need the same version of each other come together. apt's module takes one file at a time.
- name: Copy the modules
  ansible.builtin.copy:
    src: "{{ item.value }}"
    dest: "{{ item.key }}"
    mode: "0644"
  loop: "{{ host_modules | selectattr('value', 'file') }}"

- name: Download the packages
  ansible.builtin.get_url:
    url: "{{ item.value }}"
    dest: "{{ item.key }}"
    mode: "0644"
    force: true
  loop: "{{ host_wanted | selectattr('value', 'search', '://') }}"

- name: Install them # noqa: command-instead-of-module
  ansible.builtin.command: >-
    apt-get install --yes --allow-downgrades --no-remove {{ host_install_words | join(' ') }}
  environment: {DEBIAN_FRONTEND: noninteractive, LC_ALL: C}
  register: host_installs
  changed_when: "host_installs is not skipped and '0 upgraded, 0 newly installed, 0 to remove' not in host_installs.stdout"
  when: host_format == 'deb'

- name: Install them with dnf
  ansible.builtin.dnf:
    name: "{{ host_install_words }}"
    state: "{{ 'latest' if host_upgrade | bool and host_known == host_wanted else 'present' }}"
    allow_downgrade: true
    disable_gpg_check: "{{ host_known != host_wanted }}" # cpack signs nothing
  when: host_format == 'rpm' and not ansible_check_mode
