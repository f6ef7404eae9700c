// Generated from telemetry/registry by scripts/generate.ts. Do not edit.

/** Every attribute that Blixard may put on a signal, by its name. */
export const attributes = {
  "blixard.operation.id": {
    type: "string",
    brief: "ID of an operation that a user requested. A repeated request with the same ID is the same operation."
  },
  "blixard.error.code": {
    type: "string",
    brief: "Code of the error, from Blixard's table of errors."
  },
  "blixard.error.hint": {
    type: "string",
    brief: "What to do next about the error."
  },
  "blixard.link.relation": {
    type: "string",
    brief: "Reason for a link between two spans."
  },
  "blixard.cli.command": {
    type: "string",
    brief: "The command, without its arguments."
  },
  "blixard.cli.exit_code": {
    type: "int",
    brief: "Exit code of the command."
  },
  "blixard.grpc.rejection_reason": {
    type: "string",
    brief: "Why a call was refused before its handler ran.",
    values: [
      "auth",
      "rate_limit",
      "overload",
      "invalid",
      "shutting_down"
    ]
  },
  "blixard.grpc.listener": {
    type: "string",
    brief: "Listener that received the call.",
    values: [
      "unix",
      "tcp"
    ]
  },
  "blixard.image.name": {
    type: "string",
    brief: "Name of the image."
  },
  "blixard.image.digest": {
    type: "string",
    brief: "Digest of the image's manifest."
  },
  "blixard.image.size": {
    type: "int",
    brief: "Bytes of the image's files."
  },
  "blixard.image.chunk_count": {
    type: "int",
    brief: "Chunks of the image."
  },
  "blixard.image.cache_result": {
    type: "string",
    brief: "Whether the assembled files already existed.",
    values: [
      "hit",
      "miss"
    ]
  },
  "blixard.image.storage_kind": {
    type: "string",
    brief: "What the space is used for.",
    values: [
      "chunks",
      "files"
    ]
  },
  "blixard.node.id": {
    type: "string",
    brief: "ID of the node."
  },
  "blixard.node.state": {
    type: "string",
    brief: "State of the node.",
    values: [
      "starting",
      "ready",
      "stopping"
    ]
  },
  "blixard.node.resource": {
    type: "string",
    brief: "Resource of the node.",
    values: [
      "cpu",
      "memory",
      "disk",
      "io"
    ]
  },
  "blixard.node.pressure_kind": {
    type: "string",
    brief: "Whether some or all tasks were waiting.",
    values: [
      "some",
      "full"
    ]
  },
  "blixard.node.pressure_window": {
    type: "string",
    brief: "Window over which the share is averaged.",
    values: [
      "10s",
      "60s",
      "300s"
    ]
  },
  "blixard.node.start_duration": {
    type: "double",
    brief: "Time from the start of the process until the node was ready."
  },
  "blixard.node.moved_vm_count": {
    type: "int",
    brief: "VMs that start on other nodes because theirs was lost."
  },
  "blixard.node.adopted_count": {
    type: "int",
    brief: "Running machines that were kept."
  },
  "blixard.node.exited_count": {
    type: "int",
    brief: "Machines that had ended."
  },
  "blixard.certificate.role": {
    type: "string",
    brief: "What the certificate is for.",
    values: [
      "metrics_server",
      "metrics_client_ca",
      "otlp_client",
      "otlp_ca",
      "store_client",
      "node",
      "peer",
      "store_ca"
    ]
  },
  "blixard.peer.state": {
    type: "string",
    brief: "State of the connection to another node.",
    values: [
      "connected",
      "connecting",
      "suspect",
      "down"
    ]
  },
  "blixard.peer.node_id": {
    type: "string",
    brief: "ID of the other node."
  },
  "blixard.peer.port.state": {
    type: "string",
    brief: "Whether a published port of a VM on another node answers on this node.",
    values: [
      "listening",
      "unavailable"
    ]
  },
  "blixard.raft.index_type": {
    type: "string",
    brief: "Type of the log position.",
    values: [
      "committed",
      "applied"
    ]
  },
  "blixard.raft.member_role": {
    type: "string",
    brief: "Role of a member.",
    values: [
      "voter",
      "learner"
    ]
  },
  "blixard.raft.member_health": {
    type: "string",
    brief: "Whether a member answers.",
    values: [
      "healthy",
      "unhealthy"
    ]
  },
  "blixard.raft.storage_state": {
    type: "string",
    brief: "How the space in the member's database is used.",
    values: [
      "in_use",
      "free"
    ]
  },
  "blixard.raft.peer.node_id": {
    type: "string",
    brief: "Node of the other member."
  },
  "blixard.runtime.driver": {
    type: "string",
    brief: "Hypervisor that runs the guests.",
    values: [
      "qemu",
      "simulated"
    ]
  },
  "blixard.runtime.accelerator": {
    type: "string",
    brief: "How the CPU instructions of guests are executed.",
    values: [
      "kvm",
      "tcg",
      "none"
    ]
  },
  "blixard.runtime.accelerator_reason": {
    type: "string",
    brief: "Reason for the choice of the accelerator."
  },
  "blixard.runtime.machine_type": {
    type: "string",
    brief: "Machine type of the hypervisor."
  },
  "blixard.runtime.hypervisor_version": {
    type: "string",
    brief: "Version of the hypervisor."
  },
  "blixard.guardian.adopted": {
    type: "boolean",
    brief: "Whether a guardian of an earlier daemon was found and kept."
  },
  "blixard.guest.boot_id": {
    type: "string",
    brief: "Boot ID of the guest's kernel."
  },
  "blixard.guest.uptime": {
    type: "double",
    brief: "Seconds since the guest's kernel started, by its own clock, when it reported."
  },
  "blixard.guest.mark": {
    type: "string",
    brief: "Boot milestone of the guest at which the span ends."
  },
  "blixard.guest.replaced_boot": {
    type: "double",
    brief: "Seconds that the boot of a template's guest took. The guest continues from the template instead."
  },
  "blixard.guest.clock_offset": {
    type: "double",
    brief: "Offset in seconds between the guest's clock and the host's clock, which is added to the guest's timestamps."
  },
  "blixard.scheduler.outcome": {
    type: "string",
    brief: "Result of the placement.",
    values: [
      "placed",
      "pending",
      "conflict"
    ]
  },
  "blixard.scheduler.refusal": {
    type: "string",
    brief: "Reason why no node was suitable.",
    values: [
      "no_nodes",
      "not_alive",
      "cordoned",
      "insufficient_vcpus",
      "insufficient_memory",
      "insufficient_disk",
      "too_many_vms",
      "leaving",
      "constraint",
      "affinity",
      "anti_affinity",
      "port_taken",
      "missing_address"
    ]
  },
  "blixard.scheduler.candidate_count": {
    type: "int",
    brief: "Number of nodes that the scheduler considered."
  },
  "blixard.scheduler.attempt": {
    type: "int",
    brief: "Number of the attempt, starting with 1."
  },
  "blixard.scheduler.reconciler": {
    type: "string",
    brief: "Name of a control loop."
  },
  "blixard.store.kind": {
    type: "string",
    brief: "Type of the store.",
    values: [
      "embedded",
      "external",
      "remote",
      "memory"
    ]
  },
  "blixard.store.revision": {
    type: "int",
    brief: "Revision of the store."
  },
  "blixard.store.member_id": {
    type: "string",
    brief: "ID of a consensus member."
  },
  "blixard.store.leader_id": {
    type: "string",
    brief: "ID of the member that leads."
  },
  "blixard.store.succeeded": {
    type: "boolean",
    brief: "Whether the conditions of a transaction were met."
  },
  "blixard.store.operation_count": {
    type: "int",
    brief: "Operations in a transaction."
  },
  "blixard.store.entry_count": {
    type: "int",
    brief: "Entries that were read."
  },
  "blixard.telemetry.baggage_drop_reason": {
    type: "string",
    brief: "Reason why a baggage entry was not passed on.",
    values: [
      "untrusted",
      "malformed",
      "not_allowed",
      "limit"
    ]
  },
  "blixard.telemetry.attribute": {
    type: "string",
    brief: "Key of an attribute."
  },
  "blixard.audit.action": {
    type: "string",
    brief: "Action, as the name of the API method."
  },
  "blixard.audit.caller": {
    type: "string",
    brief: "Caller: the owner of the node's socket or token, a user, or a node."
  },
  "blixard.audit.outcome": {
    type: "string",
    brief: "Result of the call.",
    values: [
      "accepted",
      "denied"
    ]
  },
  "blixard.audit.subject": {
    type: "string",
    brief: "Target of the call, as the caller named it."
  },
  "blixard.audit.detail": {
    type: "string",
    brief: "New value, if it is a single word."
  },
  "blixard.telemetry.gap.from": {
    type: "string",
    brief: "Time at which the destination started to fail, in ISO 8601."
  },
  "blixard.telemetry.gap.to": {
    type: "string",
    brief: "Time at which the destination worked again, in ISO 8601."
  },
  "blixard.telemetry.gap.lost": {
    type: "int",
    brief: "Spans, metric points or log records that were lost during the outage. Data that waits on disk is not lost."
  },
  "blixard.telemetry.canary_id": {
    type: "string",
    brief: "ID of a diagnosis, the same on its span, metric and log."
  },
  "blixard.telemetry.format": {
    type: "string",
    brief: "Format of a scrape.",
    values: [
      "openmetrics",
      "prometheus_text",
      "prometheus_protobuf"
    ]
  },
  "blixard.telemetry.group": {
    type: "string",
    brief: "Group of metrics that the node collects together."
  },
  "blixard.telemetry.metric": {
    type: "string",
    brief: "Name of a metric."
  },
  "blixard.telemetry.rejection_reason": {
    type: "string",
    brief: "Reason why a scrape was refused or interrupted.",
    values: [
      "busy",
      "timeout",
      "aborted",
      "stalled",
      "auth"
    ]
  },
  "blixard.telemetry.drop_reason": {
    type: "string",
    brief: "Reason why a measurement was rejected.",
    values: [
      "negative",
      "not_finite",
      "type"
    ]
  },
  "blixard.telemetry.destination": {
    type: "string",
    brief: "Destination of exported telemetry, without credentials."
  },
  "blixard.telemetry.signal": {
    type: "string",
    brief: "Kind of telemetry.",
    values: [
      "traces",
      "metrics",
      "logs"
    ]
  },
  "blixard.telemetry.destination_state": {
    type: "string",
    brief: "State of a destination for one signal.",
    values: [
      "starting",
      "ok",
      "failing",
      "unsupported"
    ]
  },
  "blixard.telemetry.item_count": {
    type: "int",
    brief: "Number of affected items."
  },
  "blixard.vm.id": {
    type: "string",
    brief: "ID of the VM, never reused."
  },
  "blixard.vm.name": {
    type: "string",
    brief: "Name of the VM, unique while it exists."
  },
  "blixard.vm.instance_id": {
    type: "string",
    brief: "ID of one run of the guest. Every start has a new ID."
  },
  "blixard.vm.state": {
    type: "string",
    brief: "State of the VM.",
    values: [
      "pending",
      "scheduled",
      "preparing",
      "starting",
      "running",
      "stopping",
      "stopped",
      "paused",
      "migrating",
      "failed",
      "lost"
    ]
  },
  "blixard.vm.previous_state": {
    type: "string",
    brief: "State of the VM before the change.",
    values: [
      "pending",
      "scheduled",
      "preparing",
      "starting",
      "running",
      "stopping",
      "stopped",
      "paused",
      "migrating",
      "failed",
      "lost"
    ]
  },
  "blixard.vm.state_reason": {
    type: "string",
    brief: "Machine-readable reason for the state, from a fixed list."
  },
  "blixard.vm.operation": {
    type: "string",
    brief: "Operation that a user requested or that the node started by itself.",
    values: [
      "create",
      "adopt",
      "start",
      "stop",
      "restart",
      "pause",
      "resume",
      "suspend",
      "update",
      "migrate",
      "delete",
      "recover",
      "reboot"
    ]
  },
  "blixard.snapshot.name": {
    type: "string",
    brief: "Name of a snapshot of a VM's disks."
  },
  "blixard.snapshot.operation": {
    type: "string",
    brief: "What happened to the snapshot.",
    values: [
      "create",
      "restore",
      "delete"
    ]
  },
  "blixard.vm.target_node": {
    type: "string",
    brief: "ID of the node to which the VM moves."
  },
  "blixard.vm.phase": {
    type: "string",
    brief: "Phase of starting a VM.",
    values: [
      "placement",
      "image",
      "disks",
      "network",
      "vmm_spawn",
      "kernel_boot",
      "guest_init",
      "guest_ready"
    ]
  },
  "blixard.vm.exit_cause": {
    type: "string",
    brief: "Why a guest ended.",
    values: [
      "shutdown",
      "completed",
      "program_failed",
      "out_of_memory",
      "reboot",
      "reboot_loop",
      "panic",
      "boot_panic",
      "no_bootable_device",
      "crash",
      "killed",
      "boot_timeout",
      "guardian_lost",
      "host_rebooted",
      "fenced",
      "start_failed"
    ]
  },
  "blixard.vm.disk_fault": {
    type: "string",
    brief: "Why the host could not write to a disk of the guest.",
    values: [
      "disk_full",
      "disk_error"
    ]
  },
  "blixard.vm.exit_code": {
    type: "int",
    brief: "Exit code of the program of a container image."
  },
  "blixard.vm.exit_signal": {
    type: "string",
    brief: "Signal that ended the program of a container image."
  },
  "blixard.vm.readiness": {
    type: "string",
    brief: "Source that reported that the VM runs.",
    values: [
      "guest",
      "ssh",
      "qemu_agent",
      "port",
      "hypervisor"
    ]
  },
  "blixard.vm.vcpu_count": {
    type: "int",
    brief: "Virtual CPUs of the VM."
  },
  "blixard.vm.memory_size": {
    type: "int",
    brief: "Memory of the VM in bytes."
  },
  "blixard.vm.disk_count": {
    type: "int",
    brief: "Additional disks of the VM."
  },
  "blixard.vm.disk_name": {
    type: "string",
    brief: "Name of a disk of the VM."
  },
  "blixard.vm.network_kind": {
    type: "string",
    brief: "Network type of the VM.",
    values: [
      "none",
      "user",
      "bridge"
    ]
  },
  "blixard.vm.generation": {
    type: "int",
    brief: "Version of the requested state. It increases with every change by a user."
  },
  "blixard.vm.restart_count": {
    type: "int",
    brief: "Restarts since the VM was last asked to run."
  },
  "blixard.vm.restart_policy": {
    type: "string",
    brief: "What happens when the guest ends.",
    values: [
      "never",
      "on-failure",
      "always"
    ]
  },
  "blixard.vm.restart_delay": {
    type: "double",
    brief: "Seconds until the restart."
  },
  "blixard.vm.stop_forced": {
    type: "boolean",
    brief: "Whether the guest was stopped by force."
  },
  "blixard.vm.memory_state": {
    type: "string",
    brief: "Source of the memory value.",
    values: [
      "resident",
      "guest_used",
      "guest_available"
    ]
  },
  "blixard.vm.published_ports": {
    type: "string",
    brief: "Ports published on the host, as `host:port->guest port/protocol`, joined by commas."
  },
  baggage: {
    type: "string",
    brief: "Baggage entry with this key, if the configuration lists it (`observability.context.baggage_attributes`). Never on metrics.",
    template: true
  },
  "db.system.name": {
    type: "string",
    brief: "The database, which is `etcd`."
  },
  "db.operation.name": {
    type: "string",
    brief: "Operation on the store.",
    values: [
      "range",
      "put",
      "delete_range",
      "txn",
      "compact",
      "watch",
      "lease_grant",
      "lease_revoke",
      "lease_keep_alive",
      "lease_time_to_live",
      "status",
      "member_list",
      "defragment",
      "alarm"
    ]
  },
  "db.collection.name": {
    type: "string",
    brief: "Kind of the records."
  },
  "db.response.status_code": {
    type: "string",
    brief: "Name of the status code of a call that failed."
  },
  "db.operation.batch.size": {
    type: "int",
    brief: "Operations in a transaction of two or more."
  },
  "error.type": {
    type: "string",
    brief: "Class of the error, from a small set of values."
  },
  "exception.type": {
    type: "string",
    brief: "Type of the exception, which is the code of a Blixard or system error, otherwise the class."
  },
  "exception.message": {
    type: "string",
    brief: "Message of the exception."
  },
  "exception.stacktrace": {
    type: "string",
    brief: "Stack trace of the exception. Absent if the error code is sufficient, for example after a configuration error."
  },
  "server.address": {
    type: "string",
    brief: "Domain name, address or Unix socket of the server."
  },
  "server.port": {
    type: "int",
    brief: "Port of the server."
  },
  "client.address": {
    type: "string",
    brief: "Address of the client."
  },
  "client.port": {
    type: "int",
    brief: "Port of the client."
  },
  "network.transport": {
    type: "string",
    brief: "Transport protocol.",
    values: [
      "tcp",
      "unix"
    ]
  },
  "network.peer.address": {
    type: "string",
    brief: "Address of the peer."
  },
  "network.peer.port": {
    type: "int",
    brief: "Port of the peer."
  },
  "network.protocol.version": {
    type: "string",
    brief: "Version of the protocol."
  },
  "network.io.direction": {
    type: "string",
    brief: "Direction.",
    values: [
      "transmit",
      "receive"
    ]
  },
  "network.interface.name": {
    type: "string",
    brief: "Name of the network interface."
  },
  "url.scheme": {
    type: "string",
    brief: "Scheme of the URL."
  },
  "cpu.mode": {
    type: "string",
    brief: "What a processor spent its time on.",
    values: [
      "user",
      "system",
      "nice",
      "idle",
      "iowait",
      "interrupt",
      "steal"
    ]
  },
  "disk.io.direction": {
    type: "string",
    brief: "Direction.",
    values: [
      "read",
      "write"
    ]
  },
  "http.request.method": {
    type: "string",
    brief: "Method; `_OTHER` if it is not a standard one.",
    values: [
      "GET",
      "HEAD",
      "POST",
      "PUT",
      "DELETE",
      "CONNECT",
      "OPTIONS",
      "TRACE",
      "PATCH",
      "_OTHER"
    ]
  },
  "http.route": {
    type: "string",
    brief: "Route that matched the request."
  },
  "http.response.status_code": {
    type: "int",
    brief: "Status code of the response."
  },
  "nodejs.eventloop.state": {
    type: "string",
    brief: "The state of event loop time.",
    values: [
      "active",
      "idle"
    ]
  },
  "v8js.gc.type": {
    type: "string",
    brief: "The type of garbage collection.",
    values: [
      "major",
      "minor",
      "incremental",
      "weakcb"
    ]
  },
  "v8js.heap.space.name": {
    type: "string",
    brief: "The name of the space type of heap memory."
  },
  "otel.component.type": {
    type: "string",
    brief: "Type of the component."
  },
  "otel.component.name": {
    type: "string",
    brief: "Name of the component, unique in this process."
  },
  "otel.span.sampling_result": {
    type: "string",
    brief: "The result value of the sampler for this span.",
    values: [
      "DROP",
      "RECORD_ONLY",
      "RECORD_AND_SAMPLE"
    ]
  },
  "otel.span.parent.origin": {
    type: "string",
    brief: "Whether the span has a parent, and where.",
    values: [
      "none",
      "local",
      "remote"
    ]
  },
  "otel.metric.overflow": {
    type: "boolean",
    brief: "Marks the overflow series, which combines all measurements beyond a metric's limit."
  },
  "process.pid": {
    type: "int",
    brief: "ID of the process."
  },
  "process.parent_pid": {
    type: "int",
    brief: "ID of the parent process."
  },
  "process.creation.time": {
    type: "string",
    brief: "Start time of the process."
  },
  "process.command": {
    type: "string",
    brief: "The script, without its arguments, which may contain secrets."
  },
  "process.owner": {
    type: "string",
    brief: "Name of the user that runs the process."
  },
  "process.executable.name": {
    type: "string",
    brief: "Name of the program."
  },
  "process.runtime.description": {
    type: "string",
    brief: "Description of the runtime."
  },
  "process.exit.code": {
    type: "int",
    brief: "Exit code of the process."
  },
  "process.executable.path": {
    type: "string",
    brief: "Path of the program."
  },
  "process.runtime.name": {
    type: "string",
    brief: "Name of the runtime."
  },
  "process.runtime.version": {
    type: "string",
    brief: "Version of the runtime."
  },
  "process.context_switch.type": {
    type: "string",
    brief: "Whether the process gave up the processor voluntarily.",
    values: [
      "voluntary",
      "involuntary"
    ]
  },
  "service.name": {
    type: "string",
    brief: "Name of the service: as configured for nodes (default: `blixard`), `blixard-cli` for commands, `blixard-guest` for guests."
  },
  "service.namespace": {
    type: "string",
    brief: "The cluster's name."
  },
  "service.version": {
    type: "string",
    brief: "Version of Blixard."
  },
  "service.instance.id": {
    type: "string",
    brief: "ID of the instance. For a node, it is derived from the cluster and the node's name; for a guest, from the VM's ID. Both never change. Each run of a command has a new one."
  },
  "deployment.environment.name": {
    type: "string",
    brief: "Name of the environment, as configured."
  },
  "telemetry.sdk.name": {
    type: "string",
    brief: "The name `blixard`, because Blixard does not use an OpenTelemetry SDK."
  },
  "telemetry.sdk.language": {
    type: "string",
    brief: "Programming language."
  },
  "telemetry.sdk.version": {
    type: "string",
    brief: "Version of Blixard."
  },
  "host.id": {
    type: "string",
    brief: "ID of the machine, or the cloud's ID for it. For guests, the ID of the VM."
  },
  "host.name": {
    type: "string",
    brief: "Name of the machine, or of the VM."
  },
  "host.arch": {
    type: "string",
    brief: "Architecture of the processor."
  },
  "host.type": {
    type: "string",
    brief: "The cloud's name for the type of the machine."
  },
  "os.type": {
    type: "string",
    brief: "Type of the operating system."
  },
  "os.name": {
    type: "string",
    brief: "Name of the distribution."
  },
  "os.version": {
    type: "string",
    brief: "Release of the kernel."
  },
  "os.build_id": {
    type: "string",
    brief: "Build of the kernel."
  },
  "os.description": {
    type: "string",
    brief: "Name and version of the distribution."
  },
  "container.id": {
    type: "string",
    brief: "ID of the container."
  },
  "container.runtime.name": {
    type: "string",
    brief: "Software that runs the container."
  },
  "cloud.provider": {
    type: "string",
    brief: "Provider of the cloud."
  },
  "cloud.platform": {
    type: "string",
    brief: "Platform of the cloud."
  },
  "cloud.region": {
    type: "string",
    brief: "Region of the cloud."
  },
  "cloud.account.id": {
    type: "string",
    brief: "Account, project or subscription."
  },
  "cloud.resource_id": {
    type: "string",
    brief: "The provider's name of the resource."
  },
  "k8s.cluster.name": {
    type: "string",
    brief: "Name of the Kubernetes cluster."
  },
  "k8s.namespace.name": {
    type: "string",
    brief: "Namespace of the pod."
  },
  "k8s.node.name": {
    type: "string",
    brief: "Name of the Kubernetes node."
  },
  "k8s.pod.name": {
    type: "string",
    brief: "Name of the pod."
  },
  "k8s.pod.uid": {
    type: "string",
    brief: "ID of the pod."
  },
  "k8s.container.name": {
    type: "string",
    brief: "Name of the container in the pod."
  },
  "k8s.deployment.name": {
    type: "string",
    brief: "Name of the deployment."
  },
  "rpc.system.name": {
    type: "string",
    brief: "Protocol of the call.",
    values: [
      "grpc",
      "connectrpc"
    ]
  },
  "rpc.method": {
    type: "string",
    brief: "Full name of the method; `_OTHER` if it does not exist."
  },
  "rpc.method_original": {
    type: "string",
    brief: "The method that the caller requested, if it does not exist."
  },
  "rpc.status_code": {
    type: "string",
    brief: "Name of the status code."
  },
  "system.device.name": {
    type: "string",
    brief: "Name of a disk or network interface."
  },
  "system.memory.state": {
    type: "string",
    brief: "What memory is used for.",
    values: [
      "used",
      "free",
      "buffers",
      "cached"
    ]
  },
  "system.paging.state": {
    type: "string",
    brief: "State of swap space.",
    values: [
      "used",
      "free"
    ]
  },
  "system.paging.direction": {
    type: "string",
    brief: "Direction of paging.",
    values: [
      "in",
      "out"
    ]
  },
  "system.paging.fault.type": {
    type: "string",
    brief: "Kind of page fault.",
    values: [
      "major",
      "minor"
    ]
  },
  "system.filesystem.state": {
    type: "string",
    brief: "State of a file system's space.",
    values: [
      "used",
      "free",
      "reserved"
    ]
  },
  "system.filesystem.type": {
    type: "string",
    brief: "Type of the file system."
  },
  "system.filesystem.mode": {
    type: "string",
    brief: "Mode of the file system."
  },
  "system.filesystem.mountpoint": {
    type: "string",
    brief: "Where the file system is mounted."
  }
} as const;
