---
# A model to serve. Empty: only those of the fleet file, or none.
shoal_model: "" # noqa: var-naming[no-role-prefix]

# Where Ansible puts the models that it copies or downloads.
model_folder: /var/lib/shoal/models

# Whether the cluster fetches a named model, into the agents' own folders. So this is off where model_folder may be on another disk.
model_spread: "{{ model_folder == '/var/lib/shoal/models' }}"

# What clients call the model of shoal_model.
model_name: >-
  {{ shoal_model | regex_replace('/+$', '') | basename | lower | regex_replace('[:@].*$', '') | regex_replace('(\.gguf)$', '')
  | regex_replace('[-.](q[0-9]\w*|iq[0-9]\w*|f16|f32|bf16)$', '') }}

# How many replicas of it: one on each worker. A number or a range in the fleet file comes first.
model_replicas: "{{ groups.workers | length }}"

# With a maximum, the number of replicas follows the load within this range instead. From 0, an unused model scales to zero.
model_replicas_min: 1
model_replicas_max: 0

# Its other settings, as in a fleet file, such as {engine: vllm, layout: {tp: 2}} or {engine: vllm, urls: ["http://gpu1:8000"]}.
model_settings: {}

# Its LoRA adapters, by name: PEFT folders or GGUF files beside the inventory, or names that are fetched, such as {support: lora/support}.
model_adapters: {}

# Models, tenants, budgets and prices, as `shoal export` prints them: by default fleet.yaml beside the inventory, if it is there.
model_fleet: "{{ query('ansible.builtin.fileglob', (inventory_dir | default('.', true)) ~ '/fleet.yaml') | first | default('') }}"

# Whether they may shorten a retention, widen access or drop a price. Pass it for one run, with -e.
model_confirmed: false

# A golden set beside the inventory. It is copied to golden/ in model_folder, where a rollout policy can name it.
model_golden: ""

# How many seconds to wait without progress until every model answers.
model_wait: 600

# A mirror of Hugging Face, and a token for models that it does not give to everyone.
model_endpoint: ""
model_token: ""
