# Raft voters. Each makes its keys on its own volume, then waits until bootstrap has told it who the others are.
# Each also has an admin's key: kubectl exec shoal-coordinator-0 -- shoal status
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal-coordinator
spec:
  serviceName: shoal-coordinator
  replicas: {{ .Values.coordinator.replicas }}
  podManagementPolicy: Parallel # none is ready without a quorum
  minReadySeconds: 5
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7491"}
    spec:
      automountServiceAccountToken: false
      {{- include "shoal.pod" (list $ .Values.coordinator) }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
      containers:
        - name: coordinator
          image: {{ include "shoal.image" (list $ .Values.coordinator) }}
          command:
            - sh
            - -ec
            - |
              trap 'exit 143' TERM
              shoal identity --name "$POD_NAME" /var/lib/shoal/keys/coordinator.key
              shoal identity --name "$POD_NAME" /var/lib/shoal/keys/operator.key
              [ -e /var/lib/shoal/keys/members.json ] || echo "waiting for packaging/kubernetes/bootstrap"
              until [ -e /var/lib/shoal/keys/members.json ]; do sleep 1; done
              exec shoal-coordinator "$@"
            - sh
          args:
            - --identity=/var/lib/shoal/keys/coordinator.key
            - --members=/var/lib/shoal/keys/members.json
            - --state=/var/lib/shoal/coordinator
            - --first-start
            - --listen={{ include "shoal.any" $ }}:7401
            - --metrics={{ include "shoal.any" $ }}:7491
            {{- range .Values.coordinator.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- range concat .Values.env .Values.coordinator.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: bus, containerPort: 7401}
            - {name: metrics, containerPort: 7491}
          startupProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /health, port: metrics}
            timeoutSeconds: 5
          readinessProbe: # in contact with a quorum
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- include "shoal.container" .Values.coordinator }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: tmp, mountPath: /tmp}
            {{- range .Values.coordinator.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- range .Values.coordinator.volumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: {{ .Values.coordinator.storage }}}
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
---
# Gives each coordinator the name shoal-coordinator-N.shoal-coordinator, by which members dial one that has no Service below.
apiVersion: v1
kind: Service
metadata:
  name: shoal-coordinator
spec:
  clusterIP: None
  publishNotReadyAddresses: true # they become ready by finding each other
  selector: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
  ports:
    - {name: bus, port: 7401}
    - {name: metrics, port: 7491}
{{- range until (int .Values.coordinator.replicas) }}
---
# An address that outlasts the pod. Resolvers would keep the pod's own for half a minute after a restart.
apiVersion: v1
kind: Service
metadata:
  name: shoal-coordinator-{{ . }}
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: shoal-coordinator-{{ . }}}
  ports:
    - {name: bus, port: 7401}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-coordinator
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
