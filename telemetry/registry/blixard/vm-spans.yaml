groups:
  - id: span.blixard.vm.admit
    type: span
    span_kind: internal
    stability: development
    brief: The API validates a request for a VM and stores the intent.
    annotations:
      blixard: { span_name: vm.admit }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: blixard.vm.operation, requirement_level: required }
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.vcpu_count
      - ref: blixard.vm.memory_size
      - ref: blixard.vm.generation
      - ref: blixard.image.name
      - ref: blixard.image.digest
      - ref: blixard.store.revision
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.place
    type: span
    span_kind: internal
    stability: development
    brief: The scheduler chooses a node for a VM, or records why no node is suitable.
    annotations:
      blixard: { span_name: vm.place }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.scheduler.outcome
      - ref: blixard.scheduler.refusal
      - ref: blixard.scheduler.candidate_count
      - ref: blixard.scheduler.attempt
      - ref: blixard.vm.vcpu_count
      - ref: blixard.vm.memory_size
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.start
    type: span
    span_kind: internal
    stability: development
    brief: The agent starts a VM, from its assignment until its guest is ready.
    annotations:
      blixard: { span_name: vm.start }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.machine_type
      - ref: blixard.vm.instance_id
      - ref: blixard.vm.operation
      - ref: blixard.vm.readiness
      - ref: blixard.image.name
      - ref: blixard.image.digest
      - ref: process.pid
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.stop
    type: span
    span_kind: internal
    stability: development
    brief: The agent stops a VM.
    annotations:
      blixard: { span_name: vm.stop }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.vm.instance_id
      - ref: blixard.vm.operation
      - ref: blixard.vm.stop_forced
      - ref: blixard.vm.exit_cause
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.restart
    type: span
    span_kind: internal
    stability: development
    brief: The agent restarts a VM at a user's request.
    annotations:
      blixard: { span_name: vm.restart }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.vm.operation
      - ref: blixard.vm.stop_forced
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.drain
    type: span
    span_kind: internal
    stability: development
    brief: A VM leaves its services on every node, and finishes its requests, before it is stopped, suspended or paused.
    annotations:
      blixard: { span_name: vm.drain }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.vm.generation
      - ref: blixard.vm.drain.result

  - id: span.blixard.vm.pause
    type: span
    span_kind: internal
    stability: development
    brief: The agent pauses a VM.
    annotations:
      blixard: { span_name: vm.pause }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.vm.operation
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.resume
    type: span
    span_kind: internal
    stability: development
    brief: The agent resumes a VM.
    annotations:
      blixard: { span_name: vm.resume }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.vm.operation
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.suspend
    type: span
    span_kind: internal
    stability: development
    brief: The agent saves a guest's memory and stops the VM.
    annotations:
      blixard: { span_name: vm.suspend }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.vm.operation
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.snapshot
    type: span
    span_kind: internal
    stability: development
    brief: The node creates, restores or deletes a snapshot of a VM's disks.
    annotations:
      blixard: { span_name: vm.snapshot }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - { ref: blixard.snapshot.operation, requirement_level: required }
      - ref: blixard.snapshot.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.exec
    type: span
    span_kind: internal
    stability: development
    brief: A user's command runs in a guest. The command gets this span as `TRACEPARENT`.
    annotations:
      blixard: { span_name: vm.exec }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: process.executable.name
      - ref: process.exit.code
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if the command did not start or was cut off } }

  - id: span.blixard.vm.migrate
    type: span
    span_kind: internal
    stability: development
    brief: The node sends a running guest to another node.
    annotations:
      blixard: { span_name: vm.migrate }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.target_node
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.copy
    type: span
    span_kind: internal
    stability: development
    brief: The node copies the disks of a running VM to a second node, which gets all later writes, too.
    annotations:
      blixard: { span_name: vm.copy }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.target_node
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.freeze
    type: span
    span_kind: internal
    stability: development
    brief: A guest is frozen because its lease has ended, until it thaws or is ended.
    annotations:
      blixard: { span_name: vm.freeze }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.freeze_outcome

  - id: span.blixard.vm.await_disk
    type: span
    span_kind: internal
    stability: development
    brief: A guest is halted until the host can write to its disk again.
    annotations:
      blixard: { span_name: vm.await_disk }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.disk_name
      - { ref: blixard.vm.disk_fault, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.end_hung
    type: span
    span_kind: internal
    stability: development
    brief: The node ends a guest that has failed its liveness check for too long. The span's error says how it failed.
    annotations:
      blixard: { span_name: vm.end_hung }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.receive
    type: span
    span_kind: internal
    stability: development
    brief: The node prepares a machine for a guest that another node sends.
    annotations:
      blixard: { span_name: vm.receive }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.migrate.disks
    type: span
    span_kind: internal
    stability: development
    brief: The disks of a moving guest are copied to the other node, while it runs.
    annotations:
      blixard: { span_name: vm.migrate.disks }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.migrate.memory
    type: span
    span_kind: internal
    stability: development
    brief: The memory of a moving guest is sent. Its last part, or all of it with an old QEMU without KVM, is sent while the guest is halted.
    annotations:
      blixard: { span_name: vm.migrate.memory }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.migrate.pause
    type: span
    span_kind: internal
    stability: development
    brief: The guest is halted on its old node until it continues on this one.
    annotations:
      blixard: { span_name: vm.migrate.pause }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.prepare
    type: span
    span_kind: internal
    stability: development
    brief: The node boots and saves a guest, from which later VMs continue instead of booting.
    annotations:
      blixard: { span_name: vm.prepare }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.image.name
      - ref: blixard.image.digest
      - ref: blixard.node.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.delete
    type: span
    span_kind: internal
    stability: development
    brief: The agent deletes a VM and its disks.
    annotations:
      blixard: { span_name: vm.delete }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.vm.operation
      - ref: blixard.vm.stop_forced
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.recover
    type: span
    span_kind: internal
    stability: development
    brief: The agent restarts a VM whose guest has ended by itself.
    annotations:
      blixard: { span_name: vm.recover }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.generation
      - ref: blixard.vm.state
      - ref: blixard.vm.state_reason
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.machine_type
      - ref: blixard.vm.instance_id
      - ref: blixard.vm.exit_cause
      - ref: blixard.vm.restart_count
      - ref: blixard.vm.restart_policy
      - ref: blixard.vm.restart_delay
      - ref: blixard.image.digest
      - ref: process.pid
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.image
    type: span
    span_kind: internal
    stability: development
    brief: The node prepares the files of the VM's image.
    annotations:
      blixard: { span_name: vm.image }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.image.name
      - ref: blixard.image.digest
      - ref: blixard.image.size
      - ref: blixard.image.cache_result
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.wait
    type: span
    span_kind: internal
    stability: development
    brief: Nothing is done for a VM, because it waits. Waits of less than 10 ms have no span, and those for the scheduler or the node of less than 100 ms.
    annotations:
      blixard: { span_name: vm.wait }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.wait_reason, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id

  - id: span.blixard.vm.files
    type: span
    span_kind: internal
    stability: development
    brief: The node writes the files that a guest gets, such as its settings and the data for cloud-init.
    annotations:
      blixard: { span_name: vm.files }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.disks
    type: span
    span_kind: internal
    stability: development
    brief: The node creates the VM's directory and its disks.
    annotations:
      blixard: { span_name: vm.disks }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.disk_count
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.vm.network
    type: span
    span_kind: internal
    stability: development
    brief: The node creates the VM's ports and network interfaces.
    annotations:
      blixard: { span_name: vm.network }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.vm.network_kind
      - ref: blixard.vm.published_ports
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
