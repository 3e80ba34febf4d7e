models:
  chat:
    path: HuggingFaceTB/SmolLM2-135M-Instruct
    replicas: 2
tenants:
  default: {}
