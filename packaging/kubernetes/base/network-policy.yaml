# Written by packaging/kubernetes/render: change chart/templates/network-policy.yaml instead.
# Only the API is open to everybody. Metrics name tenants, so they are for one namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: shoal
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: shoal}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: shoal}
    - ports: [{port: http}]
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
      ports: [{port: metrics}]
