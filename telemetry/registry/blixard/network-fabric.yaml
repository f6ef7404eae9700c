groups:
  - id: registry.blixard.network.fabric
    type: attribute_group
    display_name: Blixard attributes of traffic in private networks
    brief: Describes what the kernel of a node does with the packets of a private network.
    attributes:
      - id: blixard.network.rule.name
        type: string
        stability: development
        brief: Name of the rule.
        examples: ["web-to-db"]
      - id: blixard.network.drop_reason
        stability: development
        brief: Why packets were dropped.
        type:
          members:
            - { id: spoofed, value: spoofed, brief: The guest sent them with an address that is not its own., stability: development }
            - { id: limited, value: limited, brief: "The guest opened too many connections, or sent too much to its node.", stability: development }
            - { id: refused, value: refused, brief: "They were sent to the guest, and no rule allows them.", stability: development }
      - id: blixard.network.path.state
        stability: development
        brief: What passes through the tunnel to another node and back.
        type:
          members:
            - { id: good, value: good, brief: Small and full packets., stability: development }
            - { id: small_mtu, value: small_mtu, brief: Only small packets., stability: development }
            - { id: blocked, value: blocked, brief: Nothing., stability: development }

  - id: metric.blixard.vm.network.drops
    type: metric
    metric_name: blixard.vm.network.drops
    stability: development
    brief: Packets from or to the guest that its private network dropped. It returns to 0 after an hour without a drop.
    instrument: counter
    unit: "{packet}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.drop_reason, requirement_level: required }

  - id: metric.blixard.network.rule.hits
    type: metric
    metric_name: blixard.network.rule.hits
    stability: development
    brief: Connections to guests of this node that the rule allowed. Only the first matching rule counts a connection.
    instrument: counter
    unit: "{connection}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.network.rule.name, requirement_level: required }

  - id: metric.blixard.network.path.state
    type: metric
    metric_name: blixard.network.path.state
    stability: development
    brief: State of the tunnel to another node with which this node shares a private network. The worst one of all such networks.
    instrument: updowncounter
    unit: "{state}"
    annotations:
      blixard: { kind: stateset }
    attributes:
      - { ref: blixard.peer.node_id, requirement_level: required }
      - { ref: blixard.network.path.state, requirement_level: required }

  - id: metric.blixard.network.synced
    type: metric
    metric_name: blixard.network.synced
    stability: development
    brief: 1 if the last change of the network reached this node's kernel, 0 while it fails.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }

  - id: metric.blixard.network.update.failures
    type: metric
    metric_name: blixard.network.update.failures
    stability: development
    brief: Attempts to bring a private network up to date on this node that failed. They are repeated.
    instrument: counter
    unit: "{failure}"
