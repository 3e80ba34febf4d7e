# Lets KEDA choose the number of workers. It needs a Prometheus that scrapes the coordinators.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - scaled-object.yaml
patches:
  - target: {kind: StatefulSet, name: shoal-worker}
    patch: |
      - {op: remove, path: /spec/replicas} # or each kubectl apply would reset it
