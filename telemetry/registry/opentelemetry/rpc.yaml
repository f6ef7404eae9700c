groups:
  - id: registry.rpc
    type: attribute_group
    display_name: RPC attributes
    brief: A remote procedure call.
    attributes:
      - id: rpc.system.name
        stability: stable
        brief: Protocol of the call.
        type:
          members:
            - { id: grpc, value: grpc, brief: gRPC and gRPC-web., stability: development }
            - { id: connectrpc, value: connectrpc, brief: Connect., stability: development }
      - id: rpc.method
        type: string
        stability: stable
        brief: Full name of the method; `_OTHER` if it does not exist.
        examples: ["blixard.v1.VmService/CreateVm", "_OTHER"]
      - id: rpc.method_original
        type: string
        stability: stable
        brief: The method that the caller requested, if it does not exist.
        examples: ["x.Y/Z"]
      - id: rpc.status_code
        type: string
        stability: stable
        brief: Name of the status code.
        examples: ["OK", "DEADLINE_EXCEEDED"]

  - id: metric.rpc.server.call.duration
    type: metric
    metric_name: rpc.server.call.duration
    stability: stable
    brief: Measures the duration of an incoming Remote Procedure Call (RPC).
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10] }
    attributes:
      - { ref: rpc.system.name, requirement_level: required }
      - { ref: rpc.method, requirement_level: required }
      - ref: rpc.status_code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
      - { ref: server.address, requirement_level: opt_in }
      - { ref: server.port, requirement_level: opt_in }
      - ref: blixard.call.caller

  - id: metric.rpc.client.call.duration
    type: metric
    metric_name: rpc.client.call.duration
    stability: stable
    brief: Measures the duration of an outgoing Remote Procedure Call (RPC).
    note: The node reads them from a guest's traffic, and sends them with the guest's resource, over OTLP only.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10] }
    attributes:
      - { ref: rpc.system.name, requirement_level: required }
      - { ref: rpc.method, requirement_level: required }
      - { ref: blixard.call.callee, requirement_level: required }
      - ref: rpc.status_code
      - ref: server.address
      - ref: server.port
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.rpc.call.server
    type: span
    span_kind: server
    stability: release_candidate
    brief: An incoming remote procedure call.
    note: The span's name is the method.
    annotations:
      blixard: { span_name: rpc.server }
    attributes:
      - { ref: rpc.system.name, requirement_level: required }
      - { ref: rpc.method, requirement_level: required }
      - ref: rpc.status_code
      - ref: rpc.method_original
      - ref: server.address
      - ref: server.port
      - ref: client.address
      - ref: client.port
      - ref: network.peer.address
      - ref: network.peer.port
      - ref: network.transport
      - ref: blixard.grpc.listener
      - ref: blixard.operation.id
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.image.name
      - ref: blixard.call.caller
      - ref: blixard.call.omitted
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.rpc.call.client
    type: span
    span_kind: client
    stability: release_candidate
    brief: An outgoing remote procedure call.
    note: The span's name is the method.
    annotations:
      blixard:
        span_name: rpc.client
        omits: { rpc.method_original: a client calls only methods that it knows }
    attributes:
      - { ref: rpc.system.name, requirement_level: required }
      - { ref: rpc.method, requirement_level: required }
      - ref: rpc.status_code
      - { ref: server.address, requirement_level: required }
      - ref: server.port
      - ref: network.peer.address
      - ref: network.peer.port
      - ref: network.transport
      - ref: blixard.call.callee
      - ref: blixard.call.parent
      - ref: blixard.operation.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: event.rpc.server.call.exception
    type: event
    name: rpc.server.call.exception
    stability: development
    brief: An exception ended an incoming call, and no inner span has reported it.
    annotations:
      blixard: { severity: error }
    attributes:
      - { ref: exception.type, requirement_level: required }
      - { ref: exception.message, requirement_level: required }
      - ref: exception.stacktrace
      - ref: blixard.error.hint
