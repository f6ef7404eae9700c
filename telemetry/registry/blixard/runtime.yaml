groups:
  - id: registry.blixard.runtime
    type: attribute_group
    display_name: Blixard runtime attributes
    brief: Describes the hypervisor of a guest, and the boot phases that the guest reports.
    attributes:
      - id: blixard.runtime.driver
        stability: development
        brief: Hypervisor that runs the guests.
        type:
          members:
            - { id: qemu, value: qemu, brief: Real guests under QEMU., stability: development }
            - { id: simulated, value: simulated, brief: No guests run; for scale tests., stability: development }
      - id: blixard.runtime.accelerator
        stability: development
        brief: How the CPU instructions of guests are executed.
        type:
          members:
            - { id: kvm, value: kvm, brief: The processor executes them directly., stability: development }
            - { id: tcg, value: tcg, brief: QEMU translates them., stability: development }
            - { id: none, value: none, brief: Simulated., stability: development }
      - id: blixard.runtime.accelerator_reason
        type: string
        stability: development
        brief: Reason for the choice of the accelerator.
        examples: ["probe guest ran in 43 ms"]
      - id: blixard.runtime.machine_type
        type: string
        stability: development
        brief: Machine type of the hypervisor.
        examples: ["q35", "microvm"]
      - id: blixard.runtime.hypervisor_version
        type: string
        stability: development
        brief: Version of the hypervisor.
        examples: ["7.2.15"]
      - id: blixard.guardian.adopted
        type: boolean
        stability: development
        brief: Whether a guardian of an earlier daemon was found and kept.
      - id: blixard.guest.boot_id
        type: string
        stability: development
        brief: Boot ID of the guest's kernel.
        examples: ["1d0c5c5e-6a0c-4f0e-9e39-6c8d1f2f9b1a"]
      - id: blixard.guest.uptime
        type: double
        stability: development
        brief: Seconds since the guest's kernel started, by its own clock, when it reported.
        examples: [1.42]
      - id: blixard.guest.mark
        type: string
        stability: development
        brief: Boot milestone of the guest at which the span ends.
        examples: ["init", "agent", "ready"]
      - id: blixard.guest.replaced_boot
        type: double
        stability: development
        brief: Seconds that the boot of a template's guest took. The guest continues from the template instead.
        examples: [1.9]
      - id: blixard.guest.clock_offset
        type: double
        stability: development
        brief: Offset in seconds between the guest's clock and the host's clock, which is added to the guest's timestamps.
        examples: [0.031]

  - id: span.blixard.guardian.spawn
    type: span
    span_kind: internal
    stability: development
    brief: The node finds its guardian or starts one.
    annotations:
      blixard: { span_name: guardian.spawn }
    attributes:
      - ref: blixard.node.id
      - ref: blixard.guardian.adopted
      - ref: blixard.error.code
      - ref: process.pid
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.qemu.spawn
    type: span
    span_kind: internal
    stability: development
    brief: Time from the start of the hypervisor until its control socket answers.
    annotations:
      blixard: { span_name: qemu.spawn }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.machine_type
      - ref: blixard.vm.instance_id
      - ref: blixard.vm.vcpu_count
      - ref: blixard.vm.memory_size
      - ref: blixard.runtime.hypervisor_version
      - ref: process.pid
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.guest.boot
    type: span
    span_kind: internal
    stability: development
    brief: Time from the first virtual CPU cycle until the guest is ready, or until its program starts if that ends earlier. A guest from a template does not boot, but gets its identity.
    annotations:
      blixard: { span_name: guest.boot }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.operation.id
      - ref: blixard.node.id
      - ref: blixard.error.code
      - ref: blixard.runtime.driver
      - ref: blixard.runtime.accelerator
      - ref: blixard.runtime.machine_type
      - ref: blixard.vm.instance_id
      - ref: blixard.vm.readiness
      - ref: blixard.guest.boot_id
      - ref: blixard.guest.uptime
      - ref: blixard.guest.clock_offset
      - { ref: blixard.guest.replaced_boot, requirement_level: { conditionally_required: if it continues from a template } }
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.guest.kernel
    type: span
    span_kind: internal
    stability: development
    brief: The guest's kernel, from the first virtual CPU cycle to its init.
    annotations:
      blixard: { span_name: guest.kernel }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.guest.boot_id
      - ref: blixard.guest.mark
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.guest.init
    type: span
    span_kind: internal
    stability: development
    brief: The guest's init, until its agent runs.
    annotations:
      blixard: { span_name: guest.init }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.guest.boot_id
      - ref: blixard.guest.mark
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: span.blixard.guest.ready
    type: span
    span_kind: internal
    stability: development
    brief: The guest's agent, until it reports that the guest is ready.
    annotations:
      blixard: { span_name: guest.ready }
    attributes:
      - { ref: blixard.vm.id, requirement_level: required }
      - ref: blixard.vm.name
      - ref: blixard.project.name
      - ref: blixard.guest.boot_id
      - ref: blixard.guest.mark
      - { ref: error.type, requirement_level: { conditionally_required: if it failed } }

  - id: event.blixard.guardian.exited
    type: event
    name: blixard.guardian.exited
    stability: development
    brief: The guardian ended and its guests with it.
    annotations:
      blixard: { severity: error }
    attributes:
      - ref: blixard.node.id
      - ref: process.pid
