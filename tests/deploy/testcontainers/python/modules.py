"""Starts the image with the Kafka module of Testcontainers for Python, in both of its modes."""

import os
import subprocess

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

IMAGE = os.environ["STROM_IMAGE"]
# `with_kraft` reads the tag as a version of Confluent's platform, and refuses those before 7.
KRAFT_IMAGE = f"{IMAGE.partition(':')[0]}:7.0.0"


def round_trip(mode: str, container: KafkaContainer) -> None:
    with container:
        servers = {"bootstrap.servers": container.get_bootstrap_server()}
        producer = Producer(servers)
        producer.produce("orders", b"one")
        assert producer.flush(60) == 0
        consumer = Consumer(servers | {"group.id": "readers", "auto.offset.reset": "earliest"})
        consumer.subscribe(["orders"])
        message = consumer.poll(60)
        assert message is not None and message.value() == b"one", message and message.error()
        consumer.commit(asynchronous=False)
        consumer.close()
    print(f"testcontainers: Python, {mode}: ok", flush=True)


round_trip("by default", KafkaContainer(IMAGE))
subprocess.run(["docker", "tag", IMAGE, KRAFT_IMAGE], check=True)
try:
    round_trip("with KRaft", KafkaContainer(KRAFT_IMAGE).with_kraft())
finally:
    subprocess.run(["docker", "rmi", KRAFT_IMAGE], check=True, capture_output=True)
