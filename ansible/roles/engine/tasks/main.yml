---
- name: Install what the servers need
  ansible.builtin.apt:
    name: "{{ engine_needed }}"
    update_cache: true
    cache_valid_time: 86400
  when: engine_needed | length > 0 and ansible_facts.pkg_mgr | default('') is not match('dnf')

- name: Install it with dnf
  ansible.builtin.dnf:
    name: >-
      {{ engine_needed | map('replace', 'g++', 'gcc-c++')
      | map('regex_replace', '^python3-(venv|dev)$', engine_python | basename ~ '-devel') | unique }}
  when: engine_needed | length > 0 and ansible_facts.pkg_mgr | default('') is match('dnf')

- name: Prepare for container images
  ansible.builtin.include_tasks: images.yml
  when: engine_images | length > 0

- name: Copy the wheels
  ansible.builtin.copy:
    src: "{{ [inventory_dir | default('.', true), item.value.wheels, ''] | path_join }}"
    dest: /opt/shoal/wheels/{{ item.key }}/
    mode: "0644"
    directory_mode: "0755"
  loop: "{{ engine_builds | dict2items | selectattr('value.wheels', 'defined') | rejectattr('value.wheels', 'abs') | list }}"
  loop_control:
    label: "{{ item.key }}"

- name: Install and check the servers, which takes minutes for a new version
  shoal.fleet.engine:
    <<: &server
      name: "{{ item.key }}"
      version: "{{ omit if item.value is mapping else item.value }}"
      build: "{{ item.value if item.value is mapping else omit }}"
      copied: "{{ engine_copied }}"
      paths: "{{ engine_paths }}"
      variables: "{{ engine_environment }}"
    python: "{{ engine_python }}"
    nixl: "{{ engine_nixl }}"
    pip_arguments: "{{ engine_pip_arguments }}"
    state: installed
    check: "{{ engine_check | bool }}"
    gpus: "{{ (worker_options | default({})).device | default('cpu') is match('cuda') }}"
  loop: "{{ engine_servers }}"
  loop_control:
    label: "{{ item.key }}"

# A new replica may be placed on any host, so all launchers switch before the trial. Running servers are not affected.
- name: Switch the launchers
  shoal.fleet.engine:
    <<: *server
    state: trial
  loop: "{{ engine_servers }}"
  loop_control:
    label: "{{ item.key }}"
  register: engine_switched

- name: Try the new version on one replica, then on all
  shoal.fleet.restart: &restart
    replicas: "{{ engine_outdated }}"
    pause: "{{ engine_restart == 'always' }}"
  delegate_to: "{{ engine_operator }}"
  run_once: true
  register: engine_rolled
  when: engine_restart != 'never' and engine_outdated | length > 0

- name: Keep the new version, or go back
  shoal.fleet.engine:
    <<: *server
    state: "{{ 'reverted' if engine_error else 'active' }}"
  loop: "{{ engine_servers }}"
  loop_control:
    label: "{{ item.key }}"
  register: engine_switched

- name: Restart the replicas that run the rejected version
  shoal.fleet.restart: *restart
  delegate_to: "{{ engine_operator }}"
  run_once: true
  register: engine_returned
  when: engine_error != '' and engine_outdated | length > 0

- name: Fail if the new version was rejected
  ansible.builtin.fail:
    msg: >-
      The workers start the previous version of the server again, because of {{ engine_error }}
      {{ 'Going back failed, too, for ' ~ engine_returned.error if engine_returned.error | default('') else '' }}
  run_once: true
  when: engine_error != ''

- name: Report servers that run another version, and versions that were not tried
  ansible.builtin.debug:
    msg: >-
      {{ inventory_hostname }} {{ 'still runs ' ~ item.others | join(', ') if item.others else 'has no replica to try it on' }}.
      Replicas take the new {{ item.item.key }} when they start, for example by `shoal model restart`
  loop: "{{ engine_switched.results | default([]) }}"
  loop_control:
    label: "{{ item.item.key }}"
  when: item.others | length > 0 or (item.on_trial and not item.is_running)
