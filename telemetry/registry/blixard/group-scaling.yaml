groups:
  - id: metric.blixard.group.demand
    type: metric
    metric_name: blixard.group.demand
    stability: development
    brief: Members that the load of a group that scales itself needs at its target. Only the leader reports it.
    note: It can be above the group's maximum. It is missing while the nodes have no figures of the members.
    instrument: gauge
    unit: "{vm}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }

  - id: event.blixard.group.scaled
    type: event
    name: blixard.group.scaled
    stability: development
    brief: A group has changed its count by itself. The message has the counts and the load.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.group.name, requirement_level: required }
