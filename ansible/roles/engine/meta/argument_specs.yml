---
argument_specs:
  main:
    short_description: Inference servers on the workers, each version in a folder of its own
    options:
      engine_versions:
        type: dict
        default: {}
        description: >-
          The servers to install, C(vllm) or C(sglang), each with its exact version on PyPI, such as C({vllm: 0.35.0}). A new
          version is tried on one replica, rolls, and goes back if it fails.
      engine_builds:
        type: dict
        default: {}
        description: >-
          Up to eight named builds, such as C({vllm@nightly: {version: 0.36.0rc1}}). Each has C(version) on PyPI, C(wheels) or
          C(image), and may have C(environment), C(pip_arguments), and for an image C(program) and C(paths).
      engine_nixl:
        type: str
        default: ""
        description: >-
          The version of NIXL to install beside vLLM and SGLang, such as C(1.5.1), for models with C(kv_transfer).
      engine_pip_arguments:
        type: list
        elements: str
        default: []
        description: >-
          Further arguments of C(pip install), such as C([--index-url, URL]) or C([--constraint, FILE]). They apply when a version is
          first installed.
      engine_environment:
        type: dict
        default: {}
        description: >-
          Environment variables of the servers, such as C({NCCL_DEBUG: INFO}). Every user of the host can read them.
      engine_python:
        type: str
        default: python3
        description: The Python that makes the virtual environments.
      engine_packages:
        type: list
        elements: str
        default: [python3-venv, python3-dev, g++]
        description: The apt packages that the servers need. They compile kernels while they start.
      engine_image_packages:
        type: list
        elements: str
        default: [skopeo, umoci, bubblewrap]
        description: The apt packages that fetch, unpack and run images.
      engine_check:
        type: bool
        default: true
        description: >-
          Whether a version must pass a check on each host before agents start it. With C(device: cuda), that covers the driver, the CUDA
          compiler and an all-reduce on the idle GPUs.
      engine_restart:
        type: str
        default: rolling
        choices: [rolling, always, never]
        description: >-
          How replicas get a new version. C(rolling) restarts them, and refuses if a model would pause. C(always) accepts the pause.
          With C(never), they keep their version until they next start, and nothing goes back.
