# Written by packaging/kubernetes/render: change chart/templates/apply.yaml instead.
# Joins as an operator that may change models, tenants and keys but not members, and ends when the models serve.
apiVersion: batch/v1
kind: Job
metadata:
  name: shoal-apply
spec:
  backoffLimit: 0 # a second try would find the settings saved, and hide that a model does not serve
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: apply}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch # otherwise each mount makes the key files group-readable, which shoal rejects
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: apply
          image: shoal
          command:
            - sh
            - -ec
            - |
              trap 'exit 143' TERM
              [ -s /etc/shoal/token ] || echo "waiting for the Secret shoal-tokens, which bootstrap makes"
              until [ -s /etc/shoal/token ]; do sleep 1; done
              shoal join --name "$POD_NAME" --timeout 300 - </etc/shoal/token
              echo "waiting for a worker"
              until shoal node ls -o json | grep -q '"state": *"up"'; do sleep 2; done
              # Pods may restart meanwhile. It waits for a leader (4); without a router's confirmation (6), a second run waits for the models.
              apply() { until shoal apply "$@"; do code=$?; [ $code = 4 ] || return $code; sleep 2; done; }
              (apply "$@" || { [ $? = 6 ] && apply "$@"; }) &
              wait $!
            - sh
          args:
            - /etc/fleet/fleet.yaml
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: token, mountPath: /etc/shoal, readOnly: true}
            - {name: fleet, mountPath: /etc/fleet, readOnly: true}
      volumes:
        - {name: state, emptyDir: {}} # named models are downloaded here, to compute their checksums
        - name: token
          secret:
            secretName: shoal-tokens
            optional: true # the kubelet would wait for it with growing pauses
            items: [{key: operator, path: token}]
        - name: fleet
          configMap: {name: shoal-fleet}
