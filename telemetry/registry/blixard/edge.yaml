groups:
  - id: registry.blixard.edge
    type: attribute_group
    display_name: Blixard attributes of the edge
    brief: Describes the requests and connections that a node's proxy accepts.
    attributes:
      - id: blixard.route.name
        type: string
        stability: development
        brief: Name of the route.
        examples: ["shop"]
      - id: blixard.edge.request.result
        stability: development
        brief: What became of a request to a route.
        type:
          members:
            - { id: answered, value: answered, brief: "The VM sent a whole answer that is not a server error.", stability: development }
            - { id: failed, value: failed, brief: "The VM answered with a status of 500 or more, or with a server error of gRPC.", stability: development }
            - { id: timeout, value: timeout, brief: "The VM was silent for longer than the route allows.", stability: development }
            - { id: unreachable, value: unreachable, brief: "No VM accepted the connection.", stability: development }
            - { id: broken, value: broken, brief: "The VM closed the connection before the end of its answer, or the answer was not valid.", stability: development }
            - { id: abandoned, value: abandoned, brief: "The client left or fell silent before the end of the answer.", stability: development }
            - { id: refused, value: refused, brief: "The proxy refused it, usually because its project uses its whole share.", stability: development }
            - { id: unserved, value: unserved, brief: "The service had no VM that gets requests.", stability: development }
      - id: blixard.edge.connection.failure
        stability: development
        brief: Why no VM got a connection to a published TCP port.
        type:
          members:
            - { id: refused, value: refused, brief: "Its project uses its whole share of the proxy.", stability: development }
            - { id: unreachable, value: unreachable, brief: "The service had no VM that accepted it.", stability: development }
      - id: blixard.edge.unrouted.reason
        stability: development
        brief: Why a request went to no service.
        type:
          members:
            - { id: no_route, value: no_route, brief: "No route has its host and path.", stability: development }
            - { id: redirect, value: redirect, brief: "It was redirected, to HTTPS or to the URL of its route.", stability: development }
            - { id: no_certificate, value: no_certificate, brief: "The proxy cannot use its route's certificate.", stability: development }
            - { id: challenge, value: challenge, brief: "It was a challenge of ACME.", stability: development }
            - { id: invalid, value: invalid, brief: "It was not valid or not complete.", stability: development }
            - { id: crowded, value: crowded, brief: "Its connection was closed, because the client's address or the project has too many.", stability: development }
            - { id: handshake, value: handshake, brief: "The TLS handshake failed.", stability: development }
      - id: blixard.edge.drop.reason
        stability: development
        brief: Why a request is missing in the signals of the edge.
        type:
          members:
            - { id: overflow, value: overflow, brief: "The proxy could not write its record, because the pipe to the daemon was full or, rarely, another thread was writing.", stability: development }
            - { id: proxy_ended, value: proxy_ended, brief: "It was open when a process of the proxy crashed or was ended. For a crash, this is an estimate from the last reading.", stability: development }
            - { id: unknown_service, value: unknown_service, brief: "Its service had left the proxy when it ended.", stability: development }
            - { id: malformed, value: malformed, brief: "The daemon could not read the proxy's record of it.", stability: development }
            - { id: span, value: span, brief: "It was counted, but the node could not take its span.", stability: development }

  - id: metric.blixard.edge.requests
    type: metric
    metric_name: blixard.edge.requests
    stability: development
    brief: Requests to routes that have ended. The node that accepted a request counts it.
    instrument: counter
    unit: "{request}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.edge.request.result, requirement_level: required }
      - { ref: blixard.vm.id, requirement_level: { conditionally_required: if a VM was chosen and still exists } }
      - { ref: blixard.vm.name, requirement_level: { conditionally_required: if a VM was chosen and still exists } }

  - id: metric.blixard.edge.request.active
    type: metric
    metric_name: blixard.edge.request.active
    stability: development
    brief: Requests that a VM is working on, including WebSockets and streams.
    instrument: updowncounter
    unit: "{request}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }

  - id: metric.blixard.edge.retries
    type: metric
    metric_name: blixard.edge.retries
    stability: development
    brief: Attempts that a VM did not accept, or ended without an answer, after which the proxy tried it or another VM again.
    instrument: counter
    unit: "{attempt}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }

  - id: metric.blixard.edge.connections
    type: metric
    metric_name: blixard.edge.connections
    stability: development
    brief: Connections to published TCP ports, including those that failed.
    instrument: counter
    unit: "{connection}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }

  - id: metric.blixard.edge.connection.failures
    type: metric
    metric_name: blixard.edge.connection.failures
    stability: development
    brief: Connections to published TCP ports that no VM got.
    instrument: counter
    unit: "{connection}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.edge.connection.failure, requirement_level: required }

  - id: metric.blixard.edge.connection.active
    type: metric
    metric_name: blixard.edge.connection.active
    stability: development
    brief: Open connections from published TCP ports to a VM.
    instrument: updowncounter
    unit: "{connection}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }

  - id: metric.blixard.edge.io
    type: metric
    metric_name: blixard.edge.io
    stability: development
    brief: Bytes that the proxy has received from and sent to the clients of routes and published TCP ports.
    instrument: counter
    unit: By
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.service.name, requirement_level: required }
      - { ref: network.io.direction, requirement_level: required }

  - id: metric.blixard.edge.unrouted_requests
    type: metric
    metric_name: blixard.edge.unrouted_requests
    stability: development
    brief: Requests that the proxy has answered or closed itself.
    instrument: counter
    unit: "{request}"
    attributes:
      - { ref: blixard.edge.unrouted.reason, requirement_level: required }

  - id: metric.blixard.edge.record.drops
    type: metric
    metric_name: blixard.edge.record.drops
    stability: development
    brief: Requests that are missing in the metrics or spans of the edge. Only for the reason `proxy_ended` were their clients affected.
    instrument: counter
    unit: "{request}"
    attributes:
      - { ref: blixard.edge.drop.reason, requirement_level: required }
