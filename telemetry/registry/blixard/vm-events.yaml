groups:
  - id: event.blixard.vm.state_changed
    type: event
    name: blixard.vm.state_changed
    stability: development
    brief: A VM changed its state.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.previous_state
      - { ref: blixard.vm.state, requirement_level: required }
      - { ref: blixard.vm.state_reason, requirement_level: required }
      - ref: blixard.vm.generation
      - ref: blixard.operation.id
      - ref: error.type

  - id: event.blixard.vm.restarted
    type: event
    name: blixard.vm.restarted
    stability: development
    brief: The node restarted a VM whose guest had ended.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - { ref: blixard.vm.exit_cause, requirement_level: required }
      - ref: blixard.vm.restart_count
      - ref: blixard.vm.restart_policy
      - ref: blixard.vm.restart_delay

  - id: event.blixard.vm.exited
    type: event
    name: blixard.vm.exited
    stability: development
    brief: A guest ended.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.instance_id
      - { ref: blixard.vm.exit_cause, requirement_level: required }
      - ref: blixard.vm.exit_code
      - ref: blixard.vm.exit_signal

  - id: event.blixard.vm.frozen
    type: event
    name: blixard.vm.frozen
    stability: development
    brief: The lease of a guest has ended, so it is frozen. It may start on another node.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id

  - id: event.blixard.vm.thawed
    type: event
    name: blixard.vm.thawed
    stability: development
    brief: A frozen guest has not moved, and continues without a boot.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id

  - id: event.blixard.vm.disk_fault
    type: event
    name: blixard.vm.disk_fault
    stability: development
    brief: The host could not write to a disk of the guest. The guest is paused until it can.
    annotations:
      blixard: { severity: error }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.disk_name
      - { ref: blixard.vm.disk_fault, requirement_level: required }

  - id: event.blixard.vm.disk_copy_complete
    type: event
    name: blixard.vm.disk_copy_complete
    stability: development
    brief: A second node has all data of the VM's disks, and gets every write.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.target_node
      - ref: blixard.vm.sent_size

  - id: event.blixard.vm.disk_copy_scrubbed
    type: event
    name: blixard.vm.disk_copy_scrubbed
    stability: development
    brief: Both copies of the VM's disks were compared. The message says what differs.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.target_node

  - id: event.blixard.vm.disk_copy_ended
    type: event
    name: blixard.vm.disk_copy_ended
    stability: development
    brief: The second node no longer gets the writes of the guest. Until another copy is complete, the VM cannot start elsewhere.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.target_node

  - id: event.blixard.vm.takeover
    type: event
    name: blixard.vm.takeover
    stability: development
    brief: The node of a VM is lost, and the node with the complete copy of its disks starts it.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.target_node
      - ref: blixard.vm.lease

  - id: event.blixard.vm.adopted
    type: event
    name: blixard.vm.adopted
    stability: development
    brief: The node found a running guest that an earlier daemon had started, and kept it.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.node.id
      - ref: blixard.vm.instance_id
      - ref: process.pid

  - id: event.blixard.vm.release_failed
    type: event
    name: blixard.vm.release_failed
    stability: development
    brief: A single VM does not serve with its new settings. If it served before, its earlier settings return.
    annotations:
      blixard: { severity: warn }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name

  - id: event.blixard.vm.expired
    type: event
    name: blixard.vm.expired
    stability: development
    brief: The leader deletes a VM, because its lifetime is over.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
