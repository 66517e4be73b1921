# For bitnami/kafka: three combined nodes that find each other by controller.quorum.voters.
x-node: &node
  image: ${IMAGE}
  healthcheck:
    test: ["CMD-SHELL", "kafka-topics.sh --bootstrap-server localhost:9092 --list"]
    interval: 1s
    retries: 60
x-environment: &environment
  KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
  KAFKA_CFG_PROCESS_ROLES: controller,broker
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093,1@kafka-1:9093,2@kafka-2:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
  KAFKA_CFG_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_CFG_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
services:
  kafka-0:
    <<: *node
    environment: { <<: *environment, KAFKA_CFG_NODE_ID: 0, KAFKA_CFG_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-0:9092" }
    volumes: ["kafka_0_data:/bitnami/kafka"]
  kafka-1:
    <<: *node
    environment: { <<: *environment, KAFKA_CFG_NODE_ID: 1, KAFKA_CFG_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-1:9092" }
    volumes: ["kafka_1_data:/bitnami/kafka"]
  kafka-2:
    <<: *node
    environment: { <<: *environment, KAFKA_CFG_NODE_ID: 2, KAFKA_CFG_ADVERTISED_LISTENERS: "PLAINTEXT://kafka-2:9092" }
    volumes: ["kafka_2_data:/bitnami/kafka"]
volumes:
  kafka_0_data:
  kafka_1_data:
  kafka_2_data:
