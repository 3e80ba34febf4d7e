# Written by packaging/kubernetes/render: change chart/templates/coordinator.yaml instead.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-coordinator
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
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
---
# An address that outlasts the pod. Resolvers would keep the pod's own for half a minute after a restart.
apiVersion: v1
kind: Service
metadata:
  name: shoal-coordinator-0
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: shoal-coordinator-0}
  ports:
    - {name: bus, port: 7401}
---
# An address that outlasts the pod. Resolvers would keep the pod's own for half a minute after a restart.
apiVersion: v1
kind: Service
metadata:
  name: shoal-coordinator-1
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: shoal-coordinator-1}
  ports:
    - {name: bus, port: 7401}
---
# An address that outlasts the pod. Resolvers would keep the pod's own for half a minute after a restart.
apiVersion: v1
kind: Service
metadata:
  name: shoal-coordinator-2
spec:
  publishNotReadyAddresses: true
  selector: {statefulset.kubernetes.io/pod-name: shoal-coordinator-2}
  ports:
    - {name: bus, port: 7401}
---
# Raft voters. Each makes its keys on its own volume, then waits until bootstrap has told it who the others are.
# Each also has an admin's key: kubectl exec shoal-coordinator-0 -- shoal status
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal-coordinator
spec:
  serviceName: shoal-coordinator
  replicas: 3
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
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: coordinator}
      containers:
        - name: coordinator
          image: shoal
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
            - --listen=0.0.0.0:7401
            - --metrics=0.0.0.0:7491
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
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
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
