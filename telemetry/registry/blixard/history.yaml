groups:
  - id: metric.blixard.node.history.usage
    type: metric
    metric_name: blixard.node.history.usage
    stability: development
    brief: Size of the files with this node's traces and charts.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.history.limit
    type: metric
    metric_name: blixard.node.history.limit
    stability: development
    brief: Maximum size of these files.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.history.lost
    type: metric
    metric_name: blixard.node.history.lost
    stability: development
    brief: >
      Spans and points of charts that the history has dropped, or has removed before their time. The reasons are
      `no_room` (it has reached its limit), `disk_full`, `too_large`, `queue_full` and `not_written`.
    instrument: counter
    unit: "{item}"
    attributes:
      - { ref: blixard.telemetry.signal, requirement_level: required }
      - { ref: error.type, requirement_level: required }

  - id: metric.blixard.node.history.damaged_files
    type: metric
    metric_name: blixard.node.history.damaged_files
    stability: development
    brief: Files of the history that were damaged, and were removed. Each had the traces of a day, or all charts.
    instrument: counter
    unit: "{file}"
