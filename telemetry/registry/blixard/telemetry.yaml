groups:
  - id: registry.blixard.telemetry
    type: attribute_group
    display_name: Blixard telemetry attributes
    brief: Describes telemetry itself.
    attributes:
      - id: blixard.telemetry.format
        stability: development
        brief: Format of a scrape.
        type:
          members:
            - { id: openmetrics, value: openmetrics, brief: OpenMetrics 1.0., stability: development }
            - { id: prometheus_text, value: prometheus_text, brief: Prometheus text 0.0.4 and 1.0.0., stability: development }
            - { id: prometheus_protobuf, value: prometheus_protobuf, brief: Prometheus protobuf with native histograms., stability: development }
      - id: blixard.telemetry.group
        type: string
        stability: development
        brief: Group of metrics that the node collects together.
        examples: ["vm_resources"]
      - id: blixard.telemetry.metric
        type: string
        stability: development
        brief: Name of a metric.
        examples: ["blixard.vm.count"]
      - id: blixard.telemetry.rejection_reason
        stability: development
        brief: Reason why a scrape was refused or interrupted.
        type:
          members:
            - { id: busy, value: busy, brief: Too many at the same time., stability: development }
            - { id: timeout, value: timeout, brief: The scraper read too slowly., stability: development }
            - { id: aborted, value: aborted, brief: The scraper disconnected., stability: development }
            - { id: stalled, value: stalled, brief: The scraper had stopped reading when others needed its place., stability: development }
            - { id: auth, value: auth, brief: The scraper sent no valid credentials., stability: development }
      - id: blixard.telemetry.drop_reason
        stability: development
        brief: Reason why a measurement was rejected.
        type:
          members:
            - { id: negative, value: negative, brief: "The value is negative, but counters cannot decrease.", stability: development }
            - { id: not_finite, value: not_finite, brief: The value is not a finite number., stability: development }
            - { id: type, value: type, brief: The instrument does not accept this type of value., stability: development }
      - id: blixard.telemetry.destination
        type: string
        stability: development
        brief: Destination of exported telemetry, without credentials.
        examples: ["http://localhost:4317"]
      - id: blixard.telemetry.signal
        stability: development
        brief: Kind of telemetry.
        type:
          members:
            - { id: traces, value: traces, brief: Spans., stability: development }
            - { id: metrics, value: metrics, brief: Metric points., stability: development }
            - { id: logs, value: logs, brief: Log records., stability: development }
      - id: blixard.telemetry.destination_state
        stability: development
        brief: State of a destination for one signal.
        type:
          members:
            - { id: starting, value: starting, brief: Nothing was sent yet., stability: development }
            - { id: ok, value: ok, brief: The last export succeeded., stability: development }
            - { id: failing, value: failing, brief: The last export failed., stability: development }
            - { id: unsupported, value: unsupported, brief: The destination does not accept this signal., stability: development }
      - id: blixard.telemetry.item_count
        type: int
        stability: development
        brief: Number of affected items.
        examples: [512]

  - id: metric.blixard.telemetry.scrape.duration
    type: metric
    metric_name: blixard.telemetry.scrape.duration
    stability: development
    brief: Time from a scrape's request to the end of its page.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30] }
    attributes:
      - { ref: blixard.telemetry.format, requirement_level: required }

  - id: metric.blixard.telemetry.scrape.size
    type: metric
    metric_name: blixard.telemetry.scrape.size
    stability: development
    brief: Size of a metrics page before compression.
    instrument: histogram
    unit: By
    annotations:
      blixard: { buckets: [4096, 16384, 65536, 262144, 1048576, 4194304, 16777216, 67108864] }
    attributes:
      - { ref: blixard.telemetry.format, requirement_level: required }

  - id: metric.blixard.telemetry.scrape.rejected
    type: metric
    metric_name: blixard.telemetry.scrape.rejected
    stability: development
    brief: Scrapes that were refused or interrupted.
    instrument: counter
    unit: "{scrape}"
    attributes:
      - { ref: blixard.telemetry.rejection_reason, requirement_level: required }

  - id: metric.blixard.telemetry.series.count
    type: metric
    metric_name: blixard.telemetry.series.count
    stability: development
    brief: Current number of series of each metric.
    instrument: updowncounter
    unit: "{series}"
    attributes:
      - { ref: blixard.telemetry.metric, requirement_level: required }

  - id: metric.blixard.telemetry.series.limit
    type: metric
    metric_name: blixard.telemetry.series.limit
    stability: development
    brief: Maximum number of series of a metric. Further series are merged into one.
    instrument: updowncounter
    unit: "{series}"
    attributes:
      - { ref: blixard.telemetry.metric, requirement_level: required }

  - id: metric.blixard.telemetry.series.overflows
    type: metric
    metric_name: blixard.telemetry.series.overflows
    stability: development
    brief: Series that were merged into the overflow series because a metric had reached its limit.
    instrument: counter
    unit: "{refusal}"
    attributes:
      - { ref: blixard.telemetry.metric, requirement_level: required }

  - id: metric.blixard.telemetry.tombstones.dropped
    type: metric
    metric_name: blixard.telemetry.tombstones.dropped
    stability: development
    brief: Series whose end could not be reported to a destination, because it was unreachable for too long.
    instrument: counter
    unit: "{series}"

  - id: metric.blixard.telemetry.measurements.dropped
    type: metric
    metric_name: blixard.telemetry.measurements.dropped
    stability: development
    brief: Measurements that were rejected.
    instrument: counter
    unit: "{measurement}"
    attributes:
      - { ref: blixard.telemetry.drop_reason, requirement_level: required }

  - id: metric.blixard.telemetry.exemplars
    type: metric
    metric_name: blixard.telemetry.exemplars
    stability: development
    brief: Measurements that were kept as exemplars, with a link to their span.
    instrument: counter
    unit: "{exemplar}"

  - id: metric.blixard.telemetry.collection.duration
    type: metric
    metric_name: blixard.telemetry.collection.duration
    stability: development
    brief: Time to collect a group of metrics.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10] }
    attributes:
      - { ref: blixard.telemetry.group, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: metric.blixard.telemetry.collection.age
    type: metric
    metric_name: blixard.telemetry.collection.age
    stability: development
    brief: Time since a group of metrics was last collected, or since it was created.
    instrument: gauge
    unit: s
    attributes:
      - { ref: blixard.telemetry.group, requirement_level: required }

  - id: metric.blixard.telemetry.destination.state
    type: metric
    metric_name: blixard.telemetry.destination.state
    stability: development
    brief: 1 for the state a destination is in for a signal, 0 for the others.
    instrument: gauge
    unit: "{state}"
    attributes:
      - { ref: blixard.telemetry.destination, requirement_level: required }
      - { ref: blixard.telemetry.signal, requirement_level: required }
      - { ref: blixard.telemetry.destination_state, requirement_level: required }

  - id: metric.blixard.telemetry.recorder.span.count
    type: metric
    metric_name: blixard.telemetry.recorder.span.count
    stability: development
    brief: Finished spans that the node remembers for its decision to export their traces.
    instrument: updowncounter
    unit: "{span}"

  - id: metric.blixard.telemetry.recorder.span.limit
    type: metric
    metric_name: blixard.telemetry.recorder.span.limit
    stability: development
    brief: Maximum number of spans that it remembers.
    instrument: updowncounter
    unit: "{span}"

  - id: metric.blixard.telemetry.recorder.span.dropped
    type: metric
    metric_name: blixard.telemetry.recorder.span.dropped
    stability: development
    brief: Spans that were not exported, and were forgotten to make room for newer ones. The history still has them.
    instrument: counter
    unit: "{span}"

  - id: event.blixard.telemetry.destination_state
    type: event
    name: blixard.telemetry.destination_state
    stability: development
    brief: The state of a telemetry destination has changed for one signal.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.telemetry.destination, requirement_level: required }
      - { ref: blixard.telemetry.signal, requirement_level: required }
      - { ref: blixard.telemetry.destination_state, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
