groups:
  - id: registry.blixard.service
    type: attribute_group
    display_name: Blixard attributes of services
    brief: Describes the VMs of a service in a private network.
    attributes:
      - id: blixard.service.member.state
        stability: development
        brief: Whether a VM that the service selects gets new connections.
        type:
          members:
            - { id: serving, value: serving, brief: It gets them., stability: development }
            - { id: idle, value: idle, brief: "It is not ready, or fails the check.", stability: development }

  - id: metric.blixard.network.service.member.count
    type: metric
    metric_name: blixard.network.service.member.count
    stability: development
    brief: VMs that the service selects. Every server reports it.
    instrument: updowncounter
    unit: "{vm}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.service.member.state, requirement_level: required }

  - id: metric.blixard.network.address.utilization
    type: metric
    metric_name: blixard.network.address.utilization
    stability: development
    brief: Share of the network's addresses that VMs and services have. Every server reports it.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
