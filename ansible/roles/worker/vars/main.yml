---
# The file of each of worker_engine_keys, by address.
worker_key_files: >-
  {{ dict(worker_engine_keys | zip(worker_engine_keys | map('hash', 'sha1') | map('regex_replace', '^', '/etc/shoal/engine-key-'))) }}

worker_servers: "{{ engine_versions | default({}) | list + engine_builds | default({}) | list }}"

# Repeatable options. worker_options adds to them.
worker_lists:
  engine-path: "{{ worker_servers | zip(worker_servers) | map('join', '=/opt/shoal/') | list }}"
  engine-allow: "{{ worker_engine_allow }}"
  engine-dial: "{{ worker_engine_dial }}"
  engine-key-file: "{{ worker_key_files.items() | map('join', '=') | list }}"
