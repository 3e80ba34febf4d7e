---
# Two packages that need the same version of each other come together. apt's module takes one file at a time.
- name: Copy the CUDA module
  ansible.builtin.copy:
    src: "{{ host_module }}"
    dest: /var/cache/shoal-cuda.deb
    mode: "0644"
  when: host_module is file

- name: Download the packages
  ansible.builtin.get_url:
    url: "{{ item.value }}"
    dest: "{{ item.key }}"
    mode: "0644"
    force: true
  loop: "{{ {'/var/cache/shoal.deb': host_package, '/var/cache/shoal-cuda.deb': host_module} | dict2items | selectattr('value', 'search', '://') }}"

- name: Install them
  ansible.builtin.command: apt-get install --yes --allow-downgrades --no-remove {{ host_both | join(' ') }} # noqa: command-instead-of-module
  environment: {DEBIAN_FRONTEND: noninteractive, LC_ALL: C}
  register: host_installs
  changed_when: "host_installs is not skipped and '0 upgraded, 0 newly installed, 0 to remove' not in host_installs.stdout"
  vars:
    host_both:
      - "{{ '/var/cache/shoal.deb' if host_package is file or '://' in host_package else host_package }}"
      - "{{ '/var/cache/shoal-cuda.deb' if host_module is file or '://' in host_module else host_module }}"
