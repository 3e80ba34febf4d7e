# Written by packaging/kubernetes/render: change chart/templates/worker.yaml instead.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: shoal-worker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: worker}
---
apiVersion: v1
kind: Service
metadata:
  name: shoal-worker
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: worker}
  ports:
    - {name: metrics, port: 7493}
---
# Nodes: an agent and its engines in one container. The volume keeps the node's key and the model files that it fetched.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: shoal-worker
spec:
  serviceName: shoal-worker
  replicas: 2
  podManagementPolicy: Parallel
  minReadySeconds: 10 # by then a new pod has been given its replicas, and is not ready while it loads them
  selector:
    matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: worker}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "7493"}
    spec:
      terminationGracePeriodSeconds: 330 # 30 more than --drain-s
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
            matchLabels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: worker}
      containers:
        - name: worker
          image: shoal
          command:
            - sh
            - -ec
            - |
              trap 'exit 143' TERM
              [ -s /etc/shoal/token ] || echo "waiting for the Secret shoal-tokens, which bootstrap makes"
              until [ -s /etc/shoal/token ]; do sleep 1; done
              shoal join --if-needed --name "$POD_NAME" --out /var/lib/shoal/keys - </etc/shoal/token
              exec shoal-worker "$@"
            - sh
          args:
            - --identity=/var/lib/shoal/keys/worker.key
            - --members=/var/lib/shoal/keys/members.json
            - --state=/var/lib/shoal/worker
            - --host=$(POD_IP)
            - --metrics=0.0.0.0:7493
            - --cores=$(CORES) # the agent finds the memory limit by itself
            - --on-term=drain
            - --drain-s=300
            - --forward-logs
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: CORES
              valueFrom: {resourceFieldRef: {resource: requests.cpu}}
          ports:
            - {name: metrics, containerPort: 7493}
          startupProbe:
            httpGet: {path: /health, port: metrics}
            periodSeconds: 1
            failureThreshold: 3600
          livenessProbe: # one that was removed while it was cut off joins again by restarting
            httpGet: {path: /member, port: metrics}
            timeoutSeconds: 5
          readinessProbe: # not while it loads a replica, so that an update or an eviction waits for that
            httpGet: {path: /ready, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            limits:
              memory: 16Gi
            requests:
              cpu: "4"
              memory: 16Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: token, mountPath: /etc/shoal, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: token
          secret:
            secretName: shoal-tokens
            optional: true # the kubelet would wait for it with growing pauses
            items: [{key: node, path: token}]
        - {name: tmp, emptyDir: {}}
        - {name: shm, emptyDir: {medium: Memory}} # ranks, NCCL and other servers outgrow the default 64 MiB
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
