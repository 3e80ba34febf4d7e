# A Job that applies fleet.yaml of the ConfigMap shoal-fleet, which the overlay generates.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources:
  - job.yaml
