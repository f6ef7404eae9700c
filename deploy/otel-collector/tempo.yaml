# Blixard → Collector → Tempo (traces), Prometheus (metrics, by remote write), Loki (logs).
#
#   otelcol-blixard --config tempo.yaml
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
  # Remote write drops deltas; see collector.yaml.
  deltatocumulative:
    max_stale: 1h
    max_streams: 100000
  # Sets the same labels as a node's metrics page; see collector.yaml.
  transform/names:
    metric_statements:
      - context: resource
        statements:
          - set(attributes["service_name"], attributes["service.name"]) where attributes["service.name"] != nil
          - set(attributes["service_namespace"], attributes["service.namespace"]) where attributes["service.namespace"] != nil
          - set(attributes["service_instance_id"], attributes["service.instance.id"]) where attributes["service.instance.id"] != nil
      - context: scope
        statements:
          - set(name, "") where resource.attributes["blixard.vm.id"] == nil or name == "blixard"
          - set(version, "") where name == ""
  groupbyattrs: {}

exporters:
  # Tempo may listen on localhost only. If so, set an address in `distributor.receivers.otlp.protocols.grpc`.
  otlp_grpc/tempo:
    endpoint: tempo:4317
    tls:
      insecure: true
    sending_queue:
      queue_size: 100
    retry_on_failure:
      max_elapsed_time: 0
  # Start Prometheus with --web.enable-remote-write-receiver. Do not let it scrape these nodes as well.
  prometheus_remote_write:
    endpoint: http://prometheus:9090/api/v1/write
    remote_write_queue:
      queue_size: 100
    timeout: 1m
  otlp_http/loki:
    endpoint: http://loki:3100/otlp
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
      exporters: [otlp_grpc/tempo]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, deltatocumulative, transform/names, groupbyattrs]
      exporters: [prometheus_remote_write]
    logs:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_http/loki]
