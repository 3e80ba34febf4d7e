---
# 50 hosts that run vLLM on 8 GPUs each, and five small ones that run the control plane, the API and Prometheus. `--forks 55`
# has all of them worked on at once; `-e upgrade_batch=10%` upgrades five workers at a time.
all:
  vars:
    ansible_user: admin
    ansible_become: true
    ansible_pipelining: true
    shoal_model: Qwen/Qwen3-32B
    model_settings: {engine: vllm, layout: {tp: 2}, engine_args: [--max-num-seqs=128]}
    model_replicas: 200 # four on each host
    model_endpoint: https://models.example.com # a mirror of Hugging Face; one worker fetches 65 GB, and the nodes spread them
    host_package: "https://packages.example.com/shoal_{{ host_architecture }}.deb"
    firewall_enabled: true
    firewall_clients: [10.1.0.0/16]

coordinators:
  hosts:
    control[1:3]:
routers:
  hosts:
    api[1:2]:
  vars:
    router_port: 8443
    router_tls_pem: "{{ lookup('file', inventory_dir ~ '/shoal.pem') }}"
workers:
  hosts:
    gpu[01:50]:
  vars:
    worker_options: {device: cuda}
    engine_versions: {vllm: 0.36.0}
    # From NVIDIA's apt repository, which the hosts have to know. This vLLM needs CUDA 13, and that needs driver 580.
    gpu_prerequisites: ["linux-headers-{{ ansible_facts.kernel }}", nvidia-driver-pinning-580]
    gpu_driver: nvidia-open # Blackwell runs only with the open kernel module
    gpu_fabric_manager: nvidia-fabricmanager
    gpu_toolkit: cuda-toolkit-13-0
monitoring:
  hosts:
    control3:
  vars:
    monitoring_tickets: {webhook_configs: [{url: "https://tickets.example.com/alerts"}]}
