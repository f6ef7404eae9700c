groups:
  - id: registry.blixard.vm.channel
    type: attribute_group
    display_name: Channel into a guest
    brief: The connection between a node and the agent in a guest.
    attributes:
      - id: blixard.vm.channel.fault
        stability: development
        brief: What a guest's agent has done wrong.
        type:
          members:
            - { id: invalid_frame, value: invalid_frame, brief: It broke the protocol. Its streams were ended., stability: development }
            - { id: silence, value: silence, brief: It did not answer for a minute. Its streams were ended., stability: development }
            - { id: flood, value: flood, brief: "It sent too much that nobody asked for, and was not read for a moment.", stability: development }

  - id: metric.blixard.vm.channel.faults
    type: metric
    metric_name: blixard.vm.channel.faults
    stability: development
    brief: Faults of the agents in the node's guests. The node's log names the VM at its first fault of each kind.
    instrument: counter
    unit: "{fault}"
    attributes:
      - { ref: blixard.vm.channel.fault, requirement_level: required }
