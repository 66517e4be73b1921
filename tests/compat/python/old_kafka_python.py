"""Writes or reads with kafka-python 1.4 and the protocol of an older version of Kafka: old_kafka_python.py VERSION produce
BOOTSTRAP TOPIC CODEC COUNT, or VERSION consume BOOTSTRAP TOPIC GROUP COUNT."""

import sys

import six

# The copy of six in kafka-python 1.4 uses an import hook that Python no longer has.
sys.modules |= {"kafka.vendor.six": six, "kafka.vendor.six.moves": six.moves}

from kafka import KafkaConsumer, KafkaProducer  # noqa: E402 needs the modules above

VERSION = tuple(map(int, sys.argv[1].split(".")))


def produce(bootstrap, topic, codec, count):
    producer = KafkaProducer(
        bootstrap_servers=bootstrap, acks="all", linger_ms=20, api_version=VERSION,
        compression_type=None if codec == "none" else codec,
    )
    sent = [producer.send(topic, b"%d" % i, key=b"k%d" % i) for i in range(int(count))]
    for one in sent:
        one.get(30)
    producer.close()


def consume(bootstrap, topic, group, count):
    """Prints the values of `count` records, and commits their offsets."""
    consumer = KafkaConsumer(
        topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest", enable_auto_commit=False,
        max_poll_records=int(count), api_version=VERSION,
    )
    for _ in range(int(count)):
        print(next(consumer).value.decode())
    consumer.commit()
    consumer.close(autocommit=False)


if __name__ == "__main__":
    {"produce": produce, "consume": consume}[sys.argv[2]](*sys.argv[3:])
