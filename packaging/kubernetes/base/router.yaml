# Written by packaging/kubernetes/render: change chart/templates/router.yaml instead.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-router
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
---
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
# Routers. The volume keeps the router's key, its view and its usage journal.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal-router
spec:
  replicas: 2
  minReadySeconds: 5
  serviceName: shoal
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7492"}
    spec:
      terminationGracePeriodSeconds: 140 # more than --leave-s and --drain-s together
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch # otherwise each mount makes the key files group-readable, which shoal rejects
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: router}
      containers:
        - name: router
          image: shoal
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
            - --listen=0.0.0.0:8000
            - --plain-http # inside the cluster; end TLS at an Ingress
            - --advertise=http://shoal.$(POD_NAMESPACE):8000
            - --metrics=0.0.0.0:7492
            - --leave-s=10 # until every node has taken the pod out of the Service
            - --drain-s=120
            - --batches-mib=0 # batches need a volume that all routers share
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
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
          resources:
            requests:
              cpu: "1"
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: token, mountPath: /etc/shoal, readOnly: true}
      volumes:
        - name: token
          secret:
            secretName: shoal-tokens
            optional: true # the kubelet would wait for it with growing pauses
            items: [{key: router, path: token}]
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
