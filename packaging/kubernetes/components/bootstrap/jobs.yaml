# Written by packaging/kubernetes/render: change chart/templates/bootstrap.yaml instead.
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
      - shoal-coordinator-0
      - shoal-coordinator-1
      - shoal-coordinator-2
      - shoal-coordinator-3
      - shoal-coordinator-4
      - shoal-coordinator-5
      - shoal-coordinator-6
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: shoal-bootstrap
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: shoal-bootstrap}
subjects:
  - {kind: ServiceAccount, name: shoal-bootstrap}
---
# Forms the cluster, and admits coordinators that are new.
apiVersion: batch/v1
kind: Job
metadata:
  name: shoal-bootstrap
spec:
  backoffLimit: 10 # a coordinator may restart meanwhile
  ttlSecondsAfterFinished: 60
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: bootstrap}
    spec:
      restartPolicy: Never
      serviceAccountName: shoal-bootstrap
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch # otherwise each mount makes the key files group-readable, which shoal rejects
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: bootstrap
          image: shoal
          command: [/usr/share/shoal/kubernetes/bootstrap]
          env:
            - {name: TOKEN_TTL, value: "90d"}
            - {name: KEEP_LAST_TOKENS, value: "1"}
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: home, mountPath: /var/lib/shoal}
      volumes:
        - {name: home, emptyDir: {}}
---
# Renews the join tokens.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: shoal-bootstrap
spec:
  schedule: "17 3 * * 1"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 10 # a coordinator may restart meanwhile
      ttlSecondsAfterFinished: 60
      template:
        metadata:
          labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: bootstrap}
        spec:
          restartPolicy: Never
          serviceAccountName: shoal-bootstrap
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch # otherwise each mount makes the key files group-readable, which shoal rejects
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: bootstrap
              image: shoal
              command: [/usr/share/shoal/kubernetes/bootstrap]
              env:
                - {name: TOKEN_TTL, value: "90d"}
                - {name: KEEP_LAST_TOKENS, value: "1"}
              resources:
                requests:
                  cpu: 100m
                  memory: 128Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: home, mountPath: /var/lib/shoal}
          volumes:
            - {name: home, emptyDir: {}}
