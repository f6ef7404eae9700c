# Blixard → Collector → AWS X-Ray (traces).
#
#   export AWS_REGION=eu-central-1
#   otelcol-blixard --config xray.yaml
#
# AWS credentials come from the instance's role, or from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. The policy
# AWSXRayDaemonWriteAccess is sufficient. X-Ray accepts only traces, so nodes stop sending metrics and logs; let
# Prometheus scrape the metrics. See collector.yaml for settings that are not explained here.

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
  awsxray:
    region: ${env:AWS_REGION}
    # X-Ray can search by these attributes: annotation[blixard.vm.name] = "web".
    indexed_attributes: [blixard.vm.name, blixard.vm.id, blixard.project.name, blixard.node.id]
    # X-Ray accepts W3C trace IDs since October 2023, so no special ID generator is needed.

service:
  extensions: [health_check]
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter]
      exporters: [awsxray]
