groups:
  - id: registry.blixard.telemetry.context
    type: attribute_group
    display_name: Blixard context attributes
    brief: Describes trace context and baggage from callers, and the audit log.
    attributes:
      - id: blixard.telemetry.baggage_drop_reason
        stability: development
        brief: Reason why a baggage entry was not passed on.
        type:
          members:
            - { id: untrusted, value: untrusted, brief: Its caller is not known., stability: development }
            - { id: malformed, value: malformed, brief: It is not in the format., stability: development }
            - { id: not_allowed, value: not_allowed, brief: The allow-list does not name it., stability: development }
            - { id: limit, value: limit, brief: There were too many or they were too large., stability: development }
      - id: blixard.audit.action
        type: string
        stability: development
        brief: Action, as the name of the API method.
        examples: ["blixard.v1.VmService/DeleteVm"]
      - id: blixard.audit.caller
        type: string
        stability: development
        brief: "Caller: the owner of the node's socket or token, a user, or a node."
        examples: ["owner", "user alice", "node node-2"]
      - id: blixard.audit.forwarded_by
        type: string
        stability: development
        brief: ID of the node that passed the call on.
        examples: ["node-2"]
      - id: blixard.audit.outcome
        stability: development
        brief: Result of the call.
        type:
          members:
            - { id: accepted, value: accepted, brief: The call was accepted., stability: development }
            - { id: denied, value: denied, brief: The caller's role does not allow it., stability: development }
      - id: blixard.audit.subject
        type: string
        stability: development
        brief: Target of the call, as the caller named it.
        examples: ["web-1"]
      - id: blixard.audit.detail
        type: string
        stability: development
        brief: New value, if it is a single word.
        examples: ["debug", "10m"]

  - id: metric.blixard.telemetry.baggage.dropped
    type: metric
    metric_name: blixard.telemetry.baggage.dropped
    stability: development
    brief: Baggage entries from callers that were not passed on.
    instrument: counter
    unit: "{member}"
    attributes:
      - { ref: blixard.telemetry.baggage_drop_reason, requirement_level: required }

  - id: metric.blixard.telemetry.log.attributes.dropped
    type: metric
    metric_name: blixard.telemetry.log.attributes.dropped
    stability: development
    brief: Log record attributes that were dropped because they are not in the registry or there were too many.
    instrument: counter
    unit: "{attribute}"

  - id: metric.blixard.telemetry.log.suppressed
    type: metric
    metric_name: blixard.telemetry.log.suppressed
    stability: development
    brief: Log records that were dropped because the same message was repeated too often.
    instrument: counter
    unit: "{record}"

  - id: event.blixard.audit
    type: event
    name: blixard.audit
    stability: development
    brief: A call that changes something was accepted, or was denied because of the caller's role, token or certificate. This event is logged at every log level.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.audit.action, requirement_level: required }
      - { ref: blixard.audit.caller, requirement_level: required }
      - { ref: blixard.audit.forwarded_by, requirement_level: { conditionally_required: if another node passed the call on } }
      - { ref: blixard.audit.outcome, requirement_level: required }
      - { ref: blixard.audit.subject, requirement_level: { conditionally_required: if the call names one } }
      - { ref: blixard.project.name, requirement_level: { conditionally_required: if the call is about one } }
      - { ref: blixard.audit.detail, requirement_level: { conditionally_required: if one word says it } }
      - { ref: blixard.grpc.listener, requirement_level: required }
      - { ref: blixard.operation.id, requirement_level: { conditionally_required: if the call has one } }
      - ref: network.peer.address
