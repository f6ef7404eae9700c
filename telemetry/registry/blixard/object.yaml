groups:
  - id: registry.blixard.object
    type: attribute_group
    display_name: Blixard object attributes
    brief: Describes an object of any kind other than a VM, such as a project.
    attributes:
      - id: blixard.object.kind
        type: string
        stability: development
        brief: Kind of the object.
        examples: ["project"]
      - id: blixard.object.name
        type: string
        stability: development
        brief: Name or ID of the object, as in the request.
        examples: ["shop"]
      - id: blixard.object.verb
        stability: development
        brief: What the request does to the object.
        type:
          members:
            - { id: create, value: create, brief: It creates the object., stability: development }
            - { id: update, value: update, brief: It changes the object., stability: development }
            - { id: delete, value: delete, brief: It deletes the object., stability: development }

  - id: span.blixard.object.admit
    type: span
    span_kind: internal
    stability: development
    brief: The API validates a request for an object and stores it.
    annotations:
      blixard: { span_name: object.admit }
    attributes:
      - ref: blixard.project.name
      - { ref: blixard.object.kind, requirement_level: required }
      - { ref: blixard.object.name, requirement_level: required }
      - { ref: blixard.object.verb, requirement_level: required }
      - ref: blixard.operation.id
      - ref: blixard.error.code
      - ref: blixard.store.revision
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
