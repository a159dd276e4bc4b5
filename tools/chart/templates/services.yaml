apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvd.name" . }}
  labels: {{ include "kvd.labels" (list . "node") }}
spec:
  selector: {{ include "kvd.labels" (list . "node") }}
  ports:
    - {name: redis, port: 7400}
    - {name: native, port: 7401}
    - {name: redis-cluster, port: 7402}
    - {name: http, port: 7403}
    - {name: sentinel, port: 7404}
---
# This Service gives each pod its name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kvd.name" . }}-nodes
  labels: {{ include "kvd.labels" (list . "node") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ include "kvd.labels" (list . "node") }}
  ports: [{name: native, port: 7401}]
