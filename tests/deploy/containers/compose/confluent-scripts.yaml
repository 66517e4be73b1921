# For older confluentinc/cp-kafka images: the start script is changed so that it formats the storage, the health check
# reads the cluster id, and another container waits for the broker.
services:
  kafka:
    image: ${IMAGE}
    hostname: kafka
    volumes: ["kafka-data:/var/lib/kafka/data"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_LISTENERS: PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
    command:
      - bash
      - -c
      - |
        sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
        sed -i 's/cub zk-ready/echo ignore zk-ready/' /etc/confluent/docker/ensure
        echo "kafka-storage format --ignore-formatted -t MkU3OEVBNTcwNTJENDM2Qk -c /etc/kafka/kafka.properties" >> /etc/confluent/docker/ensure
        /etc/confluent/docker/run
    healthcheck:
      test: kafka-cluster cluster-id --bootstrap-server localhost:9092 | grep MkU3OEVBNTcwNTJENDM2Qk
      interval: 1s
      retries: 30
  init-kafka:
    image: ${IMAGE}
    depends_on: [kafka]
    command: bash -c "cub kafka-ready -b kafka:29092 1 40 && kafka-topics --bootstrap-server kafka:29092 --create --if-not-exists --topic orders"
volumes:
  kafka-data:
