---
argument_specs:
  main:
    short_description: The models that the cluster serves
    options: &options
      shoal_model:
        type: str
        required: true
        description: >-
          A file or folder, beside the inventory or on the hosts, or a name that C(shoal pull) takes, such as C(qwen3-8b) or
          C(Qwen/Qwen3-8B).
      model_name:
        type: str
        description: What clients call it; after its file, folder or repository.
      model_replicas:
        type: int
        description: How many replicas there are; one on each worker. Where there is a fleet's file, that says it.
      model_fleet:
        type: str
        description: >-
          Models, tenants, budgets and prices as C(shoal export) prints them, applied after that; C(fleet.yaml) beside the inventory.
      model_folder:
        type: path
        default: /var/lib/shoal/models
        description: Where models are kept on workers, and on the one coordinator that lists their files.
      model_wait:
        type: int
        default: 600
        description: How many seconds every model may take until it answers.
      model_endpoint:
        type: str
        default: ""
        description: A mirror of Hugging Face.
      model_token:
        type: str
        default: ""
        no_log: true
        description: For models that Hugging Face does not give to everyone.
  weights:
    short_description: The model's files on the hosts that need them
    options: *options
