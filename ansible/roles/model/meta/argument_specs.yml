---
argument_specs:
  main:
    short_description: The models that the cluster serves
    options: &options
      shoal_model:
        type: str
        default: ""
        description: >-
          A model to serve: a file or folder, next to the inventory or on workers, an C(s3://) URL, or a name such as C(qwen3-8b) or
          C(Qwen/Qwen3-8B).
      model_name:
        type: str
        description: Model name for clients. By default it is derived from the file, folder or repository.
      model_replicas:
        type: int
        description: Number of replicas. Defaults to one per worker. A fleet file takes precedence.
      model_replicas_min:
        type: int
        default: 1
        description: Fewest replicas, with C(model_replicas_max). With 0, the model scales to zero while it is unused.
      model_replicas_max:
        type: int
        default: 0
        description: >-
          Most replicas. Unless it is 0, their number follows the load and C(model_replicas) is ignored. C(ttft_ms), C(shrink_after_s),
          C(idle_s) and C(priority) go into C(model_settings).
      model_settings:
        type: dict
        default: {}
        description: >-
          The model's other settings, as in a fleet file, such as C({engine: vllm, layout: {tp: 2}}). With C(urls), hosts fetch only
          the tokenizer, and there is one replica per URL.
      model_adapters:
        type: dict
        default: {}
        description: >-
          The model's LoRA adapters, by their names for clients: PEFT folders or GGUF files next to the inventory, or Hugging Face
          repositories. Their prices and other settings go into the fleet file.
      model_fleet:
        type: str
        description: >-
          Models, tenants, budgets and prices in the format of C(shoal export). Its fields take precedence over these variables.
          Defaults to C(fleet.yaml) next to the inventory.
      model_confirmed:
        type: bool
        default: false
        description: Let the fleet file and these variables shorten a retention, widen access or drop a price. Otherwise C(site) names such changes, and fails.
      model_golden:
        type: str
        default: ""
        description: A golden set next to the inventory. It is copied to C(golden/) in C(model_folder), where a rollout policy can name it.
      model_folder:
        type: path
        default: /var/lib/shoal/models
        description: Folder for the models that Ansible copies or downloads.
      model_spread:
        type: bool
        description: >-
          Whether the cluster fetches a named model once, and the nodes spread it into their agents' folders. Otherwise every
          worker and one coordinator download it into C(model_folder). Defaults to true unless C(model_folder) is changed.
      model_wait:
        type: int
        default: 600
        description: >-
          Seconds to wait until the models of the inventory and the fleet file are serving.
          They count from the last progress of a copy, a load or a roll.
      model_endpoint:
        type: str
        default: ""
        description: A mirror of Hugging Face; C(HF_ENDPOINT) in C(host_environment).
      model_token:
        type: str
        default: ""
        no_log: true
        description: Hugging Face token, for gated or private models; C(HF_TOKEN) in C(host_environment).
  weights:
    short_description: The model's files on the hosts that need them
    options: *options
