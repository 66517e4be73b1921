# A cluster of three controllers, three brokers and two gateways. Build the image first: make image
# Clients on this machine use localhost:9092,localhost:9192. Containers in this network use gateway-0:29092,gateway-1:29092.
# The schema registry is at port 8081 of gateway-0 and port 8181 of gateway-1, and at the same ports of localhost.
# Broker N is at the gateway's port + 1 + N. Works with docker-compose 1.29 and `docker compose`.
x-node: &node
  image: ${STROM_IMAGE:-strom:latest}
  restart: unless-stopped
  # Topics with strom.durability=page_cache are flushed at shutdown.
  stop_grace_period: 150s
  healthcheck:
    test: ["CMD", "strom", "healthcheck"]
    interval: 2s
    timeout: 3s
    retries: 30

x-environment: &environment
  STROM_CLUSTER_ID: ${STROM_CLUSTER_ID:-c3Ryb20tY29tcG9zZS0wMA}
  STROM_CONTROLLER_BOOTSTRAP: 9000@controller-0:9190,9001@controller-1:9190,9002@controller-2:9190
  STROM_GRPC_LISTENER: "[::]:9190"
  # The services trust all containers in this network. To use certificates instead, see docs/deploying/security.md.
  STROM_GRPC_SECURITY_PROTOCOL: PLAINTEXT
  STROM_ADMIN_LISTENER: "[::]:9644"
  STROM_LOG_DIRS: /var/lib/strom
  STROM_SHUTDOWN_TIMEOUT_MS: "20000"
  STROM_DEFAULT_REPLICATION_FACTOR: "3"
  STROM_MIN_INSYNC_REPLICAS: "2"

services:
  controller-0:
    <<: *node
    command: ["controller"]
    environment: { <<: *environment, STROM_NODE_ID: "9000", STROM_GRPC_ADVERTISED: "controller-0:9190" }
    volumes: ["controller-0:/var/lib/strom"]
  controller-1:
    <<: *node
    command: ["controller"]
    environment: { <<: *environment, STROM_NODE_ID: "9001", STROM_GRPC_ADVERTISED: "controller-1:9190" }
    volumes: ["controller-1:/var/lib/strom"]
  controller-2:
    <<: *node
    command: ["controller"]
    environment: { <<: *environment, STROM_NODE_ID: "9002", STROM_GRPC_ADVERTISED: "controller-2:9190" }
    volumes: ["controller-2:/var/lib/strom"]

  broker-0:
    <<: *node
    command: ["broker"]
    environment: { <<: *environment, STROM_NODE_ID: "0", STROM_GRPC_ADVERTISED: "broker-0:9190" }
    volumes: ["broker-0:/var/lib/strom"]
  broker-1:
    <<: *node
    command: ["broker"]
    environment: { <<: *environment, STROM_NODE_ID: "1", STROM_GRPC_ADVERTISED: "broker-1:9190" }
    volumes: ["broker-1:/var/lib/strom"]
  broker-2:
    <<: *node
    command: ["broker"]
    environment: { <<: *environment, STROM_NODE_ID: "2", STROM_GRPC_ADVERTISED: "broker-2:9190" }
    volumes: ["broker-2:/var/lib/strom"]

  gateway-0:
    <<: *node
    command: ["gateway"]
    environment:
      <<: *environment
      STROM_LISTENERS: INTERNAL://:29092,EXTERNAL://:9092
      STROM_ADVERTISED_LISTENERS: INTERNAL://gateway-0:29092,EXTERNAL://localhost:9092
      STROM_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
      STROM_KAFKA_BROKER_PORTS: INTERNAL:29093,EXTERNAL:9093
      STROM_SCHEMA_REGISTRY_LISTENER: EXTERNAL://:8081
    ports: ["9092-9098:9092-9098", "8081:8081"]
  gateway-1:
    <<: *node
    command: ["gateway"]
    environment:
      <<: *environment
      STROM_LISTENERS: INTERNAL://:29092,EXTERNAL://:9192
      STROM_ADVERTISED_LISTENERS: INTERNAL://gateway-1:29092,EXTERNAL://localhost:9192
      STROM_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
      STROM_KAFKA_BROKER_PORTS: INTERNAL:29093,EXTERNAL:9193
      # Tools use the port that the gateway reports, so it must be the same inside and outside of the container.
      STROM_SCHEMA_REGISTRY_LISTENER: EXTERNAL://:8181
    ports: ["9192-9198:9192-9198", "8181:8181"]

volumes:
  controller-0:
  controller-1:
  controller-2:
  broker-0:
  broker-1:
  broker-2:
