groups:
  - id: registry.blixard.common
    type: attribute_group
    display_name: Blixard common attributes
    brief: Attributes that several subsystems use for operations, errors and links.
    attributes:
      - id: blixard.operation.id
        type: string
        stability: development
        brief: ID of an operation that a user requested. A repeated request with the same ID is the same operation.
        examples: ["01jd0q6m5nqk9y3v9m3e5k2f7c"]
      - id: blixard.project.name
        type: string
        stability: development
        brief: Name of the project.
        examples: ["default", "shop"]
      - id: blixard.error.code
        type: string
        stability: development
        brief: Code of the error, from Blixard's table of errors.
        examples: ["VM_NAME_TAKEN", "STORE_UNAVAILABLE"]
      - id: blixard.error.hint
        type: string
        stability: development
        brief: What to do next about the error.
        examples: ["Start the node with another --data-dir."]
      - id: blixard.link.relation
        type: string
        stability: development
        brief: Reason for a link between two spans.
        examples: ["origin", "caller", "boot", "command", "cause"]
      - id: blixard.cli.command
        type: string
        stability: development
        brief: The command, without its arguments.
        examples: ["vm create"]
      - id: blixard.cli.exit_code
        type: int
        stability: development
        brief: Exit code of the command.
        examples: [0, 4]
      - id: blixard.cli.dropped_span_count
        type: int
        stability: development
        brief: Spans that the command has left out, because it keeps at most 256.
        examples: [12]

  - id: span.blixard.cli.start
    type: span
    span_kind: internal
    stability: development
    brief: A CLI command loads its code, reads its options and finds the node.
    annotations:
      blixard: { span_name: cli.start }

  - id: span.blixard.cli.fetch
    type: span
    span_kind: internal
    stability: development
    brief: A CLI command finds or downloads the files of an image, and computes their checksums.
    annotations:
      blixard: { span_name: cli.fetch }

  - id: span.blixard.cli.command
    type: span
    span_kind: client
    stability: development
    brief: A CLI command, from start to end. It is the root span of its trace.
    note: The span's name is `blixard` and the command, e.g. `blixard vm create`.
    annotations:
      blixard: { span_name: cli.command }
    attributes:
      - { ref: blixard.cli.command, requirement_level: required }
      - ref: blixard.cli.exit_code
      - ref: blixard.cli.dropped_span_count
      - ref: blixard.error.code
      - ref: blixard.vm.name
      - ref: blixard.image.name
      - ref: blixard.operation.id
      - ref: process.pid
      - { ref: error.type, requirement_level: { conditionally_required: if the command failed } }
