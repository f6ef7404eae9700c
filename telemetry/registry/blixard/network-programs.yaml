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
            - { id: responder, value: responder, brief: "DNS, DHCP and health checks.", stability: development }
            - { id: egress, value: egress, brief: "Connections to the outside.", stability: development }
            - { id: forwarder, value: forwarder, brief: "Names outside, for all guests of the node.", stability: development }
            - { id: proxy, value: proxy, brief: "One published address of a service.", stability: development }
            - { id: floating, value: floating, brief: "The floating address of a service.", stability: development }
            - { id: checker, value: checker, brief: "Health checks, for all guests of the node.", stability: development }
      - id: blixard.network.dns.result
        stability: development
        brief: What became of a DNS query.
        type:
          members:
            - { id: answered, value: answered, brief: "The network has the name.", stability: development }
            - { id: unknown, value: unknown, brief: "The name does not exist, or the network has no egress.", stability: development }
            - { id: forwarded, value: forwarded, brief: "The host's name server answered.", stability: development }
            - { id: failed, value: failed, brief: "The host's name servers were silent, refused the query or failed.", stability: development }
            - { id: limited, value: limited, brief: "The guest has too many open queries or connections.", stability: development }
            - { id: malformed, value: malformed, brief: "It is not a valid query.", stability: development }
      - id: blixard.network.dhcp.result
        stability: development
        brief: What became of a DHCP request.
        type:
          members:
            - { id: answered, value: answered, brief: "The guest got its address.", stability: development }
            - { id: refused, value: refused, brief: "The guest asked for another address than its own.", stability: development }
            - { id: ignored, value: ignored, brief: "This type of request needs no answer.", stability: development }
            - { id: unknown, value: unknown, brief: "No VM of the network has the MAC address.", stability: development }
            - { id: malformed, value: malformed, brief: "It is not a valid request.", stability: development }
      - id: blixard.network.check.result
        stability: development
        brief: The verdict of a health check.
        type:
          members:
            - { id: passed, value: passed, brief: "The guest answered as required.", stability: development }
            - { id: failed, value: failed, brief: "It did not.", stability: development }
      - id: blixard.network.published.address
        type: string
        stability: development
        brief: Address and port at which the node accepts clients of a service.
        examples: ["0.0.0.0:8080"]
      - id: blixard.network.published.result
        stability: development
        brief: What became of a client of a published service.
        type:
          members:
            - { id: connected, value: connected, brief: "The first VM accepted it.", stability: development }
            - { id: retried, value: retried, brief: "A VM accepted it after the first one was slow or refused.", stability: development }
            - { id: no_member, value: no_member, brief: "The service has no healthy VM.", stability: development }
            - { id: unreachable, value: unreachable, brief: "No VM accepted it.", stability: development }
            - { id: limited, value: limited, brief: "The proxy has too many clients.", stability: development }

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
    brief: Queries that the node's DNS forwarder has dropped, because they were malformed, or their VM or network had too many open.
    instrument: counter
    unit: "{query}"

  - id: metric.blixard.network.dns.queries
    type: metric
    metric_name: blixard.network.dns.queries
    stability: development
    brief: DNS queries of guests.
    instrument: counter
    unit: "{query}"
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
      - { ref: blixard.network.dhcp.result, requirement_level: required }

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
    brief: TCP connections and UDP clients at a published or floating address.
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
    brief: 1 if this node has the floating address of the service, otherwise 0.
    instrument: gauge
    unit: "{address}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
