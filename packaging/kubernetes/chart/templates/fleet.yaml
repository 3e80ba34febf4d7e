{{- with .Values.fleet }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: shoal-fleet
data:
  fleet.yaml: {{ kindIs "string" . | ternary . (toYaml .) | quote }}
{{- end }}
