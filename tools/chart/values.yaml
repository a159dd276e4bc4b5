# docs/guide/kubernetes.md explains these values.
image:
  repository: kvd
  tag: ""                  # empty: the chart's appVersion
  pullPolicy: IfNotPresent
  pullSecrets: []          # as [{name: registry}]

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
nodeSelector: {}
tolerations: []
podAnnotations: {}
spread:                    # DoNotSchedule or ScheduleAnyway
  hosts: DoNotSchedule
  zones: ScheduleAnyway

config: {}                 # settings of kvd, as {log.format: json}

# A Secret with admin.key and a password-NAME for each user. If empty, the chart generates one and keeps it.
existingSecret: ""
users:                     # NAME: {KEYSPACE: RIGHT}
  app: {default: write}

tls:
  secretName: ""           # a Secret with tls.crt and tls.key; empty: no TLS

metrics:
  podMonitor: false        # for the Prometheus Operator; the user `monitor` exists in any case
  labels: {}

archiver:
  destination: ""          # s3://BUCKET/PATH, or a directory under /var/lib/kvd-archive; empty: no archiver
  options: []              # as [--keep, 14d]
  envSecret: ""            # a Secret with AWS_* variables
  claimName: ""            # a PersistentVolumeClaim to mount at /var/lib/kvd-archive
  resources: {}
