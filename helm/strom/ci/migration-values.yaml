# A secured cluster that copies two others, and applies the resources that Strimzi has managed.
clusterId: c3Ryb20taGVsbS10ZXN0MA
tls: { enabled: true }
sasl: { enabled: true, users: [console] }
authorization: { enabled: true }
mirrors:
  old: { existingSecret: old-kafka }
  archive: { existingSecret: archive-kafka }
resources:
  enabled: true
  installCrds: true
  cluster: my-cluster
  namespace: kafka
  deleteTopics: true
