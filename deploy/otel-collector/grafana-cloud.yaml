# Blixard → Collector → Grafana Cloud: traces, metrics and logs through its OTLP gateway.
#
#   export GRAFANA_CLOUD_OTLP_ENDPOINT=https://otlp-gateway-<zone>.grafana.net/otlp
#   export GRAFANA_CLOUD_BASIC_AUTH=$(printf '%s' "$INSTANCE_ID:$TOKEN" | base64 --wrap=0)
#   otelcol-blixard --config grafana-cloud.yaml
#
# Find both on your stack's page at grafana.com, under OpenTelemetry. See collector.yaml for the other settings.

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
  # Its store of metrics expects totals, as Prometheus does; see collector.yaml.
  deltatocumulative:
    max_stale: 1h
    max_streams: 100000

exporters:
  # The gateway accepts only HTTP at /otlp, not gRPC. It sets job to <service.namespace>/<service.name> and instance to
  # <service.instance.id>, like all other paths.
  otlp_http/grafana_cloud:
    endpoint: ${env:GRAFANA_CLOUD_OTLP_ENDPOINT}
    headers:
      Authorization: Basic ${env:GRAFANA_CLOUD_BASIC_AUTH}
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
      exporters: [otlp_http/grafana_cloud]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, deltatocumulative]
      exporters: [otlp_http/grafana_cloud]
    logs:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_http/grafana_cloud]
