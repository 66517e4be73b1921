# For apache/kafka: a script writes the configuration, formats the storage and starts the server.
services:
  kafka:
    image: ${IMAGE}
    volumes: ["kafka-data:/var/lib/kafka/data"]
    command:
      - bash
      - -ec
      - |
        config=/opt/kafka/config/kraft/server.properties
        cat > $$config <<END
        process.roles=broker,controller
        node.id=1
        controller.quorum.voters=1@localhost:9093
        listeners=PLAINTEXT://:9092,CONTROLLER://:9093
        advertised.listeners=PLAINTEXT://localhost:9092
        controller.listener.names=CONTROLLER
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
        log.dirs=/var/lib/kafka/data
        offsets.topic.replication.factor=1
        END
        /opt/kafka/bin/kafka-storage.sh format --ignore-formatted --cluster-id "$$(/opt/kafka/bin/kafka-storage.sh random-uuid)" --config $$config
        exec /opt/kafka/bin/kafka-server-start.sh $$config --override num.partitions=1
    healthcheck:
      test: ["CMD-SHELL", "/opt/kafka/bin/kafka-broker-api-versions.sh --bootstrap-server localhost:9092"]
      interval: 1s
      retries: 30
volumes:
  kafka-data:
