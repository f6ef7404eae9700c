groups:
  - id: registry.blixard.certificate.order
    type: attribute_group
    display_name: Blixard attributes of the certificates of routes
    brief: Describes the certificates of routes, and their orders.
    attributes:
      - id: blixard.certificate.name
        type: string
        stability: development
        brief: Name of the certificate in its project.
        examples: ["shop"]
      - id: blixard.certificate.order.reason
        stability: development
        brief: Why the certificate is ordered.
        type:
          members:
            - { id: hosts, value: hosts, brief: It has new host names., stability: development }
            - { id: request, value: request, brief: A user has asked for it., stability: development }
            - { id: renewal, value: renewal, brief: It will expire., stability: development }
      - id: blixard.certificate.order.result
        stability: development
        brief: How the order has ended.
        type:
          members:
            - { id: issued, value: issued, brief: The certificate is good., stability: development }
            - { id: unanswered, value: unanswered, brief: No node answers challenges., stability: development }
            - { id: unavailable, value: unavailable, brief: The server is down or hangs., stability: development }
            - { id: rate_limited, value: rate_limited, brief: The server limits us., stability: development }
            - { id: refused, value: refused, brief: The server gave no good certificate., stability: development }
      - id: blixard.certificate.order.step
        stability: development
        brief: The step of the order.
        type:
          members:
            - { id: nodes, value: nodes, brief: The nodes get ready for challenges., stability: development }
            - { id: account, value: account, brief: The server finds or creates the account., stability: development }
            - { id: order, value: order, brief: The server accepts the names., stability: development }
            - { id: validate, value: validate, brief: The server checks the challenges., stability: development }
            - { id: finalize, value: finalize, brief: The server issues the certificate., stability: development }

  - id: span.blixard.certificate.order
    type: span
    span_kind: internal
    stability: development
    brief: The leader tries to get a certificate by ACME.
    annotations:
      blixard: { span_name: certificate.order }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.certificate.name, requirement_level: required }
      - { ref: blixard.certificate.order.reason, requirement_level: required }
      - ref: blixard.certificate.order.result
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.acme.step
    type: span
    span_kind: internal
    stability: development
    brief: One step of an order. The span has its name, such as `acme.validate`.
    annotations:
      blixard: { span_name: acme.step }
    attributes:
      - { ref: blixard.certificate.order.step, requirement_level: required }
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: metric.blixard.certificate.expiration.timestamp
    type: metric
    metric_name: blixard.certificate.expiration.timestamp
    stability: development
    brief: Expiry time of a certificate for routes, in seconds since 1970. Only the leader reports it.
    instrument: gauge
    unit: s
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.certificate.name, requirement_level: required }

  - id: metric.blixard.certificate.lifetime
    type: metric
    metric_name: blixard.certificate.lifetime
    stability: development
    brief: Time from the issue of a certificate for routes to its expiry. Only the leader reports it.
    instrument: gauge
    unit: s
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.certificate.name, requirement_level: required }

  - id: metric.blixard.certificate.order.failing
    type: metric
    metric_name: blixard.certificate.order.failing
    stability: development
    brief: 1 if the last order of a certificate has failed or the next one cannot begin, otherwise 0. Only the leader reports it.
    instrument: gauge
    unit: "{certificate}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.certificate.name, requirement_level: required }

  - id: metric.blixard.certificate.orders
    type: metric
    metric_name: blixard.certificate.orders
    stability: development
    brief: Orders of certificates that this node has ended as the leader.
    instrument: counter
    unit: "{order}"
    attributes:
      - { ref: blixard.certificate.order.result, requirement_level: required }
