{{- /* Up to 0.8.0, routers were a Deployment. It serves on through the upgrade that adds the StatefulSet, and goes with the next one. */}}
{{- $kinds := list "StatefulSet" }}
{{- $ready := dig "status" "readyReplicas" 0 (lookup "apps/v1" "StatefulSet" .Release.Namespace "shoal-router") }}
{{- if and (lookup "apps/v1" "Deployment" .Release.Namespace "shoal-router") (not $ready) }}
{{- $kinds = append $kinds "Deployment" }}
{{- end }}
{{- range $kind := $kinds }}
{{- with $ }}
# Routers. The volume keeps the router's key, its view and its usage journal.
apiVersion: apps/v1
kind: {{ $kind }}
metadata:
  name: shoal-router
spec:
  {{- if hasKey .Values.router "replicas" }}
  replicas: {{ .Values.router.replicas }}
  {{- end }}
  minReadySeconds: 5
  {{- if eq $kind "Deployment" }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  {{- else }}
  serviceName: shoal
  podManagementPolicy: Parallel
  {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7492"}
    spec:
      terminationGracePeriodSeconds: 140 # more than --leave-s and --drain-s together
      automountServiceAccountToken: false
      {{- include "shoal.pod" (list $ .Values.router) }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
      containers:
        - name: router
          image: {{ include "shoal.image" (list $ .Values.router) }}
          command:
            - sh
            - -ec
            - |
              trap 'exit 143' TERM
              [ -s /etc/shoal/token ] || echo "waiting for the Secret shoal-tokens, which bootstrap makes"
              until [ -s /etc/shoal/token ]; do sleep 1; done
              shoal join --if-needed --name "$POD_NAME" --out /var/lib/shoal/keys - </etc/shoal/token
              exec shoal-router "$@"
            - sh
          args:
            - --identity=/var/lib/shoal/keys/router.key
            - --members=/var/lib/shoal/keys/members.json
            - --state=/var/lib/shoal/router
            - --listen={{ include "shoal.any" $ }}:8000
            {{- if not (contains "--tls-cert" (join " " .Values.router.args)) }}
            - --plain-http # inside the cluster; end TLS at an Ingress
            {{- end }}
            - --advertise=http://shoal.$(POD_NAMESPACE):8000
            - --metrics={{ include "shoal.any" $ }}:7492
            - --leave-s=10 # until every node has taken the pod out of the Service
            - --drain-s=120
            {{- if not (contains "--batches" (join " " .Values.router.args)) }}
            - --batches-mib=0 # batches need a volume that all routers share
            {{- end }}
            {{- range .Values.router.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            {{- range concat .Values.env .Values.router.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8000}
            - {name: metrics, containerPort: 7492}
          startupProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 1
            failureThreshold: 3600
          livenessProbe: # one that was removed while it was cut off joins again by restarting
            httpGet: {path: /member, port: metrics}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- include "shoal.container" .Values.router }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: token, mountPath: /etc/shoal, readOnly: true}
            {{- range .Values.router.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- if eq $kind "Deployment" }}
        - {name: state, emptyDir: {}}
        {{- end }}
        - name: token
          secret:
            secretName: shoal-tokens
            optional: true # the kubelet would wait for it with growing pauses
            items: [{key: router, path: token}]
        {{- range .Values.router.volumes }}
        - {{ toJson . }}
        {{- end }}
  {{- if eq $kind "StatefulSet" }}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: {{ .Values.router.storage }}}
        {{- with .Values.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
  {{- end }}
---
{{- end }}
{{- end }}
# The API: http://shoal:8000/v1
apiVersion: v1
kind: Service
metadata:
  name: shoal
spec:
  selector: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
  ports:
    - {name: http, port: 8000, targetPort: http}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-router
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
