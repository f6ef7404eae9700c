// Generated from telemetry/registry by scripts/generate.ts. Do not edit.
import { attributes } from "./attributes.ts";

/** The API validates a request about backups and stores its job. */
export const backupAdmit = {
  name: "backup.admit",
  kind: "internal",
  brief: "The API validates a request about backups and stores its job.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.backup.job.kind": { type: "string", requirement: "recommended", values: attributes["blixard.backup.job.kind"].values },
    "blixard.backup.job.id": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.store.revision": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A policy asks for a backup of one VM, or of a volume in its place. It is the root of the trace. */
export const backupSchedule = {
  name: "backup.schedule",
  kind: "internal",
  brief: "A policy asks for a backup of one VM, or of a volume in its place. It is the root of the trace.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.policy": { type: "string", requirement: "required" },
  },
} as const;

/** The leader runs a job. After a change of leader, a second span continues it. */
export const backupJob = {
  name: "backup.job",
  kind: "internal",
  brief: "The leader runs a job. After a change of leader, a second span continues it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.job.id": { type: "string", requirement: "required" },
    "blixard.backup.job.kind": { type: "string", requirement: "required", values: attributes["blixard.backup.job.kind"].values },
    "blixard.backup.target": { type: "string", requirement: "required" },
    "blixard.backup.id": { type: "string", requirement: "recommended" },
    "blixard.backup.policy": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.vm.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A node moves the disks of a VM, or a detached volume, to the target, or from there. */
export const backupTransfer = {
  name: "backup.transfer",
  kind: "internal",
  brief: "A node moves the disks of a VM, or a detached volume, to the target, or from there.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "conditionally_required" },
    "blixard.vm.name": { type: "string", requirement: "conditionally_required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.id": { type: "string", requirement: "required" },
    "blixard.node.id": { type: "string", requirement: "required" },
    "blixard.backup.read_size": { type: "int", requirement: "recommended" },
    "blixard.backup.added_size": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node takes hold of all disks at one moment. File systems are frozen only during this span. */
export const backupHold = {
  name: "backup.hold",
  kind: "internal",
  brief: "The node takes hold of all disks at one moment. File systems are frozen only during this span.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "required" },
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A transfer deals with the next tenth of its data, or with more. */
export const backupProgress = {
  name: "backup.progress",
  kind: "internal",
  brief: "A transfer deals with the next tenth of its data, or with more.",
  attributes: {
    "blixard.backup.done_size": { type: "int", requirement: "required" },
    "blixard.backup.size": { type: "int", requirement: "required" },
  },
} as const;

/** A guest waited on a connection that uses TLS or an unknown protocol. */
export const vmConnection = {
  name: "vm.connection",
  kind: "client",
  brief: "A guest waited on a connection that uses TLS or an unknown protocol.",
  attributes: {
    "blixard.call.phase": { type: "string", requirement: "required" },
    "network.protocol.name": { type: "string", requirement: "required" },
    "server.address": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
    "db.system.name": { type: "string", requirement: "recommended" },
    "blixard.call.callee": { type: "string", requirement: "recommended" },
    "blixard.call.parent": { type: "string", requirement: "recommended", values: attributes["blixard.call.parent"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The leader tries to get a certificate by ACME. */
export const certificateOrder = {
  name: "certificate.order",
  kind: "internal",
  brief: "The leader tries to get a certificate by ACME.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.certificate.name": { type: "string", requirement: "required" },
    "blixard.certificate.order.reason": { type: "string", requirement: "required", values: attributes["blixard.certificate.order.reason"].values },
    "blixard.certificate.order.result": { type: "string", requirement: "recommended", values: attributes["blixard.certificate.order.result"].values },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** One step of an order. The span has its name, such as `acme.validate`. */
export const acmeStep = {
  name: "acme.step",
  kind: "internal",
  brief: "One step of an order. The span has its name, such as `acme.validate`.",
  attributes: {
    "blixard.certificate.order.step": { type: "string", requirement: "required", values: attributes["blixard.certificate.order.step"].values },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A CLI command loads its code, reads its options and finds the node. */
export const cliStart = {
  name: "cli.start",
  kind: "internal",
  brief: "A CLI command loads its code, reads its options and finds the node.",
  attributes: {},
} as const;

/** A CLI command finds or downloads the files of an image, and computes their checksums. */
export const cliFetch = {
  name: "cli.fetch",
  kind: "internal",
  brief: "A CLI command finds or downloads the files of an image, and computes their checksums.",
  attributes: {},
} as const;

/** A CLI command, from start to end. It is the root span of its trace. */
export const cliCommand = {
  name: "cli.command",
  kind: "client",
  brief: "A CLI command, from start to end. It is the root span of its trace.",
  attributes: {
    "blixard.cli.command": { type: "string", requirement: "required" },
    "blixard.cli.exit_code": { type: "int", requirement: "recommended" },
    "blixard.cli.dropped_span_count": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A database has said what it did during a slow call, which is the parent of this span. */
export const dbActivity = {
  name: "db.activity",
  kind: "internal",
  brief: "A database has said what it did during a slow call, which is the parent of this span.",
  attributes: {
    "db.system.name": { type: "string", requirement: "required" },
    "db.query.text": { type: "string", requirement: "conditionally_required" },
    "blixard.db.wait.type": { type: "string", requirement: "conditionally_required", values: attributes["blixard.db.wait.type"].values },
    "blixard.db.lock.holder": { type: "string", requirement: "recommended" },
    "blixard.db.lock.statement": { type: "string", requirement: "recommended" },
  },
} as const;

/** The files of an image are received, verified and stored in chunks. */
export const imageImport = {
  name: "image.import",
  kind: "internal",
  brief: "The files of an image are received, verified and stored in chunks.",
  attributes: {
    "blixard.image.name": { type: "string", requirement: "required" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "blixard.image.size": { type: "int", requirement: "recommended" },
    "blixard.image.chunk_count": { type: "int", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** An image is deleted. */
export const imageDelete = {
  name: "image.delete",
  kind: "internal",
  brief: "An image is deleted.",
  attributes: {
    "blixard.image.name": { type: "string", requirement: "required" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The chunks of an image are assembled into files and verified. */
export const imageMaterialize = {
  name: "image.materialize",
  kind: "internal",
  brief: "The chunks of an image are assembled into files and verified.",
  attributes: {
    "blixard.image.digest": { type: "string", requirement: "required" },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.image.size": { type: "int", requirement: "recommended" },
    "blixard.image.cache_result": { type: "string", requirement: "recommended", values: attributes["blixard.image.cache_result"].values },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The leader begins a scheduled run of a job. It is the root of that run's trace. */
export const jobSchedule = {
  name: "job.schedule",
  kind: "internal",
  brief: "The leader begins a scheduled run of a job. It is the root of that run's trace.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.job.name": { type: "string", requirement: "required" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** One run of a job, from its request to its result. */
export const jobRun = {
  name: "job.run",
  kind: "internal",
  brief: "One run of a job, from its request to its result.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.job.name": { type: "string", requirement: "required" },
    "blixard.job.run": { type: "int", requirement: "required" },
    "blixard.job.result": { type: "string", requirement: "required", values: attributes["blixard.job.result"].values },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A node is lost, and its VMs start on other nodes. The traces of these moves link to this span. */
export const nodeLost = {
  name: "node.lost",
  kind: "internal",
  brief: "A node is lost, and its VMs start on other nodes. The traces of these moves link to this span.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "required" },
    "blixard.node.moved_vm_count": { type: "int", requirement: "recommended" },
  },
} as const;

/** Start of a node, until it is ready. */
export const nodeStart = {
  name: "node.start",
  kind: "internal",
  brief: "Start of a node, until it is ready.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "required" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.accelerator_reason": { type: "string", requirement: "recommended" },
    "blixard.store.kind": { type: "string", requirement: "recommended", values: attributes["blixard.store.kind"].values },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "service.version": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The guardian is found or started. */
export const nodeStartGuardian = {
  name: "node.start.guardian",
  kind: "internal",
  brief: "The guardian is found or started.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.guardian.adopted": { type: "boolean", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The consensus member is started or found, and answers. */
export const nodeStartStore = {
  name: "node.start.store",
  kind: "internal",
  brief: "The consensus member is started or found, and answers.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.store.kind": { type: "string", requirement: "recommended", values: attributes["blixard.store.kind"].values },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node starts a small test guest to find out what the host can run. */
export const nodeStartProbe = {
  name: "node.start.probe",
  kind: "internal",
  brief: "The node starts a small test guest to find out what the host can run.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.accelerator_reason": { type: "string", requirement: "recommended" },
    "blixard.runtime.machine_type": { type: "string", requirement: "recommended" },
    "blixard.runtime.hypervisor_version": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The listeners are opened. */
export const nodeStartListen = {
  name: "node.start.listen",
  kind: "internal",
  brief: "The listeners are opened.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node adopts machines that an earlier daemon started, and records which ones have ended. */
export const nodeStartRecover = {
  name: "node.start.recover",
  kind: "internal",
  brief: "The node adopts machines that an earlier daemon started, and records which ones have ended.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.node.adopted_count": { type: "int", requirement: "recommended" },
    "blixard.node.exited_count": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The API validates a request for an object and stores it. */
export const objectAdmit = {
  name: "object.admit",
  kind: "internal",
  brief: "The API validates a request for an object and stores it.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.object.kind": { type: "string", requirement: "required" },
    "blixard.object.name": { type: "string", requirement: "required" },
    "blixard.object.verb": { type: "string", requirement: "required", values: attributes["blixard.object.verb"].values },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.store.revision": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The leader creates, changes or deletes members outside a release. If no request has caused that, it is the root of a trace. */
export const groupAdjust = {
  name: "group.adjust",
  kind: "internal",
  brief: "The leader creates, changes or deletes members outside a release. If no request has caused that, it is the root of a trace.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A whole release, from its request to its end. The leader records it at the end. */
export const groupRelease = {
  name: "group.release",
  kind: "internal",
  brief: "A whole release, from its request to its end. The leader records it at the end.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
    "blixard.release.result": { type: "string", requirement: "required", values: attributes["blixard.release.result"].values },
    "blixard.release.reason": { type: "string", requirement: "required" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A release checks what its version needs, and waits for its job. */
export const releasePrepare = {
  name: "release.prepare",
  kind: "internal",
  brief: "A release checks what its version needs, and waits for its job.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
  },
} as const;

/** The first member of a version starts, and is compared with the old ones. */
export const releaseCanary = {
  name: "release.canary",
  kind: "internal",
  brief: "The first member of a version starts, and is compared with the old ones.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
  },
} as const;

/** New members replace the old ones. */
export const releaseRoll = {
  name: "release.roll",
  kind: "internal",
  brief: "New members replace the old ones.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
  },
} as const;

/** The comparison of new and old members at the end of a release. It links to a request that a new member has failed. */
export const releaseVerdict = {
  name: "release.verdict",
  kind: "internal",
  brief: "The comparison of new and old members at the end of a release. It links to a request that a new member has failed.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
    "blixard.release.verdict": { type: "string", requirement: "required" },
    "blixard.release.evidence": { type: "string", requirement: "required" },
  },
} as const;

/** The node finds its guardian or starts one. */
export const guardianSpawn = {
  name: "guardian.spawn",
  kind: "internal",
  brief: "The node finds its guardian or starts one.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.guardian.adopted": { type: "boolean", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Time from the start of the hypervisor until its control socket answers. */
export const qemuSpawn = {
  name: "qemu.spawn",
  kind: "internal",
  brief: "Time from the start of the hypervisor until its control socket answers.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.machine_type": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "blixard.vm.vcpu_count": { type: "int", requirement: "recommended" },
    "blixard.vm.memory_size": { type: "int", requirement: "recommended" },
    "blixard.runtime.hypervisor_version": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Time from the first virtual CPU cycle until the guest is ready, or until its program starts if that ends earlier. A guest from a template does not boot, but gets its identity. */
export const guestBoot = {
  name: "guest.boot",
  kind: "internal",
  brief: "Time from the first virtual CPU cycle until the guest is ready, or until its program starts if that ends earlier. A guest from a template does not boot, but gets its identity.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.machine_type": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "blixard.vm.readiness": { type: "string", requirement: "recommended", values: attributes["blixard.vm.readiness"].values },
    "blixard.guest.boot_id": { type: "string", requirement: "recommended" },
    "blixard.guest.uptime": { type: "double", requirement: "recommended" },
    "blixard.guest.clock_offset": { type: "double", requirement: "recommended" },
    "blixard.guest.replaced_boot": { type: "double", requirement: "conditionally_required" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The guest's kernel, from the first virtual CPU cycle to its init. */
export const guestKernel = {
  name: "guest.kernel",
  kind: "internal",
  brief: "The guest's kernel, from the first virtual CPU cycle to its init.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.guest.boot_id": { type: "string", requirement: "recommended" },
    "blixard.guest.mark": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The guest's init, until its agent runs. */
export const guestInit = {
  name: "guest.init",
  kind: "internal",
  brief: "The guest's init, until its agent runs.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.guest.boot_id": { type: "string", requirement: "recommended" },
    "blixard.guest.mark": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The guest's agent, until it reports that the guest is ready. */
export const guestReady = {
  name: "guest.ready",
  kind: "internal",
  brief: "The guest's agent, until it reports that the guest is ready.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.guest.boot_id": { type: "string", requirement: "recommended" },
    "blixard.guest.mark": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Test span that `telemetry doctor` sends to check whether traces arrive. Its duration has no meaning. */
export const telemetryCanary = {
  name: "telemetry.canary",
  kind: "internal",
  brief: "Test span that `telemetry doctor` sends to check whether traces arrive. Its duration has no meaning.",
  attributes: {
    "blixard.telemetry.canary_id": { type: "string", requirement: "required" },
  },
} as const;

/** The API validates a request for a VM and stores the intent. */
export const vmAdmit = {
  name: "vm.admit",
  kind: "internal",
  brief: "The API validates a request for a VM and stores the intent.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "required", values: attributes["blixard.vm.operation"].values },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.vcpu_count": { type: "int", requirement: "recommended" },
    "blixard.vm.memory_size": { type: "int", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "blixard.store.revision": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The scheduler chooses a node for a VM, or records why no node is suitable. */
export const vmPlace = {
  name: "vm.place",
  kind: "internal",
  brief: "The scheduler chooses a node for a VM, or records why no node is suitable.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.scheduler.outcome": { type: "string", requirement: "recommended", values: attributes["blixard.scheduler.outcome"].values },
    "blixard.scheduler.refusal": { type: "string", requirement: "recommended", values: attributes["blixard.scheduler.refusal"].values },
    "blixard.scheduler.candidate_count": { type: "int", requirement: "recommended" },
    "blixard.scheduler.attempt": { type: "int", requirement: "recommended" },
    "blixard.vm.vcpu_count": { type: "int", requirement: "recommended" },
    "blixard.vm.memory_size": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent starts a VM, from its assignment until its guest is ready. */
export const vmStart = {
  name: "vm.start",
  kind: "internal",
  brief: "The agent starts a VM, from its assignment until its guest is ready.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.machine_type": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "blixard.vm.readiness": { type: "string", requirement: "recommended", values: attributes["blixard.vm.readiness"].values },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent stops a VM. */
export const vmStop = {
  name: "vm.stop",
  kind: "internal",
  brief: "The agent stops a VM.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "blixard.vm.stop_forced": { type: "boolean", requirement: "recommended" },
    "blixard.vm.exit_cause": { type: "string", requirement: "recommended", values: attributes["blixard.vm.exit_cause"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent restarts a VM at a user's request. */
export const vmRestart = {
  name: "vm.restart",
  kind: "internal",
  brief: "The agent restarts a VM at a user's request.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "blixard.vm.stop_forced": { type: "boolean", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A VM leaves its services on every node, and finishes its requests, before it is stopped, suspended or paused. */
export const vmDrain = {
  name: "vm.drain",
  kind: "internal",
  brief: "A VM leaves its services on every node, and finishes its requests, before it is stopped, suspended or paused.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.drain.result": { type: "string", requirement: "recommended", values: attributes["blixard.vm.drain.result"].values },
  },
} as const;

/** The agent pauses a VM. */
export const vmPause = {
  name: "vm.pause",
  kind: "internal",
  brief: "The agent pauses a VM.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent resumes a VM. */
export const vmResume = {
  name: "vm.resume",
  kind: "internal",
  brief: "The agent resumes a VM.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent saves a guest's memory and stops the VM. */
export const vmSuspend = {
  name: "vm.suspend",
  kind: "internal",
  brief: "The agent saves a guest's memory and stops the VM.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node creates, restores or deletes a snapshot of a VM's disks. */
export const vmSnapshot = {
  name: "vm.snapshot",
  kind: "internal",
  brief: "The node creates, restores or deletes a snapshot of a VM's disks.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.snapshot.operation": { type: "string", requirement: "required", values: attributes["blixard.snapshot.operation"].values },
    "blixard.snapshot.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A user's command runs in a guest. The command gets this span as `TRACEPARENT`. */
export const vmExec = {
  name: "vm.exec",
  kind: "internal",
  brief: "A user's command runs in a guest. The command gets this span as `TRACEPARENT`.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "process.executable.name": { type: "string", requirement: "recommended" },
    "process.exit.code": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node sends a running guest to another node. */
export const vmMigrate = {
  name: "vm.migrate",
  kind: "internal",
  brief: "The node sends a running guest to another node.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.target_node": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node copies the disks of a running VM to a second node, which gets all later writes, too. */
export const vmCopy = {
  name: "vm.copy",
  kind: "internal",
  brief: "The node copies the disks of a running VM to a second node, which gets all later writes, too.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.target_node": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A guest is frozen because its lease has ended, until it thaws or is ended. */
export const vmFreeze = {
  name: "vm.freeze",
  kind: "internal",
  brief: "A guest is frozen because its lease has ended, until it thaws or is ended.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.freeze_outcome": { type: "string", requirement: "recommended", values: attributes["blixard.vm.freeze_outcome"].values },
  },
} as const;

/** A guest is halted until the host can write to its disk again. */
export const vmAwaitDisk = {
  name: "vm.await_disk",
  kind: "internal",
  brief: "A guest is halted until the host can write to its disk again.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.disk_name": { type: "string", requirement: "recommended" },
    "blixard.vm.disk_fault": { type: "string", requirement: "required", values: attributes["blixard.vm.disk_fault"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node ends a guest that has failed its liveness check for too long. The span's error says how it failed. */
export const vmEndHung = {
  name: "vm.end_hung",
  kind: "internal",
  brief: "The node ends a guest that has failed its liveness check for too long. The span's error says how it failed.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node prepares a machine for a guest that another node sends. */
export const vmReceive = {
  name: "vm.receive",
  kind: "internal",
  brief: "The node prepares a machine for a guest that another node sends.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The disks of a moving guest are copied to the other node, while it runs. */
export const vmMigrateDisks = {
  name: "vm.migrate.disks",
  kind: "internal",
  brief: "The disks of a moving guest are copied to the other node, while it runs.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The memory of a moving guest is sent. Its last part, or all of it with an old QEMU without KVM, is sent while the guest is halted. */
export const vmMigrateMemory = {
  name: "vm.migrate.memory",
  kind: "internal",
  brief: "The memory of a moving guest is sent. Its last part, or all of it with an old QEMU without KVM, is sent while the guest is halted.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The guest is halted on its old node until it continues on this one. */
export const vmMigratePause = {
  name: "vm.migrate.pause",
  kind: "internal",
  brief: "The guest is halted on its old node until it continues on this one.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node boots and saves a guest, from which later VMs continue instead of booting. */
export const vmPrepare = {
  name: "vm.prepare",
  kind: "internal",
  brief: "The node boots and saves a guest, from which later VMs continue instead of booting.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent deletes a VM and its disks. */
export const vmDelete = {
  name: "vm.delete",
  kind: "internal",
  brief: "The agent deletes a VM and its disks.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.vm.operation": { type: "string", requirement: "recommended", values: attributes["blixard.vm.operation"].values },
    "blixard.vm.stop_forced": { type: "boolean", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The agent restarts a VM whose guest has ended by itself. */
export const vmRecover = {
  name: "vm.recover",
  kind: "internal",
  brief: "The agent restarts a VM whose guest has ended by itself.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.vm.state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "recommended" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.machine_type": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "blixard.vm.exit_cause": { type: "string", requirement: "recommended", values: attributes["blixard.vm.exit_cause"].values },
    "blixard.vm.restart_count": { type: "int", requirement: "recommended" },
    "blixard.vm.restart_policy": { type: "string", requirement: "recommended", values: attributes["blixard.vm.restart_policy"].values },
    "blixard.vm.restart_delay": { type: "double", requirement: "recommended" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node prepares the files of the VM's image. */
export const vmImage = {
  name: "vm.image",
  kind: "internal",
  brief: "The node prepares the files of the VM's image.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.image.digest": { type: "string", requirement: "recommended" },
    "blixard.image.size": { type: "int", requirement: "recommended" },
    "blixard.image.cache_result": { type: "string", requirement: "recommended", values: attributes["blixard.image.cache_result"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** Nothing is done for a VM, because it waits. Waits of less than 10 ms have no span, and those for the scheduler or the node of less than 100 ms. */
export const vmWait = {
  name: "vm.wait",
  kind: "internal",
  brief: "Nothing is done for a VM, because it waits. Waits of less than 10 ms have no span, and those for the scheduler or the node of less than 100 ms.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.wait_reason": { type: "string", requirement: "required", values: attributes["blixard.vm.wait_reason"].values },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
  },
} as const;

/** The node writes the files that a guest gets, such as its settings and the data for cloud-init. */
export const vmFiles = {
  name: "vm.files",
  kind: "internal",
  brief: "The node writes the files that a guest gets, such as its settings and the data for cloud-init.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node creates the VM's directory and its disks. */
export const vmDisks = {
  name: "vm.disks",
  kind: "internal",
  brief: "The node creates the VM's directory and its disks.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.disk_count": { type: "int", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The node creates the VM's ports and network interfaces. */
export const vmNetwork = {
  name: "vm.network",
  kind: "internal",
  brief: "The node creates the VM's ports and network interfaces.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "blixard.vm.network_kind": { type: "string", requirement: "recommended", values: attributes["blixard.vm.network_kind"].values },
    "blixard.vm.published_ports": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** The host kept a guest from working during a span of its application, which is the parent of this one. */
export const vmInterruption = {
  name: "vm.interruption",
  kind: "internal",
  brief: "The host kept a guest from working during a span of its application, which is the parent of this one.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.interruption.kind": { type: "string", requirement: "required", values: attributes["blixard.vm.interruption.kind"].values },
    "blixard.vm.interruption.duration": { type: "double", requirement: "required" },
    "blixard.vm.interruption.summary": { type: "string", requirement: "required" },
  },
} as const;

/** A call to the store, or of a guest to a database. */
export const dbClient = {
  name: "db.client",
  kind: "client",
  brief: "A call to the store, or of a guest to a database.",
  attributes: {
    "db.system.name": { type: "string", requirement: "required" },
    "db.operation.name": { type: "string", requirement: "required" },
    "db.collection.name": { type: "string", requirement: "recommended" },
    "db.response.status_code": { type: "string", requirement: "recommended" },
    "db.operation.batch.size": { type: "int", requirement: "recommended" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "db.namespace": { type: "string", requirement: "recommended" },
    "db.query.summary": { type: "string", requirement: "recommended" },
    "db.query.text": { type: "string", requirement: "recommended" },
    "db.response.returned_rows": { type: "int", requirement: "recommended" },
    "blixard.call.callee": { type: "string", requirement: "recommended" },
    "blixard.call.parent": { type: "string", requirement: "recommended", values: attributes["blixard.call.parent"].values },
    "blixard.store.revision": { type: "int", requirement: "recommended" },
    "blixard.store.succeeded": { type: "boolean", requirement: "recommended" },
    "blixard.store.operation_count": { type: "int", requirement: "recommended" },
    "blixard.store.entry_count": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A request to a route, as the edge sees it, or to a guest, as its node has read it. It goes where the telemetry of the project's guests goes. */
export const httpServer = {
  name: "http.server",
  kind: "server",
  brief: "A request to a route, as the edge sees it, or to a guest, as its node has read it. It goes where the telemetry of the project's guests goes.",
  attributes: {
    "http.request.method": { type: "string", requirement: "required", values: attributes["http.request.method"].values },
    "url.scheme": { type: "string", requirement: "required" },
    "url.path": { type: "string", requirement: "required" },
    "http.route": { type: "string", requirement: "recommended" },
    "http.response.status_code": { type: "int", requirement: "recommended" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "network.protocol.version": { type: "string", requirement: "recommended" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "client.address": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
    "blixard.edge.request.result": { type: "string", requirement: "conditionally_required", values: attributes["blixard.edge.request.result"].values },
    "blixard.project.name": { type: "string", requirement: "conditionally_required" },
    "blixard.service.name": { type: "string", requirement: "conditionally_required" },
    "blixard.node.id": { type: "string", requirement: "conditionally_required" },
    "blixard.route.name": { type: "string", requirement: "recommended" },
    "blixard.vm.id": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.group.name": { type: "string", requirement: "recommended" },
    "blixard.group.version": { type: "int", requirement: "recommended" },
    "network.protocol.name": { type: "string", requirement: "recommended" },
    "blixard.call.caller": { type: "string", requirement: "recommended" },
    "blixard.call.omitted": { type: "int", requirement: "recommended" },
  },
} as const;

/** A request that a guest has made, as its node has read it. */
export const httpClient = {
  name: "http.client",
  kind: "client",
  brief: "A request that a guest has made, as its node has read it.",
  attributes: {
    "http.request.method": { type: "string", requirement: "required", values: attributes["http.request.method"].values },
    "server.address": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "required" },
    "url.full": { type: "string", requirement: "required" },
    "url.path": { type: "string", requirement: "recommended" },
    "url.template": { type: "string", requirement: "recommended" },
    "http.response.status_code": { type: "int", requirement: "recommended" },
    "network.protocol.name": { type: "string", requirement: "recommended" },
    "network.protocol.version": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
    "blixard.call.callee": { type: "string", requirement: "recommended" },
    "blixard.call.parent": { type: "string", requirement: "recommended", values: attributes["blixard.call.parent"].values },
  },
} as const;

/** An incoming remote procedure call. */
export const rpcServer = {
  name: "rpc.server",
  kind: "server",
  brief: "An incoming remote procedure call.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "rpc.method_original": { type: "string", requirement: "recommended" },
    "server.address": { type: "string", requirement: "recommended" },
    "server.port": { type: "int", requirement: "recommended" },
    "client.address": { type: "string", requirement: "recommended" },
    "client.port": { type: "int", requirement: "recommended" },
    "network.peer.address": { type: "string", requirement: "recommended" },
    "network.peer.port": { type: "int", requirement: "recommended" },
    "network.transport": { type: "string", requirement: "recommended", values: attributes["network.transport"].values },
    "blixard.grpc.listener": { type: "string", requirement: "recommended", values: attributes["blixard.grpc.listener"].values },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.image.name": { type: "string", requirement: "recommended" },
    "blixard.call.caller": { type: "string", requirement: "recommended" },
    "blixard.call.omitted": { type: "int", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** An outgoing remote procedure call. */
export const rpcClient = {
  name: "rpc.client",
  kind: "client",
  brief: "An outgoing remote procedure call.",
  attributes: {
    "rpc.system.name": { type: "string", requirement: "required", values: attributes["rpc.system.name"].values },
    "rpc.method": { type: "string", requirement: "required" },
    "rpc.status_code": { type: "string", requirement: "recommended" },
    "server.address": { type: "string", requirement: "required" },
    "server.port": { type: "int", requirement: "recommended" },
    "network.peer.address": { type: "string", requirement: "recommended" },
    "network.peer.port": { type: "int", requirement: "recommended" },
    "network.transport": { type: "string", requirement: "recommended", values: attributes["network.transport"].values },
    "blixard.call.callee": { type: "string", requirement: "recommended" },
    "blixard.call.parent": { type: "string", requirement: "recommended", values: attributes["blixard.call.parent"].values },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "blixard.error.code": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;
