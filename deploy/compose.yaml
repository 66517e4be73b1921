# A single node. Containers in this network use kafka:29092, and clients on this machine use localhost:9092.
# The schema registry is at http://kafka:8081 and http://localhost:8081.
# Build the image first: make image. Works with docker-compose 1.29 and `docker compose`.
services:
  kafka:
    image: ${STROM_IMAGE:-strom:latest}
    ports:
      - "9092:9092"
      - "8081:8081"
    environment:
      KAFKA_CFG_NODE_ID: "0"
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka:9093
      KAFKA_CFG_LISTENERS: INTERNAL://:29092,EXTERNAL://:9092,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: INTERNAL://kafka:29092,EXTERNAL://localhost:9092
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_CFG_AUTO_CREATE_TOPICS_ENABLE: "true"
      # The registry has the same TLS and logins as the Kafka listener with this name.
      STROM_SCHEMA_REGISTRY_LISTENER: EXTERNAL://:8081
    volumes:
      - kafka-data:/var/lib/strom
    healthcheck:
      test: ["CMD", "strom", "healthcheck"]
      interval: 2s
      timeout: 3s
      retries: 15
    stop_grace_period: 15s

  # A web interface: docker-compose --profile ui up
  kafka-ui:
    image: ${KAFKA_UI_IMAGE:-ghcr.io/kafbat/kafka-ui:latest}
    profiles: ["ui"]
    depends_on:
      kafka:
        condition: service_healthy
    ports:
      - "8080:8080"
    environment:
      KAFKA_CLUSTERS_0_NAME: strom
      KAFKA_CLUSTERS_0_BOOTSTRAPSERVERS: kafka:29092
      KAFKA_CLUSTERS_0_SCHEMAREGISTRY: http://kafka:8081

volumes:
  kafka-data:
