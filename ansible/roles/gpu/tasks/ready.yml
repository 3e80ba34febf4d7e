---
- name: Leave the driver of a host with dnf to its owner
  ansible.builtin.assert:
    that: "[gpu_prerequisites, gpu_driver, gpu_toolkit, gpu_cublas, gpu_fabric_manager, gpu_nccl] | select | list | length == 0"
    fail_msg: The gpu_ variables name packages of apt. On this host, install the driver and CUDA yourself, and leave them empty
    quiet: true
  when: ansible_facts.pkg_mgr | default('') is match('dnf')

- name: Release the driver's packages if the inventory names others
  shoal.fleet.driver:
    packages: "{{ gpu_held }}"

- name: Install the configured packages
  ansible.builtin.apt:
    name: "{{ item }}"
    update_cache: true
    cache_valid_time: 86400
  loop: "{{ [gpu_prerequisites, gpu_packages] | select | list }}" # a pin counts only once it is installed
  vars:
    gpu_packages: >-
      {{ [gpu_driver, gpu_toolkit, gpu_cublas, gpu_fabric_manager if gpu_has_switches else '',
          gpu_nccl if gpu_found.count > 1 else ''] | select | list
         + (gpu_subnet_manager if gpu_found.bridges > 0 and gpu_fabric_manager != '' else []) }}

- name: Load the driver
  ansible.builtin.command: modprobe nvidia
  register: gpu_loaded
  changed_when: true
  failed_when: false # the next look says it
  when: gpu_found.driver == '' and gpu_driver != ''

- name: Check the running driver
  shoal.fleet.gpus:
  register: gpu_ready

- name: Fail if the driver does not run
  ansible.builtin.assert:
    that: gpu_ready.driver != '' or gpu_driver == '' or ansible_check_mode
    fail_msg: >-
      {{ gpu_driver }} is installed, but does not run: {{ gpu_loaded.stderr | default('') }}. Another driver may have the GPUs until
      the host reboots
    quiet: true

- name: Warn that the GPUs can't be used
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }} has {{ gpu_found.count }} GPUs without a driver: set gpu_driver to the driver's package"
  when: gpu_ready.driver == ''

- name: Hold the driver's packages at the running version
  shoal.fleet.driver:
    packages: "{{ gpu_held }}"
    version: "{{ gpu_ready.driver }}"
  register: gpu_versions

- name: Require a fabric manager of the driver's version
  ansible.builtin.assert:
    that: gpu_versions.mismatched | length == 0
    fail_msg: >-
      {{ gpu_versions.mismatched | join(', ') }} does not work with the running driver {{ gpu_ready.driver }}. Reboot if the driver
      was upgraded; otherwise give gpu_fabric_manager that version, as in nvidia-fabricmanager={{ gpu_ready.driver }}-*
    quiet: true
  when: gpu_has_switches

- name: Look for the driver's services and shoal's module
  ansible.builtin.stat:
    path: "{{ item }}"
  loop:
    - /lib/systemd/system/nvidia-persistenced.service
    - /lib/systemd/system/nvidia-fabricmanager.service
    - /usr/bin/shoal-cuda.so
  register: gpu_files

- name: Warn that the NVSwitches have no fabric manager
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }} has NVSwitches, so CUDA fails with error 802 without a fabric manager: set gpu_fabric_manager"
  when: gpu_has_switches and not gpu_files.results[1].stat.exists

- name: Let the fabric manager reach NVSwitches through their bridges
  when: gpu_found.bridges > 0 and gpu_files.results[1].stat.exists
  block:
    - name: Load the modules, which on Ubuntu are in linux-modules-extra
      ansible.builtin.command: modprobe --all mlx5_ib ib_umad
      changed_when: false

    - name: Load them at boot
      ansible.builtin.copy:
        content: "mlx5_ib\nib_umad\n"
        dest: /etc/modules-load.d/nvswitch.conf
        mode: "0644"

- name: Start the persistence daemon and the fabric manager
  ansible.builtin.systemd:
    name: "{{ item.item | basename }}"
    state: started
    enabled: true
  loop: "{{ gpu_files.results[: 2 if gpu_has_switches else 1] | selectattr('stat.exists') }}"
  loop_control:
    label: "{{ item.item | basename }}"
  when: gpu_ready.driver != ''

- name: Check whether the GPUs were tested with this driver
  ansible.builtin.stat:
    path: "{{ gpu_mark }}"
  register: gpu_tried

- name: Test communication between the GPUs
  when: gpu_found.count > 1 and gpu_ready.driver != '' and gpu_files.results[2].stat.exists and not gpu_tried.stat.exists
  block:
    - name: Test communication between the GPUs # before an engine has them
      ansible.builtin.command: shoal preflight --gpus
      changed_when: false

    - name: Record the test
      ansible.builtin.file:
        path: "{{ gpu_mark }}"
        state: touch
        mode: "0644"
