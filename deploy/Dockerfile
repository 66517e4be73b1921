# `make image` builds the binary outside of the image, so that the image needs no toolchain. BASE_IMAGE needs glibc, libgcc, a
# shell, coreutils, grep, sed and setpriv. The Helm chart also needs openssl to generate certificates, OAUTHBEARER needs
# ca-certificates to fetch keys from https:// addresses, and Testcontainers needs bash, hostname and perl-base.
ARG BASE_IMAGE=debian:bookworm-slim
FROM ${BASE_IMAGE}
RUN { command -v openssl && test -e /etc/ssl/certs/ca-certificates.crt; } \
    || { apt-get update && apt-get install -y --no-install-recommends openssl ca-certificates && rm -rf /var/lib/apt/lists/*; } \
    || echo "WARNING: openssl or ca-certificates is missing. Without openssl, the Helm chart's internalTls needs existing certificates. Without ca-certificates, set SSL_CERT_FILE to use https:// addresses"
COPY strom entrypoint start-scripts /usr/local/bin/
COPY LICENSE THIRD-PARTY-LICENSES /usr/share/doc/strom/
# Add the volumes, commands and scripts of other Kafka images, so that their compose files work unchanged. All users can write to
# the volumes.
RUN volumes="/var/lib/strom /bitnami/kafka/data /var/lib/kafka/data /tmp/kraft-combined-logs" \
    && mkdir -p $volumes /opt/kafka/config/kraft /opt/bitnami/kafka/config /opt/bitnami/scripts/kafka /etc/kafka/docker /etc/confluent/docker \
    && chown 10001:10001 $volumes && chmod 0777 $volumes \
    && for tool in topics broker-api-versions metadata-quorum consumer-groups share-groups streams-groups groups console-producer console-consumer \
      configs client-metrics acls delete-records log-dirs dump-log transactions get-offsets cluster reassign-partitions leader-election \
      features producer-perf-test consumer-perf-test run-class; do \
      ln -sf /usr/local/bin/strom /usr/bin/kafka-$tool && ln -sf /usr/local/bin/strom /usr/bin/kafka-$tool.sh || exit 1; done \
    && for tool in cub ub; do ln -sf /usr/local/bin/strom /usr/bin/$tool || exit 1; done \
    && for script in /usr/bin/kafka-storage /usr/bin/kafka-server-start /usr/bin/kafka-server-stop /usr/bin/zookeeper-server-start; do \
      ln -sf /usr/local/bin/start-scripts $script && ln -sf /usr/local/bin/start-scripts $script.sh || exit 1; done \
    && for script in /etc/kafka/docker/run /etc/confluent/docker/run /etc/confluent/docker/launch /opt/bitnami/scripts/kafka/run.sh /run.sh; do \
      ln -sf /usr/local/bin/start-scripts $script || exit 1; done \
    && for script in /entrypoint.sh /__cacert_entrypoint.sh /opt/bitnami/scripts/kafka/entrypoint.sh; do \
      ln -sf /usr/local/bin/entrypoint $script || exit 1; done \
    && for script in /etc/confluent/docker/configure /etc/confluent/docker/ensure /etc/confluent/docker/bash-config /opt/bitnami/scripts/kafka/setup.sh; do \
      echo '#!/bin/sh' > $script && chmod +x $script || exit 1; done \
    && ln -s /usr/bin /opt/kafka/bin && ln -s /usr/bin /opt/bitnami/kafka/bin \
    && { command -v nc || ln -sf /usr/local/bin/strom /usr/bin/nc; }
LABEL org.opencontainers.image.title=Strom org.opencontainers.image.licenses=Apache-2.0
VOLUME /var/lib/strom
# Ports: Kafka clients, schema registry, internal gRPC, admin server.
EXPOSE 9092 8081 9190 9644
# All other variables for log.dirs take precedence over KAFKA_LOG_DIRS.
ENV KAFKA_LOG_DIRS=/var/lib/strom STROM_ADMIN_LISTENER=[::]:9644
HEALTHCHECK --interval=5s --timeout=3s --retries=10 CMD ["strom", "healthcheck"]
# By default, the container runs a single node with all roles. Configure it with STROM_…, KAFKA_CFG_… or KAFKA_… variables. The
# entrypoint starts as root and runs the node as the owner of the volume. --user and runAsUser also work.
# Without any configuration, the node also serves a schema registry. Otherwise, set STROM_SCHEMA_REGISTRY_LISTENER=NAME://:8081.
ENTRYPOINT ["entrypoint"]
CMD ["server"]
