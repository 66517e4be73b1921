"""Receives metrics by OpenTelemetry's protocol (OTLP with gRPC), as a collector does. It can hang or be down."""

import threading
from concurrent import futures

import grpc
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceResponse
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2_grpc import (
    MetricsServiceServicer,
    add_MetricsServiceServicer_to_server,
)

from harness.ports import free_base_port


class Receiver(MetricsServiceServicer):
    def __init__(self):
        self.address = f"127.0.0.1:{free_base_port()}"
        self.received = []  # (attributes of the client, names of its metrics)
        self.answering = threading.Event()
        self.server = None
        self.start()

    def start(self):
        """Accepts metrics, and completes the requests that wait."""
        self.answering.set()
        if self.server is None:
            self.server = grpc.server(futures.ThreadPoolExecutor(8))
            add_MetricsServiceServicer_to_server(self, self.server)
            self.server.add_insecure_port(self.address)
            self.server.start()

    def hang(self):
        """Accepts requests, but does not answer them."""
        self.answering.clear()

    def stop(self):
        """Refuses connections."""
        self.answering.set()
        self.server.stop(0).wait()
        self.server = None

    def Export(self, request, context):  # noqa: N802 the name of the call
        self.answering.wait()
        for resource in request.resource_metrics:
            attributes = {pair.key: pair.value.string_value for pair in resource.resource.attributes}
            names = {metric.name for scope in resource.scope_metrics for metric in scope.metrics}
            self.received.append((attributes, names))
        return ExportMetricsServiceResponse()

    def of_client(self, client_id):
        """Returns what has arrived from a client since the last forget()."""
        return [pair for pair in list(self.received) if pair[0].get("client_id") == client_id]

    def forget(self):
        self.received.clear()
