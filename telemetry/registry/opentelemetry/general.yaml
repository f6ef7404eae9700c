groups:
  - id: registry.error
    type: attribute_group
    display_name: Error attributes
    brief: What failed.
    attributes:
      - id: error.type
        type: string
        stability: stable
        brief: Class of the error, from a small set of values.
        examples: ["STORE_UNAVAILABLE", "timeout", "_OTHER"]

  - id: registry.exception
    type: attribute_group
    display_name: Exception attributes
    brief: An error in a log record.
    attributes:
      - id: exception.type
        type: string
        stability: stable
        brief: Type of the exception, which is the code of a Blixard or system error, otherwise the class.
        examples: ["STORE_UNAVAILABLE", "ECONNREFUSED", "TypeError"]
      - id: exception.message
        type: string
        stability: stable
        brief: Message of the exception.
        examples: ["the port is taken"]
      - id: exception.stacktrace
        type: string
        stability: stable
        brief: Stack trace of the exception. Absent if the error code is sufficient, for example after a configuration error.
        examples: ["Error: the port is taken"]

  - id: event.exception
    type: event
    name: exception
    stability: stable
    brief: An exception ended an operation, and no inner span has reported it.
    annotations:
      blixard:
        severity: error
        omits: { exception.escaped: upstream has deprecated it }
    attributes:
      - { ref: exception.type, requirement_level: required }
      - { ref: exception.message, requirement_level: required }
      - ref: exception.stacktrace
      - ref: blixard.error.hint

  - id: registry.server
    type: attribute_group
    display_name: Server attributes
    brief: The server of a call.
    attributes:
      - id: server.address
        type: string
        stability: stable
        brief: Domain name, address or Unix socket of the server.
        examples: ["127.0.0.1", "/run/blixard/1f2e3d4c/api.sock"]
      - id: server.port
        type: int
        stability: stable
        brief: Port of the server.
        examples: [7001]

  - id: registry.client
    type: attribute_group
    display_name: Client attributes
    brief: The client of a call.
    attributes:
      - id: client.address
        type: string
        stability: stable
        brief: Address of the client.
        examples: ["127.0.0.1"]
      - id: client.port
        type: int
        stability: stable
        brief: Port of the client.
        examples: [50912]

  - id: registry.network
    type: attribute_group
    display_name: Network attributes
    brief: The connection.
    attributes:
      - id: network.transport
        stability: stable
        brief: Transport protocol.
        type:
          members:
            - { id: tcp, value: tcp, brief: "`tcp`.", stability: development }
            - { id: unix, value: unix, brief: "`unix`.", stability: development }
      - id: network.peer.address
        type: string
        stability: stable
        brief: Address of the peer.
        examples: ["127.0.0.1"]
      - id: network.peer.port
        type: int
        stability: stable
        brief: Port of the peer.
        examples: [50912]
      - id: network.protocol.name
        type: string
        stability: stable
        brief: Protocol of a call, unless it is HTTP.
        examples: ["fastcgi", "tls", "tcp"]
      - id: network.protocol.version
        type: string
        stability: stable
        brief: Version of the protocol.
        examples: ["1.1", "2"]
      - id: network.io.direction
        stability: release_candidate
        brief: Direction.
        type:
          members:
            - { id: transmit, value: transmit, brief: "`transmit`.", stability: development }
            - { id: receive, value: receive, brief: "`receive`.", stability: development }
      - id: network.interface.name
        type: string
        stability: release_candidate
        brief: Name of the network interface.
        examples: ["eth0"]

  - id: registry.url
    type: attribute_group
    display_name: URL attributes
    brief: An address.
    attributes:
      - id: url.path
        type: string
        stability: stable
        brief: Path of the URL.
        examples: ["/cart"]
      - id: url.template
        type: string
        stability: development
        brief: Path of the URL, with placeholders for numbers and IDs.
        examples: ["/customers/{id}"]
      - id: url.full
        type: string
        stability: stable
        brief: The URL, without its query and without what looks like a token.
        examples: ["http://api:8000/customers/7"]
      - id: url.scheme
        type: string
        stability: stable
        brief: Scheme of the URL.
        examples: ["http"]

  - id: registry.cpu
    type: attribute_group
    display_name: CPU attributes
    brief: A processor.
    attributes:
      - id: cpu.mode
        stability: release_candidate
        brief: What a processor spent its time on.
        type:
          members:
            - { id: user, value: user, brief: "`user`.", stability: development }
            - { id: system, value: system, brief: "`system`.", stability: development }
            - { id: nice, value: nice, brief: "`nice`.", stability: development }
            - { id: idle, value: idle, brief: "`idle`.", stability: development }
            - { id: iowait, value: iowait, brief: "`iowait`.", stability: development }
            - { id: interrupt, value: interrupt, brief: "`interrupt`.", stability: development }
            - { id: steal, value: steal, brief: "`steal`.", stability: development }

  - id: registry.disk
    type: attribute_group
    display_name: Disk attributes
    brief: A disk.
    attributes:
      - id: disk.io.direction
        stability: release_candidate
        brief: Direction.
        type:
          members:
            - { id: read, value: read, brief: "`read`.", stability: development }
            - { id: write, value: write, brief: "`write`.", stability: development }
