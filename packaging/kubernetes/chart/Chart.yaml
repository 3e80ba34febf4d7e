apiVersion: v2
name: shoal
description: A cluster that serves language models. Its objects have fixed names, so give each release its own namespace.
version: 0.9.0
