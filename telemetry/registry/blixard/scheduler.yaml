groups:
  - id: registry.blixard.scheduler
    type: attribute_group
    display_name: Blixard scheduler attributes
    brief: Describes placement decisions and control loops.
    attributes:
      - id: blixard.scheduler.outcome
        stability: development
        brief: Result of the placement.
        type:
          members:
            - { id: placed, value: placed, brief: A node was chosen., stability: development }
            - { id: pending, value: pending, brief: No node was suitable., stability: development }
            - { id: conflict, value: conflict, brief: The state had changed meanwhile., stability: development }
      - id: blixard.scheduler.refusal
        stability: development
        brief: Reason why no node was suitable.
        type:
          members:
            - { id: no_nodes, value: no_nodes, brief: "`no_nodes`.", stability: development }
            - { id: not_alive, value: not_alive, brief: "`not_alive`.", stability: development }
            - { id: cordoned, value: cordoned, brief: "`cordoned`.", stability: development }
            - { id: drive_fault, value: drive_fault, brief: "`drive_fault`.", stability: development }
            - { id: insufficient_vcpus, value: insufficient_vcpus, brief: "`insufficient_vcpus`.", stability: development }
            - { id: insufficient_memory, value: insufficient_memory, brief: "`insufficient_memory`.", stability: development }
            - { id: insufficient_disk, value: insufficient_disk, brief: "`insufficient_disk`.", stability: development }
            - { id: too_many_vms, value: too_many_vms, brief: "`too_many_vms`.", stability: development }
            - { id: leaving, value: leaving, brief: "`leaving`.", stability: development }
            - { id: found_disks, value: found_disks, brief: "`found_disks`.", stability: development }
            - { id: constraint, value: constraint, brief: "`constraint`.", stability: development }
            - { id: affinity, value: affinity, brief: "`affinity`.", stability: development }
            - { id: anti_affinity, value: anti_affinity, brief: "`anti_affinity`.", stability: development }
            - { id: port_taken, value: port_taken, brief: "`port_taken`.", stability: development }
            - { id: missing_address, value: missing_address, brief: "`missing_address`.", stability: development }
            - { id: processor, value: processor, brief: "`processor`.", stability: development }
            - { id: no_network, value: no_network, brief: "`no_network`.", stability: development }
      - id: blixard.scheduler.candidate_count
        type: int
        stability: development
        brief: Number of nodes that the scheduler considered.
        examples: [3]
      - id: blixard.scheduler.attempt
        type: int
        stability: development
        brief: Number of the attempt, starting with 1.
        examples: [1]
      - id: blixard.scheduler.reconciler
        type: string
        stability: development
        brief: Name of a control loop.
        examples: ["placement"]

  - id: metric.blixard.scheduler.queue.size
    type: metric
    metric_name: blixard.scheduler.queue.size
    stability: development
    brief: VMs that wait for a node.
    instrument: updowncounter
    unit: "{vm}"

  - id: metric.blixard.scheduler.queue.age
    type: metric
    metric_name: blixard.scheduler.queue.age
    stability: development
    brief: Waiting time of the VM that has waited longest for a node.
    instrument: gauge
    unit: s

  - id: metric.blixard.scheduler.reconcile.duration
    type: metric
    metric_name: blixard.scheduler.reconcile.duration
    stability: development
    brief: Duration of one pass of a control loop.
    instrument: histogram
    unit: s
    annotations:
      blixard: { buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10] }
    attributes:
      - { ref: blixard.scheduler.reconciler, requirement_level: required }
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }
