groups:
  - id: registry.blixard.peer
    type: attribute_group
    display_name: Blixard peer attributes
    brief: Describes the connections between nodes.
    attributes:
      - id: blixard.peer.state
        stability: development
        brief: State of the connection to another node.
        type:
          members:
            - { id: connected, value: connected, brief: It answers., stability: development }
            - { id: connecting, value: connecting, brief: The connection is being established., stability: development }
            - { id: suspect, value: suspect, brief: It has missed answers., stability: development }
            - { id: down, value: down, brief: The connection has failed., stability: development }
      - id: blixard.peer.node_id
        type: string
        stability: development
        brief: ID of the other node.
        examples: ["node-2"]
      - id: blixard.peer.port.state
        stability: development
        brief: Whether a published port of a VM on another node answers on this node.
        type:
          members:
            - { id: listening, value: listening, brief: It answers., stability: development }
            - id: unavailable
              value: unavailable
              brief: Another program uses it, or the node may not listen on it.
              stability: development

  - id: metric.blixard.peer.count
    type: metric
    metric_name: blixard.peer.count
    stability: development
    brief: Number of other nodes by the state of the connection to them. Always 0 on a single node.
    instrument: updowncounter
    unit: "{peer}"
    attributes:
      - { ref: blixard.peer.state, requirement_level: required }

  - id: metric.blixard.peer.latency
    type: metric
    metric_name: blixard.peer.latency
    stability: development
    brief: Response time of another node for the last request.
    instrument: gauge
    unit: s
    attributes:
      - { ref: blixard.peer.node_id, requirement_level: required }

  - id: metric.blixard.peer.clock.offset
    type: metric
    metric_name: blixard.peer.clock.offset
    stability: development
    brief: How far the clock of another node is at least ahead of this node's; negative when it is behind. Half of the round trip is uncertain, and does not count.
    instrument: gauge
    unit: s
    attributes:
      - { ref: blixard.peer.node_id, requirement_level: required }

  - id: metric.blixard.peer.port.count
    type: metric
    metric_name: blixard.peer.port.count
    stability: development
    brief: Published ports of VMs on other nodes that this node forwards.
    instrument: updowncounter
    unit: "{port}"
    attributes:
      - { ref: blixard.peer.port.state, requirement_level: required }

  - id: metric.blixard.peer.port.connection.active
    type: metric
    metric_name: blixard.peer.port.connection.active
    stability: development
    brief: Connections to published ports that this node forwards now.
    instrument: updowncounter
    unit: "{connection}"

  - id: metric.blixard.peer.port.connection.failures
    type: metric
    metric_name: blixard.peer.port.connection.failures
    stability: development
    brief: Forwarded connections that were refused or could not be established. `TOO_MANY_REQUESTS` is a limit on connections.
    instrument: counter
    unit: "{connection}"
    attributes:
      - { ref: error.type, requirement_level: required }

  - id: metric.blixard.peer.port.io
    type: metric
    metric_name: blixard.peer.port.io
    stability: development
    brief: Bytes that this node has forwarded for published ports, in both directions.
    instrument: counter
    unit: By
