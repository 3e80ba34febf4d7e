# Runs ../../bootstrap in the cluster: now, and every week to renew the join tokens. The image must have kubectl.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - jobs.yaml
