{{- if .Values.bootstrap.enabled }}
# Forms the cluster, and admits coordinators that are new.
apiVersion: batch/v1
kind: Job
metadata:
  name: shoal-bootstrap{{ include "shoal.run" $ }}
{{ include "shoal.bootstrap" $ }}
---
# Renews the join tokens.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shoal-bootstrap
spec:
  schedule: {{ quote .Values.bootstrap.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    {{- include "shoal.bootstrap" $ | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: shoal-bootstrap
---
# Whoever can run a command in a coordinator's pod is an admin of the cluster.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: shoal-bootstrap
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [shoal-coordinator], verbs: [get]}
  - {apiGroups: [""], resources: [secrets], resourceNames: [shoal-tokens], verbs: [get, create, patch]}
  - {apiGroups: [""], resources: [services], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, patch]}
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [get, create]
    resourceNames:
      {{- range until (max 7 .Values.coordinator.replicas | int) }}
      - shoal-coordinator-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shoal-bootstrap
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: shoal-bootstrap}
subjects:
  - {kind: ServiceAccount, name: shoal-bootstrap}
{{- end }}
