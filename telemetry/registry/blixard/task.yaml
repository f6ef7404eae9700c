groups:
  - id: registry.blixard.task
    type: attribute_group
    display_name: Blixard task attributes
    brief: Describes work that a node does in the background.
    attributes:
      - id: blixard.task.name
        type: string
        stability: development
        brief: Name of a background task, from a fixed list.
        examples: ["vm_supervisor", "heartbeat"]
      - id: blixard.task.subject
        type: string
        stability: development
        brief: What a background task works on, unless that is a VM. Only in logs.
        examples: ["volume data"]

  - id: metric.blixard.node.task.failures
    type: metric
    metric_name: blixard.node.task.failures
    stability: development
    brief: Failed attempts of background tasks. `blixard node get` shows the last errors.
    instrument: counter
    unit: "{failure}"
    attributes:
      - { ref: blixard.task.name, requirement_level: required }

  - id: metric.blixard.node.task.failing
    type: metric
    metric_name: blixard.node.task.failing
    stability: development
    brief: Background tasks whose last attempt has failed, and that are being retried.
    instrument: updowncounter
    unit: "{task}"
    attributes:
      - { ref: blixard.task.name, requirement_level: required }
