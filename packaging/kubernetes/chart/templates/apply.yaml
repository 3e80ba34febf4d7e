{{- if .Values.fleet }}
# Joins as an operator that may change models, tenants and keys but not members, and ends when the models serve.
apiVersion: batch/v1
kind: Job
metadata:
  name: shoal-apply{{ include "shoal.run" $ }}
spec:
  backoffLimit: 0 # a second try would find the settings saved, and hide that a model does not serve
  {{- if .Values.plain }}
  ttlSecondsAfterFinished: 3600
  {{- end }}
  template:
    metadata:
      labels: {app.kubernetes.io/name: shoal, app.kubernetes.io/component: apply}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "shoal.pod" (list $ .Values.apply) }}
      containers:
        - name: apply
          image: {{ include "shoal.image" (list $ .Values.apply) }}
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
            {{- range .Values.apply.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- range concat .Values.env .Values.apply.env }}
            - {{ toJson . }}
            {{- end }}
          {{- include "shoal.container" .Values.apply }}
          volumeMounts:
            - {name: state, mountPath: /var/lib/shoal}
            - {name: token, mountPath: /etc/shoal, readOnly: true}
            - {name: fleet, mountPath: /etc/fleet, readOnly: true}
            {{- range .Values.apply.volumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - {name: state, emptyDir: {}} # named models are downloaded here, to compute their checksums
        - name: token
          secret:
            secretName: shoal-tokens
            optional: true # the kubelet would wait for it with growing pauses
            items: [{key: operator, path: token}]
        - name: fleet
          configMap: {name: shoal-fleet}
        {{- range .Values.apply.volumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
