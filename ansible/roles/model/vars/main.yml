---
# The model, if it is a file or folder on the control machine.
model_source: "{{ [inventory_dir | default('.', true), shoal_model] | path_join }}"

model_is_on_hosts: "{{ shoal_model is abs and model_source is not exists }}"

# The coordinator that tells the cluster of the model: of those that this run has reached, one that has the files anyway, or the first.
model_reached: "{{ groups.coordinators | map('extract', hostvars) | selectattr('host_member', 'defined') | map(attribute='inventory_hostname') | list }}"
model_lister: "{{ (model_reached | select('in', groups.workers) | list + model_reached + groups.coordinators) | first }}"
