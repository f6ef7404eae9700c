groups:
  - id: registry.blixard.project
    type: attribute_group
    display_name: Blixard project attributes
    brief: Describes the quotas of a project.
    attributes:
      - id: blixard.project.resource
        stability: development
        brief: What a quota limits.
        type:
          members:
            - { id: vms, value: vms, brief: Number of VMs., stability: development }
            - { id: vcpus, value: vcpus, brief: vCPUs., stability: development }
            - { id: memory, value: memory, brief: Memory., stability: development }
            - { id: disk, value: disk, brief: Disk space., stability: development }
            - { id: kept, value: kept, brief: "Snapshots, kept disks and saved memory.", stability: development }
            - { id: backups, value: backups, brief: Backups., stability: development }
            - { id: objects, value: objects, brief: Number of objects., stability: development }
            - { id: records, value: records, brief: Records in the store., stability: development }

  - id: metric.blixard.project.vm.usage
    type: metric
    metric_name: blixard.project.vm.usage
    stability: development
    brief: VMs of the project, also stopped ones. Every server reports it.
    instrument: updowncounter
    unit: "{vm}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.vm.limit
    type: metric
    metric_name: blixard.project.vm.limit
    stability: development
    brief: The project's quota for VMs. Absent without a quota.
    instrument: updowncounter
    unit: "{vm}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.vcpu.usage
    type: metric
    metric_name: blixard.project.vcpu.usage
    stability: development
    brief: vCPUs of the project's VMs, also of stopped ones. Every server reports it.
    instrument: updowncounter
    unit: "{cpu}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.vcpu.limit
    type: metric
    metric_name: blixard.project.vcpu.limit
    stability: development
    brief: The project's quota for vCPUs. Absent without a quota.
    instrument: updowncounter
    unit: "{cpu}"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.memory.usage
    type: metric
    metric_name: blixard.project.memory.usage
    stability: development
    brief: Memory of the project's VMs, also of stopped ones. Every server reports it.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.memory.limit
    type: metric
    metric_name: blixard.project.memory.limit
    stability: development
    brief: The project's quota for memory. Absent without a quota.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.disk.usage
    type: metric
    metric_name: blixard.project.disk.usage
    stability: development
    brief: Size of the project's disks, images and templates. Every server reports it.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.disk.limit
    type: metric
    metric_name: blixard.project.disk.limit
    stability: development
    brief: The project's quota for disk space. Absent without a quota.
    instrument: updowncounter
    unit: By
    attributes:
      - { ref: blixard.project.name, requirement_level: required }

  - id: metric.blixard.project.quota.utilization
    type: metric
    metric_name: blixard.project.quota.utilization
    stability: development
    brief: Share of a quota that the project uses. Above 1 if the quota was lowered. Absent without a quota, or if it is 0.
    instrument: gauge
    unit: "1"
    attributes:
      - { ref: blixard.project.name, requirement_level: required }
      - { ref: blixard.project.resource, requirement_level: required }
