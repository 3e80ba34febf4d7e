apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: shoal-worker
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: shoal-worker}
  minReplicaCount: 2
  maxReplicaCount: 16
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown: # one drain at a time
          stabilizationWindowSeconds: 600
          policies: [{type: Pods, value: 1, periodSeconds: 360}]
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus.monitoring:9090
        query: max(shoal_nodes_needed{namespace="shoal"}) # the overlay puts its own namespace here
        threshold: "1"
        ignoreNullValues: "false" # during an election there is no value, which must not count as 0
