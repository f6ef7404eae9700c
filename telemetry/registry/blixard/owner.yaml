groups:
  - id: registry.blixard.owner
    type: attribute_group
    display_name: Owners of VMs
    brief: The group or the job that a VM belongs to. The node adds them to the resources of its guest's telemetry.
    attributes:
      - id: blixard.group.name
        type: string
        stability: development
        brief: Name of the group.
        examples: ["web"]
      - id: blixard.group.version
        type: int
        stability: development
        brief: Number of a version of the group.
        examples: [7]
      - id: blixard.job.name
        type: string
        stability: development
        brief: Name of the job.
        examples: ["migrate"]
      - id: blixard.job.run
        type: int
        stability: development
        brief: Number of a run of the job.
        examples: [3]
