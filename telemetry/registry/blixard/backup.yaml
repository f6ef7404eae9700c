groups:
  - id: registry.blixard.backup
    type: attribute_group
    display_name: Blixard backup attributes
    brief: Describes backups and their jobs.
    attributes:
      - id: blixard.backup.id
        type: string
        stability: development
        brief: ID of the backup.
        examples: ["20261226-030000-1a2b3c4d"]
      - id: blixard.backup.target
        type: string
        stability: development
        brief: Name of the backup target.
        examples: ["offsite"]
      - id: blixard.backup.policy
        type: string
        stability: development
        brief: Name of the backup policy.
        examples: ["nightly"]
      - id: blixard.backup.job.id
        type: string
        stability: development
        brief: ID of the job.
        examples: ["1a2b3c4d-7f0a-8d5e-9a53-0b1f6f1c9e11"]
      - id: blixard.backup.size
        type: int
        stability: development
        brief: Bytes of all disks and files of the backup.
        examples: [10737418240]
      - id: blixard.backup.done_size
        type: int
        stability: development
        brief: Bytes that the transfer has dealt with so far.
        examples: [1073741824]
      - id: blixard.backup.read_size
        type: int
        stability: development
        brief: Bytes that were read, because they may have changed.
        examples: [41943040]
      - id: blixard.backup.added_size
        type: int
        stability: development
        brief: Bytes that the backup has added to its target, after compression.
        examples: [20971520]
      - id: blixard.backup.job.kind
        stability: development
        brief: What the job does.
        type:
          members:
            - { id: backup, value: backup, brief: It backs up a VM., stability: development }
            - { id: restore, value: restore, brief: It creates a VM from a backup., stability: development }
            - { id: fill, value: fill, brief: It stops the users of volumes while it restores those., stability: development }
            - { id: verify, value: verify, brief: It reads all data of a backup., stability: development }
            - { id: test, value: test, brief: It boots a copy of the VM in a sealed network., stability: development }
            - { id: delete, value: delete, brief: It deletes a backup., stability: development }
            - { id: prune, value: prune, brief: It deletes expired backups and frees space., stability: development }
            - { id: scrub, value: scrub, brief: It reads a share of the data of a target., stability: development }

  - id: span.blixard.backup.admit
    type: span
    span_kind: internal
    stability: development
    brief: The API validates a request about backups and stores its job.
    annotations:
      blixard: { span_name: backup.admit }
    attributes:
      - ref: blixard.project.name
      - ref: blixard.backup.job.kind
      - ref: blixard.backup.job.id
      - ref: blixard.operation.id
      - ref: blixard.error.code
      - ref: blixard.store.revision
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.backup.schedule
    type: span
    span_kind: internal
    stability: development
    brief: A policy asks for a backup of one VM, or of a volume in its place. It is the root of the trace.
    annotations:
      blixard: { span_name: backup.schedule }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.policy, requirement_level: required }

  - id: span.blixard.backup.job
    type: span
    span_kind: internal
    stability: development
    brief: The leader runs a job. After a change of leader, a second span continues it.
    annotations:
      blixard: { span_name: backup.job }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.job.id, requirement_level: required }
      - { ref: blixard.backup.job.kind, requirement_level: required }
      - { ref: blixard.backup.target, requirement_level: required }
      - ref: blixard.backup.id
      - ref: blixard.backup.policy
      - ref: blixard.vm.name
      - ref: blixard.vm.id
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.backup.transfer
    type: span
    span_kind: internal
    stability: development
    brief: A node moves the disks of a VM, or a detached volume, to the target, or from there.
    annotations:
      blixard: { span_name: backup.transfer }
    attributes:
      - { ref: blixard.vm.id, requirement_level: { conditionally_required: if a VM has the disks } }
      - { ref: blixard.vm.name, requirement_level: { conditionally_required: if a VM has the disks } }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.id, requirement_level: required }
      - { ref: blixard.node.id, requirement_level: required }
      - ref: blixard.backup.read_size
      - ref: blixard.backup.added_size
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.backup.hold
    type: span
    span_kind: internal
    stability: development
    brief: The node takes hold of all disks at one moment. File systems are frozen only during this span.
    annotations:
      blixard: { span_name: backup.hold }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - ref: blixard.error.code
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.backup.progress
    type: span
    span_kind: internal
    stability: development
    brief: A transfer deals with the next tenth of its data, or with more.
    annotations:
      blixard: { span_name: backup.progress }
    attributes:
      - { ref: blixard.backup.done_size, requirement_level: required }
      - { ref: blixard.backup.size, requirement_level: required }

  - id: metric.blixard.backup.age
    type: metric
    metric_name: blixard.backup.age
    stability: development
    brief: Time since the moment that the newest backup of the VM in the target shows. Backups that are dated in the future do not count. Only the leader reports it.
    instrument: gauge
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.target, requirement_level: required }

  - id: metric.blixard.backup.overdue
    type: metric
    metric_name: blixard.backup.overdue
    stability: development
    brief: Time since a policy should have made a backup of the VM that does not exist yet, or 0. A volume with backups of its own takes the place of a VM. A pause of the policy does not count. Only the leader reports it.
    instrument: gauge
    unit: s
    annotations:
      blixard: { per_vm: true }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - { ref: blixard.vm.name, requirement_level: required }
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.policy, requirement_level: required }

  - id: metric.blixard.backup.future
    type: metric
    metric_name: blixard.backup.future
    stability: development
    brief: Backups in the target that are dated in the future, because a clock is or was wrong. Only the leader reports it.
    instrument: gauge
    unit: "{backup}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.target, requirement_level: required }

  - id: metric.blixard.backup.policy.paused
    type: metric
    metric_name: blixard.backup.policy.paused
    stability: development
    brief: 1 if the backup policy is paused, otherwise 0. Only the leader reports it.
    instrument: gauge
    unit: "{policy}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.policy, requirement_level: required }

  - id: metric.blixard.backup.failed
    type: metric
    metric_name: blixard.backup.failed
    stability: development
    brief: 1 if the last job of this kind has failed, otherwise 0. Prunes and scrubs have no VM. Only the leader reports it.
    instrument: gauge
    unit: "{job}"
    annotations:
      blixard: { per_vm: true }
    attributes:
      - ref: blixard.vm.id
      - ref: blixard.vm.name
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.target, requirement_level: required }
      - { ref: blixard.backup.job.kind, requirement_level: required }

  - id: metric.blixard.backup.target.up
    type: metric
    metric_name: blixard.backup.target.up
    stability: development
    brief: 1 if the last attempt to list the backups in the target has succeeded, otherwise 0. Only the leader reports it.
    instrument: gauge
    unit: "{target}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.target, requirement_level: required }

  - id: metric.blixard.backup.job.duration
    type: metric
    metric_name: blixard.backup.job.duration
    stability: development
    brief: Time from the start of a job to its end, without the time in the queue.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [1, 5, 15, 60, 300, 900, 3600, 14400] }
    attributes:
      - { ref: blixard.backup.job.kind, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: event.blixard.backup.ended
    type: event
    name: blixard.backup.ended
    stability: development
    brief: A job has succeeded or failed.
    annotations:
      blixard: { severity: info }
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.backup.job.id, requirement_level: required }
      - { ref: blixard.backup.job.kind, requirement_level: required }
      - { ref: blixard.backup.target, requirement_level: required }
      - ref: blixard.backup.id
      - ref: blixard.backup.policy
      - ref: blixard.vm.name
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
