# Default values: replication factor 3, with requests that fit a laptop. See values-production.yaml for production.

image:
  repository: strom
  tag: latest
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

# Whether OpenShift assigns the pods' user and group ids, as its policy restricted-v2 requires. Otherwise they are 10001.
# auto: true if the cluster has the API security.openshift.io/v1, unless the release's pods already run as user 10001.
openShift: auto
# Fields that override those of the securityContext of all pods, such as runAsUser, runAsGroup and fsGroup.
podSecurityContext: {}

# Id of the cluster, with 22 characters (16 bytes in base64url). If it is empty, the first install generates an id and stores it
# in a Secret.
clusterId: ""

# Whether backslashes in the values of all config sections are escapes of a properties file.
# - false: the process gets the value unchanged.
# - true: they are escapes, as with the chart of Strom 0.4.
# - auto: like false, unless a value has \\, \n, \r, \t, \uXXXX, or a backslash before a space, a line break or one of : = # ! $ " '.
#   The chart refuses such a value, unless the release already runs with it as escapes.
configEscapes: auto

# Configuration of all nodes, with Kafka's keys. A key in the config of one tier also reaches the other tiers that read it.
config:
  default.replication.factor: 3
  min.insync.replicas: 2
  offsets.topic.replication.factor: 3

# Keeps clients and their reads in their own availability zone (docs/deploying/zones.md). Runs at least three gateways. Brokers
# and gateways need their zone as a pod label, which Kubernetes 1.35 and later copy from the node.
zones:
  enabled: false
  # Brokers and controllers start only in a zone with the fewest of them. Their nodes need zone labels.
  enforced: false

# Serves a schema registry with Confluent's REST API on port 8081 of every gateway (docs/using/schema-registry.md). It has the same
# certificate, logins and ACLs as port 9092. A change restarts the gateways, and brokers with a gateway.
schemaRegistry:
  enabled: false
  # Whether the load balancer of gateway.service.type=LoadBalancer has this port. The Service …-schema-registry always has it then.
  # auto: only if the load balancer has it already, or if you install a release again that began with 0.4 or earlier. In other
  # cases, Argo CD refuses to sync until you set true or false.
  onLoadBalancer: auto

# Object store for tiered storage and backups (docs/operating/object-store.md).
objectStore:
  # s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
  url: ""
  # NAME=VALUE, such as aws_region=eu-central-1
  options: []
  # Secret whose keys are environment variables of the brokers, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Leave it
  # empty if the brokers get a cloud role from broker.serviceAccountAnnotations.
  existingSecret: ""

# Continuous backup of the whole cluster to the object store. docs/operating/restoring.md describes how to restore it.
backup:
  enabled: false
  # Time between two restore points.
  interval: 10s
  # How long restore points are kept.
  retention: 7d

# Creates a new cluster from a backup. Install a new release for that. The cluster begins in safe mode.
restore:
  # Address of the backup: objectStore.url of the lost cluster, and /CLUSTER_ID if it has several clusters.
  from: ""
  # Moment to restore, such as 2026-12-22T14:03:00Z. Empty: the newest one.
  time: ""
  # Restore partitions although the backup lacks some of their records.
  allowMissing: false
  # Only restore partitions that had no leader or were not backed up yet, and may lack their last records.
  allowOutdated: false

# Connections to clusters that mirrors copy (docs/from-kafka/moving-a-cluster.md), by the name of the mirror. The Secret has the key NAME.properties.
# Its other keys, such as certificates, are in /etc/strom-mirrors/NAME. Example: { old: { existingSecret: old-kafka } }
mirrors: {}

# The pod settings (resources to sidecars) are the same for all three tiers.
controller:
  # Number of controllers: 1, 3, 5 or 7.
  replicaCount: 3
  nodeIdBase: 9000
  # New controllers, and those that have lost their volume, become voters when they have caught up.
  config: { controller.quorum.auto.join.enable: true }
  resources:
    requests: { cpu: 50m, memory: 64Mi }
  persistence:
    size: 1Gi
    # Empty: the default class. "-": no class, for volumes that you create yourself. The same applies to brokers.
    storageClass: ""
  terminationGracePeriodSeconds: 60
  podAntiAffinity: soft
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []

broker:
  replicaCount: 3
  # What to do with replicas on brokers that are removed when replicaCount decreases. The brokers with the highest ids are
  # removed.
  # - guard: refuse the upgrade while these brokers have replicas.
  # - drain: move the replicas to other brokers first. This can take long, so set helm's --timeout.
  # - force: leave the replicas on the volumes of the removed brokers.
  scaleIn: guard
  # Maximum rate at which each broker sends and receives replicas during a drain, in bytes per second, such as 50m. Empty: no
  # limit, or strom.reassignment.rate if the balancer is on.
  drainThrottle: ""
  # What to do when replicaCount increases. none: leave existing replicas where they are. rebalance: move some to the new brokers.
  scaleOut: none
  # Which replicas move automatically (docs/operating/balancer.md).
  # - "off": none.
  # - repair: those of brokers that stay down, and of disks that fill up.
  # - full: also those of brokers that are new or uneven.
  balancer: "off"
  nodeIdBase: 0
  config: {}
  # Annotations of the brokers' service account, such as the cloud role with access to the object store of tiered storage.
  serviceAccountAnnotations: {}
  # Pod label with the pod's zone, used as broker.rack. Kubernetes 1.35 and later set topology.kubernetes.io/zone. With
  # zones.enabled, that label is the default, and the gateways use the same label as the brokers.
  rackFromPodLabel: ""
  # Also run a gateway in each broker's process, so that clients in the cluster reach the broker without a hop. They then use its
  # CPU and memory (docs/deploying/sizing.md). These gateways get gateway.config, and the extra variables and volumes of the other
  # gateways. If broker.config has the same key, its value is used in these pods.
  gateway:
    enabled: false
  resources:
    requests: { cpu: 100m, memory: 128Mi }
  persistence:
    size: 4Gi
    storageClass: ""
    # A volume that is 70 % full grows up to this size, if its storage class allows it (docs/deploying/volumes.md). Empty: never.
    maxSize: ""
    # Give a broker or controller a new volume if the old one was on a node that no longer exists, and is not needed.
    replaceLost: false
    # How long that must be so.
    replaceLostAfter: 5m
  terminationGracePeriodSeconds: 120
  podAntiAffinity: soft
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []

gateway:
  replicaCount: 2
  config: {}
  # Clients bootstrap at port 9092, and reach broker N at port brokerPortBase + N of the same Service.
  brokerPortBase: 10000
  service:
    type: ClusterIP
    annotations: {}
  # externalTrafficPolicy of the Services for clients outside the cluster.
  # - Local: gateways see the clients' addresses, so ACLs and quotas can use them. Nodes without a gateway drop connections.
  # - Cluster: all nodes accept connections, but gateways see the nodes' addresses.
  # Empty: for new installations Local with a LoadBalancer and Cluster with a NodePort, otherwise unchanged.
  externalTrafficPolicy: ""
  # A second listener, for clients outside the cluster.
  external:
    # - NodePort, LoadBalancer: clients bootstrap at `port` of such a Service, and reach broker N at port + 1 + N.
    # - TLSRoute: clients connect to a Gateway of the Gateway API, with a host name for each broker. Needs tls.enabled.
    type: ""
    # Advertised host name. If it is empty with NodePort, the nodes' addresses are advertised.
    host: ""
    # Port of the Service. With TLSRoute, only the Gateway connects to it.
    port: 30092
    # Annotations of the Service.
    annotations: {}
    tlsRoute:
      # Gateways with a listener for TLS passthrough, such as [{ name: my-gateway, namespace: infra, sectionName: kafka }]
      parentRefs: []
      # Port of the Gateway to which clients connect.
      port: 443
      # Host name of each broker, with {id} in the first label, such as kafka-{id}.example.com. Empty: broker-{id}.HOST
      brokerHost: ""
  autoscaling: { enabled: false, minReplicas: 2, maxReplicas: 10, targetCPUUtilizationPercentage: 70 }
  # Advertised host name. Empty: the Service's name in the cluster.
  advertisedHost: ""
  # Create a Service for each broker id (…-broker-id-N:9092), for tools that connect to a single broker.
  perBrokerServices: true
  resources:
    requests: { cpu: 50m, memory: 64Mi }
  terminationGracePeriodSeconds: 45
  podAntiAffinity: soft
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
  extraEnvFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  initContainers: []
  sidecars: []

# The web console. Open it with kubectl port-forward svc/RELEASE-console 8080, or add an Ingress to extraObjects.
console:
  enabled: true
  # Whether users can make changes.
  # - auto: with logins (sasl), within the user's ACLs. Without logins, the console is read-only.
  # - true: without logins, all users can change everything.
  # - false: the console is read-only.
  allowChanges: auto
  # Host names under which browsers reach the console, in addition to the Service's name.
  hostNames: []
  tls:
    # Secret of the type kubernetes.io/tls. With it, the console serves HTTPS instead of HTTP, and reloads a renewed certificate.
    existingSecret: ""
  # JSON fields to mask, as TOPIC:FIELD. * stands for all topics.
  masks: []
  # Additional client properties, such as schema.registry.url for a registry other than the gateways' own.
  config: {}
  # User in sasl.users with whose login the console records traffic and lag while no user is logged in. With ACLs, the user needs
  # the operation Describe on the cluster, topics and groups.
  historyUser: ""
  # Single sign-on (docs/using/single-sign-on.md). With sasl, the gateways also need the mechanism OAUTHBEARER in gateway.config.
  oidc:
    # URL of the identity provider. If it is empty, users log in with their passwords.
    issuer: ""
    clientId: ""
    # Secret with the client secret in the key client-secret.
    existingSecret: ""
    # Address of the console, as it is registered at the provider: https://kafka.example.com/
    redirectUrl: ""
    # Additional settings, such as oidc.scope.
    config: {}
  # Other clusters, by name: either their client properties including bootstrap.servers, or existingSecret: the name of a Secret
  # with the file client.properties.
  clusters: {}
  resources:
    requests: { cpu: 10m, memory: 32Mi }
  terminationGracePeriodSeconds: 15
  podAntiAffinity: none
  nodeSelector: {}
  tolerations: []
  affinity: {}
  topologySpreadConstraints: []
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []

# An operator that applies Strimzi's KafkaTopic and KafkaUser resources (docs/deploying/kubernetes-resources.md). The same pod
# grows and replaces volumes, so its settings below also apply with broker.persistence.maxSize or replaceLost.
resources:
  enabled: false
  # Install definitions of the two kinds. Leave it off if Strimzi or another release has installed them.
  installCrds: false
  # Value of the label strimzi.io/cluster that selects the resources. Empty: the name of the gateways' Service.
  cluster: ""
  # Namespace of the resources. Empty: that of the release.
  namespace: ""
  # topics or users: apply only this kind. Empty: both.
  only: ""
  # Delete a topic and its records when its KafkaTopic is deleted.
  deleteTopics: false
  # Time between two comparisons of all resources with the cluster.
  resyncInterval: 2m
  resources:
    requests: { cpu: 10m, memory: 32Mi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  extraEnv: []

# The pods of the chart's jobs and of `helm test`. They also get nodeSelector and tolerations of gateway. A job with a sidecar never
# completes, so opt out of a service mesh here, such as with podAnnotations: { linkerd.io/inject: disabled }
jobs:
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}

# Encryption, authentication and authorization of clients. If tls and sasl are disabled, all clients that reach a gateway have
# full access. values-secure.yaml enables everything below. After the installation, the notes explain how to connect.
tls:
  # Encrypts connections between clients and gateways. Without existingSecret or issuerRef, the chart generates a certificate. Its
  # CA stays the same across upgrades.
  enabled: false
  # Secret with tls.crt and tls.key, and with ca.crt unless clients already trust the CA.
  existingSecret: ""
  # cert-manager issuer, such as { name: my-issuer, kind: ClusterIssuer }
  issuerRef: {}
  # Additional names and addresses of the gateways for the certificate.
  extraNames: []

sasl:
  # Clients authenticate with a user name and password (SCRAM).
  enabled: false
  # Users to create in addition to admin, which the chart's jobs use.
  users: []
  # Secret with the passwords of admin and all users, with the user names as keys. Empty: the first install generates passwords.
  existingSecret: ""
  # Removes users and ACLs that the values no longer contain. Needs the right to create a Role. With false, they can stay.
  # auto: true, except in releases that Helm has upgraded from 0.4 or earlier, until you have set it once.
  recordAccess: auto

authorization:
  # Enforce ACLs. admin and superUsers have full access.
  enabled: false
  superUsers: []
  # ACLs, as arguments of `strom acl add`: --allow-principal User:alice --producer --topic orders
  acls: []

# Mutual TLS between the pods. If it is disabled, all processes that reach port 9190 of the pods are trusted, so keep
# networkPolicy enabled. Without existingSecret or issuerRef, the chart generates the certificates.
# - existingSecret: ca.crt, controller.{crt,key}, gateway.{crt,key}, and broker-ID.{crt,key} for each broker. scripts/certificates
#   generates these files (docs/deploying/security.md). With broker.gateway.enabled, brokers need broker-gateway-ID.{crt,key}
#   instead, with both roles.
# - issuerRef: a cert-manager issuer that is only used for this cluster.
internalTls:
  enabled: false
  existingSecret: ""
  issuerRef: {}

networkPolicy:
  enabled: true
  # Peers that may connect to the client ports of the gateways, also of those in the brokers' pods. Empty: all.
  clientsFrom: []
  # Peers that may connect to the admin ports (metrics), in addition to the pods of this release.
  metricsFrom: []

podDisruptionBudget:
  enabled: true

metrics:
  # Secret with a token that clients need to read metrics (Authorization: Bearer …).
  existingSecret: ""
  # Resources for the Prometheus Operator, which selects them by their labels.
  podMonitor: { enabled: false, interval: 30s, labels: {} }
  prometheusRule: { enabled: false, labels: {} }
  # ConfigMap with dashboards. The sidecar of Grafana's chart loads it by this label.
  dashboards: { enabled: false, labels: { grafana_dashboard: "1" } }

# Additional manifests to install with the release. They can contain templates.
extraObjects: []
