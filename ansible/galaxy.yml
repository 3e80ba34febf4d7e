---
namespace: shoal
name: fleet
version: 0.9.0
readme: README.md
authors:
  - the authors of shoal
description: Serves large language models from a fleet of plain machines.
license:
  - Apache-2.0
tags:
  - infrastructure
  - llm
  - inference
  - cluster
dependencies: {}
repository: https://example.org/shoal
