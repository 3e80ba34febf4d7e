---
# The servers to install, each with its exact version, such as {vllm: 0.35.0}.
engine_versions: {}

# Named builds beside them, each with a version, a folder of wheels or an image, such as {vllm@nightly: {version: 0.36.0rc1}}.
engine_builds: {}

# The version of NIXL to install beside vLLM and SGLang, such as 1.5.1, for models with kv_transfer. Empty: none.
engine_nixl: ""

# Further arguments of `pip install`, such as a mirror or a constraints file.
engine_pip_arguments: []

# Environment variables of the servers.
engine_environment: {}

# The Python that makes the virtual environments.
engine_python: python3

# Triton and FlashInfer compile kernels while a server starts.
engine_packages: [python3-venv, python3-dev, g++]

# What fetches, unpacks and runs images. None of them has a daemon.
engine_image_packages: [skopeo, umoci, bubblewrap]

# Whether a version must pass a check on each host before agents start it.
engine_check: true

# rolling: replicas restart for a new version, unless a model would pause; always: even then; never: they keep theirs.
engine_restart: rolling
