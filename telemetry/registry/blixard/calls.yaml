groups:
  - id: registry.blixard.call
    type: attribute_group
    display_name: Calls of guests
    brief: A call that the node has read from the traffic of a guest.
    attributes:
      - id: blixard.call.caller
        type: string
        stability: development
        brief: Kind and name of the workload, route or outside host that has made the call. The name is empty if it is unknown.
        examples: ["group/web", "route/shop", "outside/"]
      - id: blixard.call.callee
        type: string
        stability: development
        brief: Kind and name of the workload or outside host that was called.
        examples: ["vm/db", "outside/api.example.com"]
      - id: blixard.call.parent
        stability: development
        brief: How the node has found the request that caused a call.
        type:
          members:
            - { id: exact, value: exact, stability: development, brief: The call has the request's trace context. }
            - { id: guessed, value: guessed, stability: development, brief: "The node has guessed it from times, connections and earlier requests." }
            - { id: meanwhile, value: meanwhile, stability: development, brief: Too many requests were open for a guess. The call only ran during this one. }
      - id: blixard.call.omitted
        type: int
        stability: development
        brief: Further calls of a request, which have no span.
        examples: [372]
      - id: blixard.call.phase
        type: string
        stability: development
        brief: "What a program waited for on a connection that cannot be read: `connect`, `handshake`, `wait` for the beginning of an answer, or `receive` for its rest."
        examples: ["wait"]
      - id: blixard.network.reader.loss
        stability: development
        brief: What the reader of calls has lost.
        type:
          members:
            - { id: packets, value: packets, stability: development, brief: "Copies of packets, because the reader was behind or the project had used its share." }
            - { id: gap, value: gap, stability: development, brief: "Its place in a connection, because packets were missing or cut, or in all connections, because it has restarted." }
            - { id: malformed, value: malformed, stability: development, brief: "Its place in a connection, because the bytes did not follow the protocol." }
            - { id: memory, value: memory, stability: development, brief: "A connection, because the project had used its share of the memory." }
            - { id: series, value: series, stability: development, brief: "The endpoint or statement of a call, which was counted without it." }
            - { id: spans, value: spans, stability: development, brief: "The spans of a slow, failed or sampled request, which was still counted." }

  - id: metric.blixard.network.reader.losses
    type: metric
    metric_name: blixard.network.reader.losses
    stability: development
    brief: Times that the reader of calls has dropped something instead of delaying the traffic.
    instrument: counter
    unit: "{loss}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.network.reader.loss, requirement_level: required }

  - id: span.blixard.vm.connection
    type: span
    span_kind: client
    stability: development
    brief: A guest waited on a connection that uses TLS or an unknown protocol.
    note: "The span's name is the phase and the server, e.g. `wait api.example.com:443`."
    annotations:
      blixard: { span_name: vm.connection }
    attributes:
      - { ref: blixard.call.phase, requirement_level: required }
      - { ref: network.protocol.name, requirement_level: required }
      - { ref: server.address, requirement_level: required }
      - { ref: server.port, requirement_level: required }
      - ref: db.system.name
      - ref: blixard.call.callee
      - ref: blixard.call.parent
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: metric.blixard.vm.connection.duration
    type: metric
    metric_name: blixard.vm.connection.duration
    stability: development
    brief: Time that a guest waited on connections that use TLS or an unknown protocol. It is sent with the guest's resource, over OTLP only.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10] }
    attributes:
      - { ref: blixard.call.phase, requirement_level: required }
      - { ref: network.protocol.name, requirement_level: required }
      - { ref: server.address, requirement_level: required }
      - { ref: server.port, requirement_level: required }
      - ref: db.system.name
      - ref: blixard.call.callee
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
