# Clients outside the cluster connect through a Gateway of the Gateway API.
tls:
  enabled: true
  issuerRef: { name: company, kind: ClusterIssuer }
sasl: { enabled: true, existingSecret: kafka-passwords }
gateway:
  external:
    type: TLSRoute
    host: kafka.example.com
    tlsRoute:
      parentRefs: [{ name: shared, namespace: infra, sectionName: kafka }]
networkPolicy:
  clientsFrom: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: infra } } }]
