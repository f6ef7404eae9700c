"""Sends all three signals with Python's SDK, over gRPC. It takes its endpoint from the environment."""
import logging
import os

from opentelemetry import metrics, propagate, trace
from opentelemetry.exporter.otlp.proto.grpc.log_exporter import OTLPLogExporter
from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter
from opentelemetry.exporter.otlp.proto.grpc.trace_exporter import OTLPSpanExporter
from opentelemetry.logs import SeverityNumber
from opentelemetry.sdk.logs import LoggerProvider
from opentelemetry.sdk.logs.export import BatchLogRecordProcessor
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

logging.basicConfig()
trace.set_tracer_provider(TracerProvider())
trace.get_tracer_provider().add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
metrics.set_meter_provider(MeterProvider([PeriodicExportingMetricReader(OTLPMetricExporter())]))
logs = LoggerProvider()
logs.add_log_record_processor(BatchLogRecordProcessor(OTLPLogExporter()))
tracer = trace.get_tracer("shop")

parent = propagate.extract({"traceparent": os.environ.get("TRACEPARENT", "")})
with tracer.start_as_current_span("joined", context=parent):
    metrics.get_meter("shop").create_counter("shop.orders", "{order}", "Orders.").add(3)
    logs.get_logger("shop").emit(body="ordered", severity_number=SeverityNumber.INFO, severity_text="INFO")
with tracer.start_as_current_span("alone", attributes={"blixard.vm.name": "forged"}):
    pass
