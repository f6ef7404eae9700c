groups:
  - id: registry.blixard.node
    type: attribute_group
    display_name: Blixard node attributes
    brief: Describes a machine that runs guests.
    attributes:
      - id: blixard.node.id
        type: string
        stability: development
        brief: ID of the node.
        examples: ["node-1"]
      - id: blixard.node.state
        stability: development
        brief: State of the node.
        type:
          members:
            - { id: starting, value: starting, brief: It does not serve yet., stability: development }
            - { id: ready, value: ready, brief: It serves., stability: development }
            - { id: stopping, value: stopping, brief: It ends its calls., stability: development }
      - id: blixard.node.verdict
        stability: development
        brief: What the servers have concluded about a silent node.
        type:
          members:
            - { id: dead, value: dead, brief: Its machine does not answer., stability: development }
            - { id: daemon_silent, value: daemon_silent, brief: Only its machine answers., stability: development }
            - { id: abandoned, value: abandoned, brief: Its daemon has been silent for minutes., stability: development }
      - id: blixard.node.resource
        stability: development
        brief: Resource of the node.
        type:
          members:
            - { id: cpu, value: cpu, brief: Processors., stability: development }
            - { id: memory, value: memory, brief: Memory., stability: development }
            - { id: disk, value: disk, brief: Space for disks., stability: development }
            - { id: io, value: io, brief: Input and output., stability: development }
      - id: blixard.node.pressure_kind
        stability: development
        brief: Whether some or all tasks were waiting.
        type:
          members:
            - { id: some, value: some, brief: At least one task was waiting., stability: development }
            - { id: full, value: full, brief: All tasks were waiting., stability: development }
      - id: blixard.node.pressure_window
        stability: development
        brief: Window over which the share is averaged.
        type:
          members:
            - { id: v_10s, value: "10s", brief: Ten seconds., stability: development }
            - { id: v_60s, value: "60s", brief: A minute., stability: development }
            - { id: v_300s, value: "300s", brief: Five minutes., stability: development }
      - id: blixard.node.start_duration
        type: double
        stability: development
        brief: Time from the start of the process until the node was ready.
        examples: [1.2]
      - id: blixard.node.crash_time
        type: string
        stability: development
        brief: When the daemon crashed, in the format of RFC 3339.
        examples: ["2026-11-22T09:30:00.000Z"]
      - id: blixard.node.moved_vm_count
        type: int
        stability: development
        brief: VMs that start on other nodes because theirs was lost.
        examples: [12]
      - id: blixard.node.adopted_count
        type: int
        stability: development
        brief: Running machines that were kept.
        examples: [3]
      - id: blixard.node.exited_count
        type: int
        stability: development
        brief: Machines that had ended.
        examples: [0]

  - id: registry.blixard.certificate
    type: attribute_group
    display_name: Blixard certificate attributes
    brief: Describes a certificate that the node uses.
    attributes:
      - id: blixard.certificate.role
        stability: development
        brief: What the certificate is for.
        type:
          members:
            - { id: metrics_server, value: metrics_server, brief: The metrics listener shows it., stability: development }
            - { id: metrics_client_ca, value: metrics_client_ca, brief: Scrapers must show one that it signed., stability: development }
            - { id: otlp_client, value: otlp_client, brief: It is shown to destinations of OTLP., stability: development }
            - { id: otlp_ca, value: otlp_ca, brief: Destinations of OTLP must show one that it signed., stability: development }
            - { id: store_client, value: store_client, brief: It is shown to an external store., stability: development }
            - { id: node, value: node, brief: The API's port shows it., stability: development }
            - { id: peer, value: peer, brief: Members of the store show it to each other., stability: development }
            - { id: store_ca, value: store_ca, brief: An external store must show one that it signed., stability: development }

  - id: metric.blixard.node.cpu.limit
    type: metric
    metric_name: blixard.node.cpu.limit
    stability: development
    brief: Virtual CPUs available to VMs in total.
    instrument: updowncounter
    unit: "{vcpu}"

  - id: metric.blixard.node.cpu.allocated
    type: metric
    metric_name: blixard.node.cpu.allocated
    stability: development
    brief: Virtual CPUs allocated to VMs.
    instrument: updowncounter
    unit: "{vcpu}"

  - id: metric.blixard.node.cpu.reserved
    type: metric
    metric_name: blixard.node.cpu.reserved
    stability: development
    brief: CPUs that are reserved for the node itself.
    instrument: updowncounter
    unit: "{cpu}"

  - id: metric.blixard.node.memory.limit
    type: metric
    metric_name: blixard.node.memory.limit
    stability: development
    brief: Memory available to VMs in total.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.memory.allocated
    type: metric
    metric_name: blixard.node.memory.allocated
    stability: development
    brief: Memory allocated to VMs.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.memory.reserved
    type: metric
    metric_name: blixard.node.memory.reserved
    stability: development
    brief: Memory that is reserved for the node itself.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.disk.limit
    type: metric
    metric_name: blixard.node.disk.limit
    stability: development
    brief: Disk space available to VMs in total.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.disk.allocated
    type: metric
    metric_name: blixard.node.disk.allocated
    stability: development
    brief: Disk space allocated to VMs.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.disk.reserved
    type: metric
    metric_name: blixard.node.disk.reserved
    stability: development
    brief: Disk space that is reserved for the node itself.
    instrument: updowncounter
    unit: By

  - id: metric.blixard.node.allocation.utilization
    type: metric
    metric_name: blixard.node.allocation.utilization
    stability: development
    brief: Share of a resource that is allocated to VMs.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: blixard.node.resource, requirement_level: required }

  - id: metric.blixard.node.fragmentation
    type: metric
    metric_name: blixard.node.fragmentation
    stability: development
    brief: Size of the largest VM that still fits, as a share of the free resources.
    instrument: gauge
    unit: "1"

  - id: metric.blixard.node.state
    type: metric
    metric_name: blixard.node.state
    stability: development
    brief: Current state of the node.
    instrument: updowncounter
    unit: "{state}"
    annotations:
      blixard: { kind: stateset }
    attributes:
      - { ref: blixard.node.state, requirement_level: required }

  - id: metric.blixard.node.silent
    type: metric
    metric_name: blixard.node.silent
    stability: development
    brief: It is 1 for each node that has a verdict. Every server reports it.
    instrument: gauge
    unit: "{node}"
    attributes:
      - { ref: blixard.peer.node_id, requirement_level: required }
      - { ref: blixard.node.verdict, requirement_level: required }

  - id: metric.blixard.node.build.info
    type: metric
    metric_name: blixard.node.build.info
    stability: development
    brief: Name of this node, and the software that it runs.
    instrument: updowncounter
    unit: "{build}"
    annotations:
      blixard: { kind: info }
    attributes:
      - { ref: blixard.node.id, requirement_level: required }
      - { ref: service.version, requirement_level: required }
      - { ref: process.runtime.version, requirement_level: required }
      - { ref: process.runtime.name, requirement_level: required }

  - id: metric.blixard.node.schedulable
    type: metric
    metric_name: blixard.node.schedulable
    stability: development
    brief: Whether new VMs may be placed here (1) or not (0).
    instrument: gauge
    unit: "{state}"

  - id: metric.blixard.node.heartbeat.age
    type: metric
    metric_name: blixard.node.heartbeat.age
    stability: development
    brief: Time since the last confirmed heartbeat was sent.
    instrument: gauge
    unit: s

  - id: metric.blixard.node.heartbeat.missed
    type: metric
    metric_name: blixard.node.heartbeat.missed
    stability: development
    brief: Heartbeats that were not confirmed.
    instrument: counter
    unit: "{heartbeat}"
    attributes:
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: metric.blixard.node.kvm.usable
    type: metric
    metric_name: blixard.node.kvm.usable
    stability: development
    brief: Whether the last test guest ran under KVM (1) or not (0). A node repeats a test that failed. Absent if KVM is disabled.
    instrument: gauge
    unit: "{state}"

  - id: metric.blixard.node.pressure
    type: metric
    metric_name: blixard.node.pressure
    stability: development
    brief: Share of time lost waiting for a resource.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: blixard.node.resource, requirement_level: required }
      - { ref: blixard.node.pressure_kind, requirement_level: required }
      - { ref: blixard.node.pressure_window, requirement_level: required }

  - id: metric.blixard.node.certificate.expiration.timestamp
    type: metric
    metric_name: blixard.node.certificate.expiration.timestamp
    stability: development
    brief: Expiry time of a certificate in use, in seconds since 1970.
    note: For a chain, the earliest expiry time; for several authorities, the latest. Absent if the role has no certificate.
    instrument: gauge
    unit: s
    attributes:
      - { ref: blixard.certificate.role, requirement_level: required }

  - id: metric.blixard.node.guardian.connected
    type: metric
    metric_name: blixard.node.guardian.connected
    stability: development
    brief: Whether the node's guardian answers (1) or not (0).
    instrument: gauge
    unit: "{state}"

  - id: metric.blixard.node.guardian.exits
    type: metric
    metric_name: blixard.node.guardian.exits
    stability: development
    brief: Guardians that ended while the node ran.
    instrument: counter
    unit: "{exit}"

  - id: metric.blixard.node.crashes
    type: metric
    metric_name: blixard.node.crashes
    stability: development
    brief: Daemons of this node that an unhandled error ended. The next daemon counts them when it starts.
    instrument: counter
    unit: "{crash}"

  - id: metric.blixard.node.crash.timestamp
    type: metric
    metric_name: blixard.node.crash.timestamp
    stability: development
    brief: When an unhandled error ended the previous daemon, in Unix time, or 0 if it ended otherwise.
    instrument: gauge
    unit: s

  - id: span.blixard.node.lost
    type: span
    span_kind: internal
    stability: development
    brief: A node is lost, and its VMs start on other nodes. The traces of these moves link to this span.
    annotations:
      blixard: { span_name: node.lost }
    attributes:
      - { ref: blixard.node.id, requirement_level: required }
      - ref: blixard.node.moved_vm_count

  - id: span.blixard.node.start
    type: span
    span_kind: internal
    stability: development
    brief: Start of a node, until it is ready.
    annotations:
      blixard: { span_name: node.start }
    attributes:
      - { ref: blixard.node.id, requirement_level: required }
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.accelerator_reason
      - ref: blixard.store.kind
      - ref: blixard.error.code
      - ref: process.pid
      - ref: service.version
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.node.start.guardian
    type: span
    span_kind: internal
    stability: development
    brief: The guardian is found or started.
    annotations:
      blixard: { span_name: node.start.guardian }
    attributes:
      - ref: blixard.node.id
      - ref: blixard.guardian.adopted
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.node.start.store
    type: span
    span_kind: internal
    stability: development
    brief: The consensus member is started or found, and answers.
    annotations:
      blixard: { span_name: node.start.store }
    attributes:
      - ref: blixard.node.id
      - ref: blixard.store.kind
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.node.start.probe
    type: span
    span_kind: internal
    stability: development
    brief: The node starts a small test guest to find out what the host can run.
    annotations:
      blixard: { span_name: node.start.probe }
    attributes:
      - ref: blixard.node.id
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.accelerator_reason
      - ref: blixard.runtime.machine_type
      - ref: blixard.runtime.hypervisor_version
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.node.start.listen
    type: span
    span_kind: internal
    stability: development
    brief: The listeners are opened.
    annotations:
      blixard: { span_name: node.start.listen }
    attributes:
      - ref: blixard.node.id
      - ref: server.address
      - ref: server.port
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.node.start.recover
    type: span
    span_kind: internal
    stability: development
    brief: The node adopts machines that an earlier daemon started, and records which ones have ended.
    annotations:
      blixard: { span_name: node.start.recover }
    attributes:
      - ref: blixard.node.id
      - ref: blixard.node.adopted_count
      - ref: blixard.node.exited_count
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: event.blixard.node.crashed
    type: event
    name: blixard.node.crashed
    stability: development
    brief: Nothing handled an error, so the daemon exits. Its guests keep running.
    annotations:
      blixard: { severity: error }
    attributes:
      - { ref: blixard.node.id, requirement_level: required }
      - { ref: exception.type, requirement_level: required }
      - { ref: exception.message, requirement_level: required }
      - ref: exception.stacktrace

  - id: event.blixard.node.crash_found
    type: event
    name: blixard.node.crash_found
    stability: development
    brief: The daemon has started, and found that an unhandled error ended the previous one.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: blixard.node.id, requirement_level: required }
      - { ref: blixard.node.crash_time, requirement_level: required }
      - { ref: exception.type, requirement_level: required }
      - { ref: exception.message, requirement_level: required }
      - ref: exception.stacktrace

  - id: event.blixard.node.ready
    type: event
    name: blixard.node.ready
    stability: development
    brief: The node is ready.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.node.id, requirement_level: required }
      - ref: blixard.node.start_duration
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.accelerator_reason
      - ref: blixard.store.kind
