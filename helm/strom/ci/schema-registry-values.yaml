# A schema registry in all gateways of a secured cluster with zones, and clients outside the cluster.
clusterId: c3Ryb20taGVsbS10ZXN0MA
schemaRegistry: { enabled: true }
zones: { enabled: true }
tls: { enabled: true, existingSecret: kafka-tls }
sasl: { enabled: true, existingSecret: kafka-passwords }
broker:
  gateway: { enabled: true }
gateway:
  external: { type: LoadBalancer, host: kafka.example.com }
networkPolicy:
  clientsFrom: [{ namespaceSelector: { matchLabels: { kafka: "yes" } } }]
