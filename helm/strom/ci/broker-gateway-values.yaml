# Gateways in the brokers' pods of a secured cluster with zones, and clients outside the cluster.
clusterId: c3Ryb20taGVsbS10ZXN0MA
zones: { enabled: true }
tls: { enabled: true }
sasl: { enabled: true }
authorization: { enabled: true }
internalTls: { enabled: true }
mirrors:
  old: { existingSecret: old-kafka }
broker:
  nodeIdBase: 10
  gateway: { enabled: true }
  config: { strom.log.level: debug }
  extraEnv: [{ name: RUST_BACKTRACE, value: full }]
gateway:
  external: { type: LoadBalancer, host: kafka.example.com }
  config:
    strom.log.level: warn
    ssl.client.auth: requested
    ssl.truststore.location: /etc/company/ca.crt
  extraEnv: [{ name: RUST_BACKTRACE, value: "1" }, { name: SSL_CERT_FILE, value: /etc/company/ca.crt }]
  extraEnvFrom: [{ secretRef: { name: logins } }]
  extraVolumes: [{ name: company, secret: { secretName: company-ca } }]
  extraVolumeMounts: [{ name: company, mountPath: /etc/company }]
networkPolicy:
  clientsFrom: [{ namespaceSelector: { matchLabels: { kafka: "yes" } } }]
