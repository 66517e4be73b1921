# Example for production: helm install strom helm/strom -f helm/strom/values-production.yaml
config:
  default.replication.factor: 3
  min.insync.replicas: 2
  offsets.topic.replication.factor: 3
  auto.create.topics.enable: false

# Without zone labels on the nodes, the pods start but have no racks.
zones:
  enabled: true
  # Enable it if the nodes are in several zones. Otherwise, replaceLost waits while another zone has a node for the pod.
  enforced: false

controller:
  podAntiAffinity: hard
  resources:
    requests: { cpu: 500m, memory: 512Mi }
    limits: { memory: 1Gi }
  persistence:
    size: 10Gi

broker:
  balancer: full
  # Clients in the cluster reach the brokers without a hop. Disable it if you set gateway.advertisedHost.
  gateway:
    enabled: true
  podAntiAffinity: hard
  resources:
    requests: { cpu: "2", memory: 4Gi }
    limits: { memory: 8Gi }
  persistence:
    size: 500Gi
    maxSize: 2Ti
    replaceLost: true

gateway:
  replicaCount: 3
  podAntiAffinity: hard
  resources:
    requests: { cpu: "1", memory: 512Mi }
    limits: { memory: 2Gi }
