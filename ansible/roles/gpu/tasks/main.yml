---
- name: Look for GPUs
  shoal.fleet.gpus:
  register: gpu_found

- name: Prepare the GPUs
  ansible.builtin.include_tasks: ready.yml
  when: gpu_found.count > 0
