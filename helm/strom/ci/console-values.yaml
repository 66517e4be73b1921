# A console with single sign-on, other clusters, and a login for the history.
clusterId: c3Ryb20taGVsbS10ZXN0MA
tls: { enabled: true }
sasl: { enabled: true, users: [console] }
authorization:
  enabled: true
  acls:
    - --allow-principal User:console --operation Describe --cluster --topic * --group *
gateway:
  config:
    sasl.enabled.mechanisms: SCRAM-SHA-512,OAUTHBEARER
    sasl.oauthbearer.jwks.endpoint.url: https://login.example.com/realms/company/protocol/openid-connect/certs
    sasl.oauthbearer.expected.issuer: https://login.example.com/realms/company
    sasl.oauthbearer.expected.audience: kafka
    sasl.oauthbearer.sub.claim.name: preferred_username
    strom.oauthbearer.reserved.users: password_users
console:
  historyUser: console
  hostNames: [kafka.example.com]
  oidc:
    issuer: https://login.example.com/realms/company
    clientId: strom-console
    existingSecret: strom-console-login
    redirectUrl: https://kafka.example.com/
    config:
      oidc.ssl.truststore.certificates: |
        -----BEGIN CERTIFICATE-----
        MIIB
        -----END CERTIFICATE-----
  clusters:
    payments:
      bootstrap.servers: kafka-1.payments:9092
      security.protocol: SASL_SSL
      sasl.mechanism: OAUTHBEARER
    archive:
      existingSecret: archive-client
