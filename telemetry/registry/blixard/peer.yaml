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
