# One NVIDIA GPU for each worker. It needs NVIDIA's device plugin, and an image with shoal-cuda, named shoal-gpu here.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: {kind: StatefulSet, name: shoal-worker}
    patch: |
      - {op: replace, path: /spec/template/spec/containers/0/image, value: shoal-gpu}
      - {op: add, path: /spec/template/spec/containers/0/args/-, value: --device=cuda-fast}
      - {op: add, path: /spec/template/spec/containers/0/resources/limits/nvidia.com~1gpu, value: 1}
      - op: add
        path: /spec/template/spec/tolerations
        value: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
