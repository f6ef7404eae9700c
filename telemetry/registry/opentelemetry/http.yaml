groups:
  - id: registry.http
    type: attribute_group
    display_name: HTTP attributes
    brief: An HTTP request.
    attributes:
      - id: http.request.method
        stability: stable
        brief: Method; `_OTHER` if it is not a standard one.
        type:
          members:
            - { id: get, value: GET, brief: "`GET`.", stability: development }
            - { id: head, value: HEAD, brief: "`HEAD`.", stability: development }
            - { id: post, value: POST, brief: "`POST`.", stability: development }
            - { id: put, value: PUT, brief: "`PUT`.", stability: development }
            - { id: delete, value: DELETE, brief: "`DELETE`.", stability: development }
            - { id: connect, value: CONNECT, brief: "`CONNECT`.", stability: development }
            - { id: options, value: OPTIONS, brief: "`OPTIONS`.", stability: development }
            - { id: trace, value: TRACE, brief: "`TRACE`.", stability: development }
            - { id: patch, value: PATCH, brief: "`PATCH`.", stability: development }
            - { id: _other, value: _OTHER, brief: Any other., stability: development }
      - id: http.route
        type: string
        stability: stable
        brief: Route that matched the request.
        examples: ["/metrics"]
      - id: http.response.status_code
        type: int
        stability: stable
        brief: Status code of the response.
        examples: [200]

  - id: metric.http.server.request.duration
    type: metric
    metric_name: http.server.request.duration
    stability: stable
    brief: Duration of HTTP server requests.
    note: >
      Requests to routes have a service. Those with a caller were read from a guest's traffic, and are sent with the
      guest's resource, over OTLP only. The others are those of the metrics server.
    instrument: histogram
    unit: s
    annotations:
      blixard:
        per_vm: true
        buckets: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10]
    attributes:
      - { ref: http.request.method, requirement_level: required }
      - { ref: url.scheme, requirement_level: required }
      - ref: http.route
      - ref: http.response.status_code
      - ref: network.protocol.version
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
      - ref: network.protocol.name
      - ref: rpc.status_code
      - ref: blixard.call.caller
      - ref: blixard.project.name
      - ref: blixard.service.name
      - ref: blixard.vm.id
      - ref: blixard.vm.name

  - id: span.http.server
    type: span
    span_kind: server
    stability: stable
    brief: A request to a route, as the edge sees it, or to a guest, as its node has read it. It goes where the telemetry of the project's guests goes.
    note: >
      A guest's span has a caller, and its resource names the VM. At the edge, the span's name is the method and the route's
      path, and `url.path` has the first 256 bytes of the request's own, without what looks like a token, or is
      empty if the proxy has no record of the request. A failed or slow request that was not sampled has nothing about its
      client. An attempt that the proxy has repeated has a failed span of its own.
    annotations:
      blixard:
        span_name: http.server
        omits:
          http.request.method_original: the proxy does not record unknown methods
          url.query: queries often contain secrets
    attributes:
      - { ref: http.request.method, requirement_level: required }
      - { ref: url.scheme, requirement_level: required }
      - { ref: url.path, requirement_level: required }
      - ref: http.route
      - ref: http.response.status_code
      - ref: rpc.status_code
      - ref: network.protocol.version
      - ref: server.address
      - ref: server.port
      - ref: client.address
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
      - { ref: blixard.edge.request.result, requirement_level: { conditionally_required: at the edge } }
      - { ref: blixard.project.name, requirement_level: { conditionally_required: at the edge } }
      - { ref: blixard.service.name, requirement_level: { conditionally_required: at the edge } }
      - { ref: blixard.node.id, requirement_level: { conditionally_required: at the edge } }
      - ref: blixard.route.name
      - ref: blixard.vm.id
      - ref: blixard.vm.name
      - ref: blixard.group.name
      - ref: blixard.group.version
      - ref: network.protocol.name
      - ref: blixard.call.caller
      - ref: blixard.call.omitted

  - id: metric.http.client.request.duration
    type: metric
    metric_name: http.client.request.duration
    stability: stable
    brief: Duration of HTTP client requests.
    note: The node reads them from a guest's traffic, and sends them with the guest's resource, over OTLP only.
    instrument: histogram
    unit: s
    annotations:
      blixard:
        buckets: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10]
    attributes:
      - { ref: http.request.method, requirement_level: required }
      - { ref: server.address, requirement_level: required }
      - { ref: server.port, requirement_level: required }
      - { ref: blixard.call.callee, requirement_level: required }
      - ref: url.template
      - ref: http.response.status_code
      - ref: network.protocol.name
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.http.client
    type: span
    span_kind: client
    stability: stable
    brief: A request that a guest has made, as its node has read it.
    note: The span's name is the method and the template.
    annotations:
      blixard:
        span_name: http.client
        omits: { http.request.method_original: an unknown method could be a secret }
    attributes:
      - { ref: http.request.method, requirement_level: required }
      - { ref: server.address, requirement_level: required }
      - { ref: server.port, requirement_level: required }
      - { ref: url.full, requirement_level: required }
      - ref: url.path
      - ref: url.template
      - ref: http.response.status_code
      - ref: network.protocol.name
      - ref: network.protocol.version
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
      - ref: blixard.call.callee
      - ref: blixard.call.parent
