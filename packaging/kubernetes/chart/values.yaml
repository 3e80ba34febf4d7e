image: "" # required; built from ../Dockerfile
fleet: # a fleet file, inline or by --set-file; a Job applies it at each install and upgrade
env: [] # of all of shoal's programs, such as HF_TOKEN from a Secret
pod: {} # more fields of every pod's spec, such as imagePullSecrets
storageClass: ""
ipv6: false # listen at IPv6 addresses, too

# Each role also takes `image`, `volumes` and `volumeMounts`. Its `pod` is the place for nodeSelector and tolerations.
coordinator:
  replicas: 3
  storage: 10Gi
  resources:
    requests: {cpu: 500m, memory: 512Mi}
  args: []
  env: []
  pod: {}

router:
  replicas: 2 # null leaves the number to an autoscaler
  storage: 10Gi
  resources:
    requests: {cpu: "1", memory: 1Gi}
  args: []
  env: []
  pod: {}

worker:
  replicas: 2 # likewise
  storage: 100Gi
  drainSeconds: 300 # or a duration, such as 20m; the pod gets 30 seconds more
  resources: # it uses its CPU request and its memory limit
    requests: {cpu: "4", memory: 16Gi}
    limits: {memory: 16Gi}
  args: []
  env: []
  pod: {}

apply:
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  args: []
  env: []
  pod: {}

bootstrap:
  enabled: true # otherwise run ../bootstrap yourself, and again before the tokens expire
  schedule: "17 3 * * 1"
  tokenTTL: 90d
  resources:
    requests: {cpu: 100m, memory: 128Mi}
  pod: {}

networkPolicy:
  enabled: true
  metricsNamespace: monitoring

plain: false # for ../render: Jobs have fixed names, and remove themselves
