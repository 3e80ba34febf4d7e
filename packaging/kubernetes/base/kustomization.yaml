# Three coordinators, two routers and two workers. An overlay names the namespace and the image: see ../example.
# ../bootstrap relies on the objects' names, so do not give them a prefix.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - coordinator.yaml
  - router.yaml
  - worker.yaml
  - network-policy.yaml
