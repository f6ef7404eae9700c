groups:
  - id: registry.blixard.network.program
    type: attribute_group
    display_name: Blixard attributes of network programs
    brief: Describes the programs that serve a private network on a node.
    attributes:
      - id: blixard.network.name
        type: string
        stability: development
        brief: Name of the private network.
        examples: ["shop"]
      - id: blixard.service.name
        type: string
        stability: development
        brief: Name of the service.
        examples: ["web"]
      - id: blixard.network.program
        stability: development
        brief: What the program does.
        type:
          members:
            - { id: names, value: names, brief: "DNS and DHCP.", stability: development }
            - { id: egress, value: egress, brief: "Connections to the outside.", stability: development }
            - { id: forwarder, value: forwarder, brief: "Names outside, for all guests of the node.", stability: development }
            - { id: proxy, value: proxy, brief: "Routes and published TCP ports.", stability: development }
            - { id: floating, value: floating, brief: "Floating addresses.", stability: development }
            - { id: udp, value: udp, brief: "Published UDP ports.", stability: development }
            - { id: checker, value: checker, brief: "Health checks, for all guests of the node.", stability: development }
            - { id: reader, value: reader, brief: "Reads the calls of all guests of the node.", stability: development }
            - { id: capture, value: capture, brief: "Copies the packets of one network for the reader.", stability: development }
            - { id: wireguard, value: wireguard, brief: "Encryption between nodes, if the kernel has no WireGuard.", stability: development }
      - id: blixard.network.dns.result
        stability: development
        brief: What the answer to a DNS query says.
        type:
          members:
            - { id: found, value: found, brief: "The name exists.", stability: development }
            - { id: unknown, value: unknown, brief: "The name does not exist, or the network has no egress.", stability: development }
            - { id: failed, value: failed, brief: "The host's name servers refused the query or failed, or too many queries are open.", stability: development }
      - id: blixard.network.check.result
        stability: development
        brief: The verdict of a health check.
        type:
          members:
            - { id: passed, value: passed, brief: "The guest answered as required.", stability: development }
            - { id: failed, value: failed, brief: "It did not.", stability: development }
      - id: blixard.network.floating.address
        type: string
        stability: development
        brief: The floating address.
        examples: ["192.0.2.50"]
      - id: blixard.network.published.address
        type: string
        stability: development
        brief: Address and port at which the node accepts clients of a service.
        examples: ["0.0.0.0:8080"]
      - id: blixard.network.published.result
        stability: development
        brief: What became of a client or a datagram at a published UDP port.
        type:
          members:
            - { id: connected, value: connected, brief: "A client got a VM.", stability: development }
            - { id: no_member, value: no_member, brief: "A datagram was dropped, because the service has no healthy VM.", stability: development }
            - { id: unreachable, value: unreachable, brief: "A datagram could not be sent.", stability: development }
            - { id: limited, value: limited, brief: "A datagram was dropped from a full queue, or an idle client had to make room.", stability: development }

  - id: metric.blixard.network.program.up
    type: metric
    metric_name: blixard.network.program.up
    stability: development
    brief: 1 if all programs of this kind run for the network, otherwise 0.
    instrument: gauge
    unit: "{program}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.network.program, requirement_level: required }

  - id: metric.blixard.network.program.restarts
    type: metric
    metric_name: blixard.network.program.restarts
    stability: development
    brief: Programs of networks that ended unexpectedly and were started again.
    instrument: counter
    unit: "{restart}"
    attributes:
      - { ref: blixard.network.program, requirement_level: required }

  - id: metric.blixard.network.forwarder.drops
    type: metric
    metric_name: blixard.network.forwarder.drops
    stability: development
    brief: Packets to the DNS forwarder that the host has dropped, because their VM or network sent too many or had too many connections.
    instrument: counter
    unit: "{packet}"

  - id: metric.blixard.network.dns.queries
    type: metric
    metric_name: blixard.network.dns.queries
    stability: development
    brief: DNS queries of guests over UDP. One gets no answer if it is malformed, or if the host's name servers are silent.
    instrument: counter
    unit: "{query}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }

  - id: metric.blixard.network.dns.answers
    type: metric
    metric_name: blixard.network.dns.answers
    stability: development
    brief: DNS answers to guests over UDP.
    instrument: counter
    unit: "{answer}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.network.dns.result, requirement_level: required }

  - id: metric.blixard.network.dhcp.requests
    type: metric
    metric_name: blixard.network.dhcp.requests
    stability: development
    brief: DHCP requests of guests.
    instrument: counter
    unit: "{request}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }

  - id: metric.blixard.network.dhcp.answers
    type: metric
    metric_name: blixard.network.dhcp.answers
    stability: development
    brief: DHCP answers to guests.
    instrument: counter
    unit: "{answer}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }

  - id: metric.blixard.network.checks
    type: metric
    metric_name: blixard.network.checks
    stability: development
    brief: Health checks of the guests on this node, by their verdict. A VM has one for each service that checks it.
    instrument: gauge
    unit: "{check}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.network.check.result, requirement_level: required }

  - id: metric.blixard.network.published.connections
    type: metric
    metric_name: blixard.network.published.connections
    stability: development
    brief: New clients and dropped datagrams at a published UDP port.
    instrument: counter
    unit: "{connection}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.network.published.address, requirement_level: required }
      - { ref: blixard.network.published.result, requirement_level: required }

  - id: metric.blixard.network.floating_address.held
    type: metric
    metric_name: blixard.network.floating_address.held
    stability: development
    brief: 1 if this node has the floating address of the service or of one of its routes, otherwise 0.
    instrument: gauge
    unit: "{address}"
    attributes:
      - { ref: blixard.network.floating.address, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
