groups:
  - id: metric.blixard.vm.count
    type: metric
    metric_name: blixard.vm.count
    stability: development
    brief: VMs on this node by state, and those without a node.
    instrument: updowncounter
    unit: "{vm}"
    attributes:
      - { ref: blixard.vm.state, requirement_level: required }

  - id: metric.blixard.vm.operation.duration
    type: metric
    metric_name: blixard.vm.operation.duration
    stability: development
    brief: Time from the request for an operation to its outcome.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 120] }
    attributes:
      - { ref: blixard.vm.operation, requirement_level: required }
      - { ref: blixard.vm.readiness, requirement_level: { conditionally_required: if the VM runs afterwards } }
      - { ref: error.type, requirement_level: { conditionally_required: if the operation failed } }

  - id: metric.blixard.vm.operation.active
    type: metric
    metric_name: blixard.vm.operation.active
    stability: development
    brief: Operations in progress.
    instrument: updowncounter
    unit: "{operation}"
    attributes:
      - { ref: blixard.vm.operation, requirement_level: required }

  - id: metric.blixard.vm.migration.pause
    type: metric
    metric_name: blixard.vm.migration.pause
    stability: development
    brief: Time for which a guest stood still while it moved to this node.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10] }

  - id: metric.blixard.vm.phase.duration
    type: metric
    metric_name: blixard.vm.phase.duration
    stability: development
    brief: Duration of each phase of starting a VM.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60] }
    attributes:
      - { ref: blixard.vm.phase, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if the part failed } }

  - id: metric.blixard.vm.state.transitions
    type: metric
    metric_name: blixard.vm.state.transitions
    stability: development
    brief: Number of state changes.
    instrument: counter
    unit: "{transition}"
    attributes:
      - { ref: blixard.vm.previous_state, requirement_level: required }
      - { ref: blixard.vm.state, requirement_level: required }
      - { ref: blixard.vm.state_reason, requirement_level: required }

  - id: metric.blixard.vm.placement.duration
    type: metric
    metric_name: blixard.vm.placement.duration
    stability: development
    brief: Time from the stored intent to the assignment to a node.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 60, 300] }

  - id: metric.blixard.vm.placement.attempts
    type: metric
    metric_name: blixard.vm.placement.attempts
    stability: development
    brief: Attempts to place a VM. `error.type` is the reason of a failed attempt.
    instrument: counter
    unit: "{attempt}"
    attributes:
      - { ref: error.type, requirement_level: { conditionally_required: if no node would take it } }

  - id: metric.blixard.vm.takeovers
    type: metric
    metric_name: blixard.vm.takeovers
    stability: development
    brief: VMs of lost nodes that were given to the node with their disk copy.
    instrument: counter
    unit: "{takeover}"
    attributes:
      - { ref: blixard.vm.lease, requirement_level: required }

  - id: metric.blixard.vm.recovery.duration
    type: metric
    metric_name: blixard.vm.recovery.duration
    stability: development
    brief: Time from the unexpected end of a guest until it runs again. `blixard.vm.readiness` is the source that reported this.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.1, 0.25, 0.5, 1, 2.5, 5, 10, 20, 30, 60, 120, 300] }
    attributes:
      - { ref: blixard.vm.exit_cause, requirement_level: required }
      - { ref: blixard.vm.readiness, requirement_level: required }

  - id: metric.blixard.vm.downtime
    type: metric
    metric_name: blixard.vm.downtime
    stability: development
    brief: Total time during which VMs were down although they should run. `blixard.vm.readiness` is the source that reported the end of the downtime.
    instrument: counter
    unit: s
    attributes:
      - { ref: blixard.vm.exit_cause, requirement_level: required }
      - { ref: blixard.vm.readiness, requirement_level: required }

  - id: metric.blixard.vm.restarts
    type: metric
    metric_name: blixard.vm.restarts
    stability: development
    brief: Automatic restarts by the node.
    instrument: counter
    unit: "{restart}"
    attributes:
      - { ref: blixard.vm.exit_cause, requirement_level: required }

  - id: metric.blixard.vm.exits
    type: metric
    metric_name: blixard.vm.exits
    stability: development
    brief: Guests that ended. For container images, with the exit code or the signal of the program.
    instrument: counter
    unit: "{exit}"
    attributes:
      - { ref: blixard.vm.exit_cause, requirement_level: required }
      - ref: blixard.vm.exit_code
      - ref: blixard.vm.exit_signal

  - id: metric.blixard.vm.panics
    type: metric
    metric_name: blixard.vm.panics
    stability: development
    brief: Guests whose kernel panicked.
    instrument: counter
    unit: "{panic}"

  - id: metric.blixard.vm.freezes
    type: metric
    metric_name: blixard.vm.freezes
    stability: development
    brief: Guests that were frozen because their lease had ended.
    instrument: counter
    unit: "{freeze}"

  - id: metric.blixard.vm.freeze.time
    type: metric
    metric_name: blixard.vm.freeze.time
    stability: development
    brief: Time for which guests were frozen. It is counted when a freeze is over.
    instrument: counter
    unit: s
    attributes:
      - { ref: blixard.vm.freeze_outcome, requirement_level: required }

  - id: metric.blixard.vm.uptime
    type: metric
    metric_name: blixard.vm.uptime
    stability: development
    brief: Time since the running guest was started.
    instrument: gauge
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.failed
    type: metric
    metric_name: blixard.vm.failed
    stability: development
    brief: Whether the VM is down although it should run (1) or not (0). Its state is then `failed`.
    instrument: gauge
    unit: "{state}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.recoveries
    type: metric
    metric_name: blixard.vm.recoveries
    stability: development
    brief: Restarts of the VM after its guest had ended. The count continues when the node restarts.
    instrument: counter
    unit: "{restart}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.reboots
    type: metric
    metric_name: blixard.vm.reboots
    stability: development
    brief: Reboots of the guest. The count continues when the node restarts.
    instrument: counter
    unit: "{reboot}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.liveness.failures
    type: metric
    metric_name: blixard.vm.liveness.failures
    stability: development
    brief: Failed probes of liveness checks.
    instrument: counter
    unit: "{probe}"
    attributes:
      - { ref: blixard.vm.liveness, requirement_level: required }

  - id: metric.blixard.vm.disk.faults
    type: metric
    metric_name: blixard.vm.disk.faults
    stability: development
    brief: 1 if the guest is paused because the host cannot write to its disks. Otherwise there is no series.
    instrument: gauge
    unit: "{fault}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.vm.disk_fault, requirement_level: required }

  - id: metric.blixard.vm.disk.copy.missing
    type: metric
    metric_name: blixard.vm.disk.copy.missing
    stability: development
    brief: 1 if a VM with two disk copies has no complete copy on a second node. Otherwise there is no series. Only the leader reports it.
    instrument: gauge
    unit: "{copy}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.disk.copy.differing
    type: metric
    metric_name: blixard.vm.disk.copy.differing
    stability: development
    brief: Data in which the two copies of a VM's disks differed at the last scrub. If they are equal, there is no series. Only the leader reports it.
    instrument: gauge
    unit: By
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.older_disks
    type: metric
    metric_name: blixard.vm.older_disks
    stability: development
    brief: Sets of older, differing or found disks that a VM has in the trash. Without any, there is no series. Only the leader reports it.
    instrument: gauge
    unit: "{set}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.cpu.time
    type: metric
    metric_name: blixard.vm.cpu.time
    stability: development
    brief: CPU time of the VM's hypervisor.
    instrument: counter
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: cpu.mode, requirement_level: required }

  - id: metric.blixard.vm.cpu.wait_time
    type: metric
    metric_name: blixard.vm.cpu.wait_time
    stability: development
    brief: Time in which the VM's virtual CPUs could have run, but waited for a CPU of the host. Guests call it steal time.
    instrument: counter
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.cpu.throttled_time
    type: metric
    metric_name: blixard.vm.cpu.throttled_time
    stability: development
    brief: Time in which the VM's CPU limit held it back. Only on hosts that can enforce the limit.
    instrument: counter
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.cpu.load_1m
    type: metric
    metric_name: blixard.vm.cpu.load_1m
    stability: development
    brief: Load average of one minute, as the guest's agent reports it.
    instrument: gauge
    unit: "{thread}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.vcpu.limit
    type: metric
    metric_name: blixard.vm.vcpu.limit
    stability: development
    brief: Virtual CPUs the VM may use.
    instrument: updowncounter
    unit: "{vcpu}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.memory.limit
    type: metric
    metric_name: blixard.vm.memory.limit
    stability: development
    brief: Memory of the guest.
    instrument: updowncounter
    unit: By
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.vm.memory.usage
    type: metric
    metric_name: blixard.vm.memory.usage
    stability: development
    brief: Memory in use, as reported by the host and by the guest. The guest reports it only if it has an agent.
    instrument: gauge
    unit: By
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.vm.memory_state, requirement_level: required }

  - id: metric.blixard.vm.disk.io
    type: metric
    metric_name: blixard.vm.disk.io
    stability: development
    brief: Bytes the guest read from and wrote to its disks.
    instrument: counter
    unit: By
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.vm.disk_name, requirement_level: required }
      - { ref: disk.io.direction, requirement_level: required }

  - id: metric.blixard.vm.disk.operations
    type: metric
    metric_name: blixard.vm.disk.operations
    stability: development
    brief: Reads and writes of the guest on its disks.
    instrument: counter
    unit: "{operation}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.vm.disk_name, requirement_level: required }
      - { ref: disk.io.direction, requirement_level: required }

  - id: metric.blixard.vm.disk.operation_time
    type: metric
    metric_name: blixard.vm.disk.operation_time
    stability: development
    brief: Time that the guest's reads and writes took together. Divided by `blixard.vm.disk.operations`, it is their latency.
    instrument: counter
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.vm.disk_name, requirement_level: required }
      - { ref: disk.io.direction, requirement_level: required }

  - id: metric.blixard.vm.filesystem.usage
    type: metric
    metric_name: blixard.vm.filesystem.usage
    stability: development
    brief: Space in the guest's file systems, as its agent reports it. At most 32 mount points for each run of a guest.
    instrument: updowncounter
    unit: By
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: system.filesystem.mountpoint, requirement_level: required }
      - { ref: system.filesystem.state, requirement_level: required }

  - id: metric.blixard.vm.network.io
    type: metric
    metric_name: blixard.vm.network.io
    stability: development
    brief: Bytes that the guest received and sent. The host counts them in private networks and bridges; in a user network, the guest's agent does.
    instrument: counter
    unit: By
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: network.io.direction, requirement_level: required }

  - id: metric.blixard.vm.usage.age
    type: metric
    metric_name: blixard.vm.usage.age
    stability: development
    brief: Time since the VM last reported its usage. For a hung VM, this value grows and its other metrics keep their last values.
    instrument: gauge
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
