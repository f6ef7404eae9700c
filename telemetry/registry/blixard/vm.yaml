groups:
  - id: registry.blixard.vm
    type: attribute_group
    display_name: Blixard VM attributes
    brief: Describes a virtual machine and what happens to it.
    attributes:
      - id: blixard.vm.id
        type: string
        stability: development
        brief: ID of the VM, never reused.
        examples: ["vm-01jd0q6m5nqk9y3v9m3e5k2f7c"]
        annotations:
          blixard: { per_vm_attribute: true }
      - id: blixard.vm.name
        type: string
        stability: development
        brief: Name of the VM, unique in its project while it exists.
        examples: ["web-1"]
        annotations:
          blixard: { per_vm_attribute: true }
      - id: blixard.vm.instance_id
        type: string
        stability: development
        brief: ID of one run of the guest. Every start has a new ID.
        examples: ["i-7f3c9a"]
        annotations:
          blixard: { per_vm_attribute: true }
      - id: blixard.vm.state
        stability: development
        brief: State of the VM.
        type:
          members:
            - { id: pending, value: pending, brief: Not placed yet., stability: development }
            - { id: scheduled, value: scheduled, brief: Assigned to a node., stability: development }
            - { id: preparing, value: preparing, brief: "Image, disks and network are being made.", stability: development }
            - { id: starting, value: starting, brief: The hypervisor runs and the guest boots., stability: development }
            - { id: running, value: running, brief: The guest is ready., stability: development }
            - { id: stopping, value: stopping, brief: The guest was asked to stop., stability: development }
            - { id: stopped, value: stopped, brief: Not running and not wanted to run., stability: development }
            - { id: paused, value: paused, brief: Its virtual CPUs are halted., stability: development }
            - { id: migrating, value: migrating, brief: On its way to another node., stability: development }
            - { id: failed, value: failed, brief: The VM should run but does not., stability: development }
            - { id: lost, value: lost, brief: Its node is gone., stability: development }
      - id: blixard.vm.previous_state
        stability: development
        brief: State of the VM before the change.
        type:
          members:
            - { id: pending, value: pending, brief: Not placed yet., stability: development }
            - { id: scheduled, value: scheduled, brief: Assigned to a node., stability: development }
            - { id: preparing, value: preparing, brief: "Image, disks and network are being made.", stability: development }
            - { id: starting, value: starting, brief: The hypervisor runs and the guest boots., stability: development }
            - { id: running, value: running, brief: The guest is ready., stability: development }
            - { id: stopping, value: stopping, brief: The guest was asked to stop., stability: development }
            - { id: stopped, value: stopped, brief: Not running and not wanted to run., stability: development }
            - { id: paused, value: paused, brief: Its virtual CPUs are halted., stability: development }
            - { id: migrating, value: migrating, brief: On its way to another node., stability: development }
            - { id: failed, value: failed, brief: The VM should run but does not., stability: development }
            - { id: lost, value: lost, brief: Its node is gone., stability: development }
      - id: blixard.vm.drain.result
        stability: development
        brief: How the wait for the requests of a VM has ended.
        type:
          members:
            - { id: finished, value: finished, brief: "No node had anything in progress.", stability: development }
            - { id: timeout, value: timeout, brief: "The drain time was over, so requests may be lost.", stability: development }
            - { id: cancelled, value: cancelled, brief: "A newer request came, or the guest or the daemon ended.", stability: development }
      - id: blixard.vm.state_reason
        type: string
        stability: development
        brief: Machine-readable reason for the state, from a fixed list.
        examples: ["guest_ready", "insufficient_memory", "guest_exited"]
      - id: blixard.vm.operation
        stability: development
        brief: Operation that a user requested or that the node started by itself.
        type:
          members:
            - { id: create, value: create, brief: From the request to the guest's ready., stability: development }
            - { id: adopt, value: adopt, brief: A deleted or orphaned VM was restored., stability: development }
            - { id: start, value: start, brief: A stopped VM was started., stability: development }
            - { id: stop, value: stop, brief: The VM was stopped., stability: development }
            - { id: restart, value: restart, brief: Stopped and started again., stability: development }
            - { id: pause, value: pause, brief: Virtual CPUs were halted., stability: development }
            - { id: resume, value: resume, brief: Virtual CPUs run again., stability: development }
            - { id: suspend, value: suspend, brief: Its memory was saved and the VM was stopped., stability: development }
            - { id: update, value: update, brief: Settings of the VM were changed., stability: development }
            - { id: migrate, value: migrate, brief: The VM moved to another node while it ran., stability: development }
            - { id: delete, value: delete, brief: The VM and all it had was removed., stability: development }
            - { id: recover, value: recover, brief: The node brought it back after an exit., stability: development }
            - { id: reboot, value: reboot, brief: The guest rebooted., stability: development }
      - id: blixard.snapshot.name
        stability: development
        brief: Name of a snapshot of a VM's disks.
        type: string
        examples: ["before-upgrade"]
      - id: blixard.snapshot.operation
        stability: development
        brief: What happened to the snapshot.
        type:
          members:
            - { id: create, value: create, brief: The disks were saved in it., stability: development }
            - { id: restore, value: restore, brief: The disks went back to it., stability: development }
            - { id: delete, value: delete, brief: Its space was freed., stability: development }
      - id: blixard.vm.target_node
        stability: development
        brief: ID of the node to which the VM moves.
        type: string
        examples: ["node-2"]
      - id: blixard.vm.lease
        stability: development
        brief: The lease that the old guest had.
        type:
          members:
            - { id: copy, value: copy, brief: "The node with its copy granted it, and could take over at once.", stability: development }
            - { id: node, value: node, brief: "It had the lease of its own node, which had to end first.", stability: development }
      - id: blixard.vm.wait_reason
        stability: development
        brief: What a VM waits for.
        type:
          members:
            - { id: scheduler, value: scheduler, brief: The leader has not looked at the request yet., stability: development }
            - { id: suitable_node, value: suitable_node, brief: No node was suitable., stability: development }
            - { id: node, value: node, brief: Its node has not begun with the assignment yet., stability: development }
            - { id: volume, value: volume, brief: One of its volumes is not on its node yet., stability: development }
            - { id: launch_slot, value: launch_slot, brief: "The node launches other guests, or must renew its lease first.", stability: development }
            - { id: free_cpu, value: free_cpu, brief: Other guests from templates begin on all CPUs of the host., stability: development }
            - { id: restart_delay, value: restart_delay, brief: The delay between the end of its guest and the next start., stability: development }
      - id: blixard.vm.phase
        stability: development
        brief: Phase of starting a VM.
        type:
          members:
            - { id: placement, value: placement, brief: From the stored intent to the assignment., stability: development }
            - { id: image, value: image, brief: The node prepares the files of the image., stability: development }
            - { id: disks, value: disks, brief: The disks are created., stability: development }
            - { id: network, value: network, brief: Ports and network interfaces are created., stability: development }
            - { id: vmm_spawn, value: vmm_spawn, brief: From the hypervisor's start until it answers., stability: development }
            - { id: kernel_boot, value: kernel_boot, brief: From the first virtual CPU cycle to the guest's init., stability: development }
            - { id: guest_init, value: guest_init, brief: From the guest's init to its agent., stability: development }
            - { id: guest_ready, value: guest_ready, brief: From the start of the guest's agent until it reports that the guest is ready., stability: development }
      - id: blixard.vm.exit_cause
        stability: development
        brief: Why a guest ended.
        type:
          members:
            - { id: shutdown, value: shutdown, brief: The guest powered off., stability: development }
            - { id: completed, value: completed, brief: The program of a container image ended with exit code 0., stability: development }
            - { id: program_failed, value: program_failed, brief: The program ended with another exit code or by a signal., stability: development }
            - { id: out_of_memory, value: out_of_memory, brief: The guest's kernel killed the program for lack of memory., stability: development }
            - { id: reboot, value: reboot, brief: The guest rebooted., stability: development }
            - { id: reboot_loop, value: reboot_loop, brief: "The guest rebooted again, after several reboots in a short time.", stability: development }
            - { id: panic, value: panic, brief: The guest's kernel panicked., stability: development }
            - { id: boot_panic, value: boot_panic, brief: The guest's kernel panicked before it ran anything of the guest., stability: development }
            - { id: no_bootable_device, value: no_bootable_device, brief: The firmware found nothing to boot., stability: development }
            - { id: crash, value: crash, brief: The hypervisor ended by itself with an error., stability: development }
            - { id: killed, value: killed, brief: A signal ended the hypervisor., stability: development }
            - { id: host_out_of_memory, value: host_out_of_memory, brief: The host's kernel killed the hypervisor for lack of memory., stability: development }
            - { id: watchdog, value: watchdog, brief: The guest's watchdog expired., stability: development }
            - { id: boot_timeout, value: boot_timeout, brief: The guest was not ready in time., stability: development }
            - { id: liveness_failed, value: liveness_failed, brief: The guest failed its liveness check for too long., stability: development }
            - { id: guardian_lost, value: guardian_lost, brief: The guardian died and its guests with it., stability: development }
            - { id: guardian_stopped, value: guardian_stopped, brief: The guardian was stopped and shut its guests down., stability: development }
            - { id: host_shutdown, value: host_shutdown, brief: The machine was shut down in an orderly way., stability: development }
            - { id: host_rebooted, value: host_rebooted, brief: The machine was restarted., stability: development }
            - { id: fenced, value: fenced, brief: The node had lost contact with the cluster., stability: development }
            - { id: outer_vm_left, value: outer_vm_left, brief: The VM in which the program ran has ended or moved., stability: development }
            - { id: start_failed, value: start_failed, brief: The hypervisor did not start., stability: development }
      - id: blixard.vm.liveness
        stability: development
        brief: What follows from a failed probe of a liveness check.
        type:
          members:
            - { id: starting, value: starting, brief: The program still has time to start., stability: development }
            - { id: failing, value: failing, brief: The guest is ended if this goes on., stability: development }
            - { id: excused, value: excused, brief: The host is to blame., stability: development }
            - { id: waiting, value: waiting, brief: The VM's group holds its restart back., stability: development }
            - { id: hung, value: hung, brief: The node ends the guest., stability: development }
      - id: blixard.vm.freeze_outcome
        stability: development
        brief: How the freeze of a guest was over.
        type:
          members:
            - { id: thawed, value: thawed, brief: The guest continued., stability: development }
            - { id: ended, value: ended, brief: The guest was ended without a thaw., stability: development }
      - id: blixard.vm.disk_fault
        stability: development
        brief: Why the host could not write to a disk of the guest.
        type:
          members:
            - { id: disk_full, value: disk_full, brief: There was no space left., stability: development }
            - { id: disk_error, value: disk_error, brief: The write failed for another reason., stability: development }
      - id: blixard.vm.exit_code
        type: int
        stability: development
        brief: Exit code of the program of a container image.
        examples: [0, 1]
      - id: blixard.vm.exit_signal
        type: string
        stability: development
        brief: Signal that ended the program of a container image.
        examples: ["SIGKILL"]
      - id: blixard.vm.readiness
        stability: development
        brief: Source that reported that the VM runs.
        type:
          members:
            - { id: guest, value: guest, brief: The guest's agent reported it., stability: development }
            - { id: unchecked, value: unchecked, brief: The guest's agent has given up a ready command., stability: development }
            - { id: ssh, value: ssh, brief: The guest's ssh server can be reached., stability: development }
            - { id: qemu_agent, value: qemu_agent, brief: The QEMU guest agent answers., stability: development }
            - { id: port, value: port, brief: The port that the user named accepts connections., stability: development }
            - { id: hypervisor, value: hypervisor, brief: The hypervisor runs a guest that does not report., stability: development }
      - id: blixard.vm.vcpu_count
        type: int
        stability: development
        brief: Virtual CPUs of the VM.
        examples: [2]
      - id: blixard.vm.memory_size
        type: int
        stability: development
        brief: Memory of the VM in bytes.
        examples: [268435456]
      - id: blixard.vm.sent_size
        type: int
        stability: development
        brief: Bytes that two nodes exchanged until a copy of the VM's disks was complete, without the guest's own writes.
        examples: [10747904]
      - id: blixard.vm.disk_count
        type: int
        stability: development
        brief: Additional disks of the VM.
        examples: [1]
      - id: blixard.vm.disk_name
        type: string
        stability: development
        brief: Name of a disk of the VM.
        examples: ["root", "data"]
      - id: blixard.vm.network_kind
        stability: development
        brief: Network type of the VM.
        type:
          members:
            - { id: none, value: none, brief: There is no network., stability: development }
            - { id: user, value: user, brief: "User-mode networking with published ports.", stability: development }
            - { id: bridge, value: bridge, brief: A bridge of the host., stability: development }
            - { id: private, value: private, brief: A private network of the cluster., stability: development }
      - id: blixard.vm.generation
        type: int
        stability: development
        brief: Version of the requested state. It increases with every change by a user.
        examples: [3]
      - id: blixard.vm.restart_count
        type: int
        stability: development
        brief: Restarts since the VM was last asked to run.
        examples: [2]
      - id: blixard.vm.restart_policy
        stability: development
        brief: What happens when the guest ends.
        type:
          members:
            - { id: never, value: never, brief: It stays stopped., stability: development }
            - { id: on_failure, value: on-failure, brief: It is restarted unless it powered off., stability: development }
            - { id: always, value: always, brief: It is restarted., stability: development }
      - id: blixard.vm.restart_delay
        type: double
        stability: development
        brief: Seconds until the restart.
        examples: [1.5]
      - id: blixard.vm.stop_forced
        type: boolean
        stability: development
        brief: Whether the guest was stopped by force.
      - id: blixard.vm.memory_state
        stability: development
        brief: Source of the memory value.
        type:
          members:
            - { id: resident, value: resident, brief: Memory of the host that the hypervisor uses., stability: development }
            - { id: guest_used, value: guest_used, brief: "Used memory, as reported by the guest.", stability: development }
            - { id: guest_available, value: guest_available, brief: "Available memory, as reported by the guest.", stability: development }
      - id: blixard.vm.published_ports
        type: string
        stability: development
        brief: Ports published on the host, as `host:port->guest port/protocol`, joined by commas.
        examples: ["127.0.0.1:8080->80/tcp"]
