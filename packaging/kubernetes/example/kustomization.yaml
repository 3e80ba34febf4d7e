# An overlay to copy: it names your image and your models. See docs/guides/install/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: shoal
resources:
  - namespace.yaml
  - ../base
components:
  - ../components/apply
  # - ../components/bootstrap
  # - ../components/gpu
  # - ../components/keda
images:
  - {name: shoal, newName: registry.example/shoal, newTag: VERSION}
  - {name: shoal-gpu, newName: registry.example/shoal-gpu, newTag: VERSION}
configMapGenerator:
  - name: shoal-fleet
    files: [fleet.yaml]
replacements: # KEDA follows the cluster in this namespace, not others that the same Prometheus scrapes
  - source: {kind: StatefulSet, name: shoal-worker, fieldPath: metadata.namespace}
    targets:
      - select: {kind: ScaledObject, name: shoal-worker}
        fieldPaths: [spec.triggers.0.metadata.query]
        options: {delimiter: '"', index: 1}
