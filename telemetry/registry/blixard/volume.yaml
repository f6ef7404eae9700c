groups:
  - id: registry.blixard.volume
    type: attribute_group
    display_name: Volume
    brief: A disk that outlives its VM.
    attributes:
      - id: blixard.volume.name
        type: string
        stability: development
        brief: Name of the volume.
        examples: [pgdata]

  - id: metric.blixard.volume.size
    type: metric
    metric_name: blixard.volume.size
    stability: development
    brief: Size of a volume, as a guest sees it. Only the leader reports it.
    instrument: gauge
    unit: By
    attributes:
      - { ref: blixard.volume.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.volume.copy.missing
    type: metric
    metric_name: blixard.volume.copy.missing
    stability: development
    brief: How many of a volume's copies are incomplete, or on nodes that do not answer. Only the leader reports it.
    instrument: gauge
    unit: "{copy}"
    attributes:
      - { ref: blixard.volume.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
