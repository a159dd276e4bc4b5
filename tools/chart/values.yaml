# docs/reference/helm-chart.md explains these values.
image:
  repository: kvd
  tag: ""                  # empty: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []          # as [{name: registry}]

fullnameOverride: ""       # the name of the objects; never change it after the install
replicas: 3                # Change it with helm upgrade, which drains the nodes that go.
drainTimeout: 1h
bootstrap: true            # whether helm install may found a new, empty cluster
clusterDomain: cluster.local

storage:
  size: 10Gi
  className: ""            # empty: the default class
resources:
  requests: {cpu: 500m, memory: 2Gi}
  limits: {memory: 2Gi}
config: {}                 # settings of kvd, as {log.format: json}

# Users, as NAME: {KEYSPACE: RIGHT}. Helm would merge a default into yours, so this one applies only if you set none:
# users:
#   app: {default: write}

# Your own Secrets. If these are empty, the chart generates the Secrets and keeps them.
existingSecret: ""         # with a password-NAME for each user, and for the user monitor
existingAdminSecret: ""    # with admin.key, from kvd --make-key

tls:
  secretName: ""           # a Secret with tls.crt and tls.key; empty: no TLS

spread:                    # DoNotSchedule or ScheduleAnyway
  hosts: DoNotSchedule
  zones: ScheduleAnyway
nodeSelector: {}
tolerations: []
affinity: {}               # Pods other than the nodes take only its nodeAffinity.
priorityClassName: ""

commonLabels: {}           # on all objects and pods
commonAnnotations: {}      # on all objects
podLabels: {}              # on all pods
podAnnotations: {}         # on the nodes' pods
service:
  annotations: {}

# Each field replaces that of the chart's restricted context, and null removes it.
podSecurityContext: {}
securityContext: {}
serviceAccount:
  create: true
  name: ""                 # empty: the objects' name, or `default` if create is false
  annotations: {}
rbac:
  create: true             # the Role of the service account NAME-controller
networkPolicy:
  enabled: false
  clients: []              # the peers that may connect; empty: all pods of the namespace

# These go to the nodes, the archiver, and the pods that check the nodes' settings.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

metrics:
  podMonitor: false        # for the Prometheus Operator; the user `monitor` exists in any case
  labels: {}

archiver:
  destination: ""          # s3://BUCKET/PATH, or a directory under /var/lib/kvd-archive; empty: no archiver
  standby: false           # true: this cluster is a standby, and follows the destination
  options: []              # as [--keep, 14d]
  envSecret: ""            # a Secret with AWS_* variables
  claimName: ""            # a PersistentVolumeClaim to mount at /var/lib/kvd-archive
  podAnnotations: {}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {cpu: 2, memory: 2Gi}

jobs:                      # for the Jobs and the controller
  podAnnotations: {}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {cpu: 1, memory: 512Mi}
