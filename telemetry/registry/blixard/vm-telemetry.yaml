groups:
  - id: registry.blixard.vm_telemetry
    type: attribute_group
    display_name: Blixard attributes of the telemetry of guests
    brief: Describes what the host did to a guest, and what the guest reports.
    attributes:
      - id: blixard.vm.interruption.kind
        stability: development
        brief: How the host kept a guest from working.
        type:
          members:
            - { id: halted, value: halted, stability: development, brief: Nothing ran in the guest. }
            - { id: waited, value: waited, stability: development, brief: Its writes waited for the copy of a disk. }
            - { id: throttled, value: throttled, stability: development, brief: It reached its CPU limit. }
      - id: blixard.vm.interruption.duration
        type: double
        stability: development
        brief: Time that the guest lost, in seconds. For throttling, it is an estimate.
        examples: [0.042]
      - id: blixard.vm.interruption.summary
        type: string
        stability: development
        brief: What happened, for humans.
        examples: ["halted 42 ms: node-2 was drained"]
      - id: blixard.vm.load_period
        stability: development
        brief: Time over which the load is averaged.
        type:
          members:
            - { id: one, value: 1m, stability: development, brief: One minute. }
            - { id: five, value: 5m, stability: development, brief: Five minutes. }
            - { id: fifteen, value: 15m, stability: development, brief: Fifteen minutes. }

  - id: span.blixard.vm.interruption
    type: span
    span_kind: internal
    stability: development
    brief: The host kept a guest from working during a span of its application, which is the parent of this one.
    note: "The span's name is the kind and the reason, e.g. `halted: node-2 was drained`. Its link leads to the cause."
    annotations:
      blixard: { span_name: vm.interruption }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - { ref: blixard.vm.interruption.kind, requirement_level: required }
      - { ref: blixard.vm.interruption.duration, requirement_level: required }
      - { ref: blixard.vm.interruption.summary, requirement_level: required }

  - id: metric.blixard.vm.load
    type: metric
    metric_name: blixard.vm.load
    stability: development
    brief: Load average of a guest. It is sent with the guest's resource, over OTLP only.
    instrument: gauge
    unit: "{thread}"
    attributes:
      - { ref: blixard.vm.load_period, requirement_level: required }

  - id: metric.blixard.vm.telemetry.accepted
    type: metric
    metric_name: blixard.vm.telemetry.accepted
    stability: development
    brief: Spans, metric points or log records that the node has accepted from a guest.
    instrument: counter
    unit: "{item}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: blixard.telemetry.signal, requirement_level: required }

  - id: metric.blixard.vm.telemetry.dropped
    type: metric
    metric_name: blixard.vm.telemetry.dropped
    stability: development
    brief: Items that were dropped from the requests of a guest, because of `future`, `past`, `series_limit`, `reserved_name`, `invalid_id`, `malformed` or `too_large`. Points that are `not_compared` were forwarded, but releases and scaling ignore them.
    instrument: counter
    unit: "{item}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: blixard.telemetry.signal, requirement_level: required }
      - { ref: error.type, requirement_level: required }

  - id: metric.blixard.node.vm_log.dropped
    type: metric
    metric_name: blixard.node.vm_log.dropped
    stability: development
    brief: Logs of deleted VMs that were dropped because of `expired` or `no_room`, and output or OTLP records that were `not_written` to the log of their VM, for example on a full disk.
    instrument: counter
    unit: By
    attributes:
      - { ref: error.type, requirement_level: required }

  - id: metric.blixard.vm.telemetry.refused
    type: metric
    metric_name: blixard.vm.telemetry.refused
    stability: development
    brief: Requests of a guest that were refused, because of `rate_limited`, `unavailable`, `too_large`, `malformed` or `unsupported`.
    instrument: counter
    unit: "{request}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: error.type, requirement_level: required }

  - id: metric.blixard.vm.telemetry.attributes.removed
    type: metric
    metric_name: blixard.vm.telemetry.attributes.removed
    stability: development
    brief: Attributes of resources, scopes and metrics that were removed from the requests of a guest, because they were malformed or too large.
    instrument: counter
    unit: "{attribute}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name

  - id: metric.blixard.telemetry.forwarded
    type: metric
    metric_name: blixard.telemetry.forwarded
    stability: development
    brief: Items of guests that reached a destination or, with `error.type`, were lost on the way.
    instrument: counter
    unit: "{item}"
    attributes:
      - { ref: blixard.telemetry.destination, requirement_level: required }
      - { ref: blixard.telemetry.signal, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if they were lost } }
