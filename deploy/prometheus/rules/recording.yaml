# Expressions that several alerts and dashboards use.
#
# Applications in guests may send metrics with the names of OpenTelemetry, too. Their `instance` contains a slash, so
# `instance!~".+/.+"` leaves them out, here and in the other files.
groups:
  - name: blixard-nodes
    rules:
      # All nodes seen in the last hour, and all that are still targets. So a node that is down stays known until it
      # returns or is removed. The second line also looks back an hour, in case Prometheus itself was down.
      - record: blixard:node_known:group
        expr: |
          group by (job, instance, blixard_node_id) (last_over_time(blixard_node_build_info[1h]))
          or
          (last_over_time(blixard:node_known:group[1h]) and on (job, instance) up)

      - record: blixard:vms:sum
        expr: sum by (job, blixard_vm_state) (blixard_vm_count)

  - name: blixard-latencies
    rules:
      - record: blixard:raft_wal_fsync_duration_seconds:p99_rate5m
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(blixard_raft_wal_fsync_duration_seconds_bucket[5m])))
          and on (job, instance)
          sum by (job, instance) (rate(blixard_raft_wal_fsync_duration_seconds_count[5m])) > 0

      - record: blixard:vm_recovery_duration_seconds:p90_rate15m
        expr: |
          histogram_quantile(0.9, sum by (job, instance, le) (rate(blixard_vm_recovery_duration_seconds_bucket{blixard_vm_readiness!="hypervisor"}[15m])))
          and on (job, instance)
          sum by (job, instance) (rate(blixard_vm_recovery_duration_seconds_count{blixard_vm_readiness!="hypervisor"}[15m])) > 0

  - name: blixard-telemetry
    rules:
      - record: blixard:telemetry_series:ratio
        expr: blixard_telemetry_series_count / (blixard_telemetry_series_limit > 0)

      # Items lost within ten minutes, by location. Intended losses do not count (the oldest spans in the recorder's ring,
      # baggage that the policy drops).
      #
      # Error counters often appear with their first error, which increase() misses. So a series that did not exist ten
      # minutes ago counts with its full value, if its node existed then.
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: span_queue }
        expr: |
          sum by (job, instance) (
            (otel_sdk_processor_span_processed_total{error_type!="",instance!~".+/.+"} unless otel_sdk_processor_span_processed_total{error_type!="",instance!~".+/.+"} offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(otel_sdk_processor_span_processed_total{error_type!="",instance!~".+/.+"}[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: log_queue }
        expr: |
          sum by (job, instance) (
            (otel_sdk_processor_log_processed_total{error_type!="",instance!~".+/.+"} unless otel_sdk_processor_log_processed_total{error_type!="",instance!~".+/.+"} offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(otel_sdk_processor_log_processed_total{error_type!="",instance!~".+/.+"}[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: span_export }
        expr: |
          sum by (job, instance) (
            (otel_sdk_exporter_span_exported_total{error_type!="",instance!~".+/.+"} unless otel_sdk_exporter_span_exported_total{error_type!="",instance!~".+/.+"} offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(otel_sdk_exporter_span_exported_total{error_type!="",instance!~".+/.+"}[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: metric_export }
        expr: |
          sum by (job, instance) (
            (otel_sdk_exporter_metric_data_point_exported_total{error_type!="",instance!~".+/.+"} unless otel_sdk_exporter_metric_data_point_exported_total{error_type!="",instance!~".+/.+"} offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(otel_sdk_exporter_metric_data_point_exported_total{error_type!="",instance!~".+/.+"}[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: log_export }
        expr: |
          sum by (job, instance) (
            (otel_sdk_exporter_log_exported_total{error_type!="",instance!~".+/.+"} unless otel_sdk_exporter_log_exported_total{error_type!="",instance!~".+/.+"} offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(otel_sdk_exporter_log_exported_total{error_type!="",instance!~".+/.+"}[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: spool }
        expr: |
          sum by (job, instance) (
            (blixard_telemetry_spool_dropped_total unless blixard_telemetry_spool_dropped_total offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(blixard_telemetry_spool_dropped_total[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: measurement }
        expr: |
          sum by (job, instance) (
            (blixard_telemetry_measurements_dropped_total unless blixard_telemetry_measurements_dropped_total offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(blixard_telemetry_measurements_dropped_total[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: series_end }
        expr: |
          sum by (job, instance) (
            (blixard_telemetry_tombstones_dropped_total unless blixard_telemetry_tombstones_dropped_total offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(blixard_telemetry_tombstones_dropped_total[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: log_record }
        expr: |
          sum by (job, instance) (
            (blixard_telemetry_log_suppressed_total unless blixard_telemetry_log_suppressed_total offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(blixard_telemetry_log_suppressed_total[10m])
          )
      - record: blixard:telemetry_dropped:increase10m
        labels: { kind: log_attribute }
        expr: |
          sum by (job, instance) (
            (blixard_telemetry_log_attributes_dropped_total unless blixard_telemetry_log_attributes_dropped_total offset 10m)
            and on (job, instance) blixard_node_build_info offset 10m
            or
            increase(blixard_telemetry_log_attributes_dropped_total[10m])
          )
