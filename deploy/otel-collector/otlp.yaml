# Blixard → Collector → any OTLP backend, with headers.
#
#   export OTLP_ENDPOINT=collector.example:4317      (gRPC: host and port)
#   export OTLP_API_KEY=…  OTLP_TENANT=…
#   otelcol-blixard --config otlp.yaml
#
# Quote a value that has only digits, OTLP_TENANT='"42"': some Collectors (0.139) refuse it as a number.
#
# See collector.yaml for settings that are not explained here.

extensions:
  health_check:
    endpoint: 0.0.0.0:13133

receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317
        max_recv_msg_size_mib: 16
      http:
        endpoint: 0.0.0.0:4318

processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: 512
    spike_limit_mib: 128

exporters:
  # For HTTP, rename it to `otlp_http` here and in the pipelines. Its endpoint is a URL; the exporter appends /v1/traces etc.
  otlp_grpc:
    endpoint: ${env:OTLP_ENDPOINT}
    # Uses TLS with the system's certificates. For your own CA: `tls: { ca_file: /etc/otelcol/ca.pem }`.
    # For plain text on a trusted network: `tls: { insecure: true }`.
    headers: # use the header names of your backend
      api-key: ${env:OTLP_API_KEY}
      x-scope-orgid: ${env:OTLP_TENANT}
    sending_queue:
      queue_size: 100
    retry_on_failure:
      max_elapsed_time: 0

service:
  extensions: [health_check]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_grpc]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_grpc]
    logs:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_grpc]
