---
- name: Look for inference servers that were installed by other means
  ansible.builtin.shell: command -v vllm || command -v sglang || command -v trtllm-serve || true
  register: firewall_installed
  changed_when: false
  check_mode: false
  when: "'workers' in group_names"
