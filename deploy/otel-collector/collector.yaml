# Blixard → Collector → Jaeger (traces), Prometheus (metrics), VictoriaLogs (logs).
#
#   otelcol-blixard --config collector.yaml          (built with builder.yaml; otelcol-contrib works too)
#
# It uses the exporters' current names, which need a Collector of 0.154 or later. For those from 0.100 on, one command
# brings back the old names: docs/how-to/integrations.md#collector-files.
#
# Metrics must ENTER the Collector by one path only, otherwise every value is stored twice:
#   pushed   over OTLP: nodes with an `otlp_endpoint` do this by default                    → pipeline `metrics`
#   scraped  by the receiver `prometheus`: nodes with `[observability.metrics] otlp_enabled = false`
#            that are listed in /etc/otelcol/scraped-nodes                                  → pipeline `metrics/scraped`
# The metrics of guests and of their calls are always pushed. A scraped node needs `otlp_guests_enabled = true` for them.
# Metrics must also REACH Prometheus by one path only: remote write, or a scrape of :8889, or a scrape of the nodes.

extensions:
  health_check: # GET :13133 returns 200 while all pipelines run
    endpoint: 0.0.0.0:13133

receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317
        max_recv_msg_size_mib: 16 # requests of nodes can reach 4 MiB, the default limit
      http: # for nodes with `otlp_endpoint = "http://…:4318"`
        endpoint: 0.0.0.0:4318

  prometheus:
    config:
      scrape_configs:
        - job_name: blixard
          scrape_interval: 15s
          # Only nodes in these files are scraped, because nodes that push must not be scraped too. Format:
          #   - targets: [blixard:9090]
          #     labels: { job: <service.namespace>/<service.name>, instance: <service.instance.id> }
          # These labels make scraped metrics equal to pushed ones. Any node returns this list for all nodes:
          # docs/how-to/integrations.md#prometheus.
          file_sd_configs:
            - files: [/etc/otelcol/scraped-nodes/*.yaml, /etc/otelcol/scraped-nodes/*.json]

processors:
  # Must be first in every pipeline: when a backend is down, the Collector then refuses requests instead of running out
  # of memory. Nodes keep refused data on disk and retry. Give the container 640 MiB.
  memory_limiter:
    check_interval: 1s
    limit_mib: 512
    spike_limit_mib: 128

  # Do not add `batch`. Nodes batch already. It acknowledges data before the queue has room for it, so data can be lost.
  # It also merges points of several nodes into one request, which Prometheus refuses as a whole if one clock is wrong.

  # Remote write drops sums and histograms that arrive as deltas, as some programs in guests send them. This adds them up,
  # so all points of a series must pass the same Collector. A series that is silent for `max_stale` begins at 0 again, and
  # those beyond `max_streams` are dropped. From 0.158 on, it is also called `delta_to_cumulative`.
  deltatocumulative:
    max_stale: 1h
    max_streams: 100000

  # The next two processors give series the same labels as on a node's own metrics page. This one adds the identity to
  # target_info, where exporters omit it, and clears the scope's name and version. Recent exporters would otherwise add
  # `otel_scope_name`, `otel_scope_version` and `otel_scope_schema_url` to every series. Programs in guests keep their
  # scopes, because two of their libraries may have the same metric.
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
  # Regrouping removes the schema URL. The labels then exist with empty values, which Prometheus treats as absent.
  # (`without_scope_info` and `disable_scope_info` of the exporters are simpler, but older Collectors do not load them.)
  groupbyattrs: {}

  # Undo what the `prometheus` receiver changes: it renames the identity attributes, adds the address, and removes
  # `_info` from metric names.
  transform/scraped:
    metric_statements:
      - context: resource
        statements:
          - set(attributes["service.name"], attributes["service_name"]) where attributes["service_name"] != nil
          - set(attributes["service.namespace"], attributes["service_namespace"]) where attributes["service_namespace"] != nil
          - set(attributes["service.instance.id"], attributes["service_instance_id"]) where attributes["service_instance_id"] != nil
          - delete_key(attributes, "server.address")
          - delete_key(attributes, "server.port")
          - delete_key(attributes, "url.scheme")
          - delete_key(attributes, "net.host.name")
          - delete_key(attributes, "net.host.port")
          - delete_key(attributes, "http.scheme")
      - context: metric
        statements:
          - set(name, "blixard_node_build_info") where name == "blixard_node_build"

exporters:
  # The exporter `jaeger` (port 14250) was removed in 0.86. Jaeger accepts OTLP.
  otlp_grpc/jaeger:
    endpoint: jaeger:4317
    tls:
      insecure: true
    # Keep requests until Jaeger accepts them, however long that takes. When the queue is full, the Collector refuses new
    # requests, and nodes keep the data on disk.
    sending_queue:
      queue_size: 100
    retry_on_failure:
      max_elapsed_time: 0

  # The page at :8889/metrics. Scrape it with `honor_labels: true`, because its job and instance are those of the nodes.
  prometheus:
    endpoint: 0.0.0.0:8889
    enable_open_metrics: true # needed for exemplars, which link metrics to traces
    # Three times the nodes' `export_interval` (10s); raise both together. With the default of 5m, nodes that are gone
    # stay on the page for that long. Series of a deleted VM usually end at once, because the node reports their end.
    metric_expiration: 30s
    # The default: job and instance identify the node, and target_info has the other resource attributes.
    resource_to_telemetry_conversion:
      enabled: false

  # Start Prometheus with --web.enable-remote-write-receiver.
  prometheus_remote_write:
    endpoint: http://prometheus:9090/api/v1/write
    remote_write_queue: # this exporter does not use `sending_queue`
      queue_size: 100
    # Limit for all attempts of a request together; `retry_on_failure` has no effect on it. With the default of 5s,
    # requests are lost while Prometheus restarts.
    timeout: 1m
    resource_to_telemetry_conversion:
      enabled: false

  # For Loki, use the exporter in tempo.yaml. If you do not store logs, delete this exporter and the pipeline `logs`;
  # nodes then stop sending logs.
  otlp_http/victorialogs:
    endpoint: http://victorialogs:9428/insert/opentelemetry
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
      exporters: [otlp_grpc/jaeger]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, deltatocumulative, transform/names, groupbyattrs]
      exporters: [prometheus, prometheus_remote_write]
    metrics/scraped:
      receivers: [prometheus]
      processors: [memory_limiter, transform/scraped, transform/names, groupbyattrs]
      exporters: [prometheus, prometheus_remote_write]
    logs:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [otlp_http/victorialogs]
