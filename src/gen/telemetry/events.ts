// Generated from telemetry/registry by scripts/generate.ts. Do not edit.
import { attributes } from "./attributes.ts";

/** A job has succeeded or failed. */
export const backupEnded = {
  name: "blixard.backup.ended",
  severity: "info",
  brief: "A job has succeeded or failed.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.backup.job.id": { type: "string", requirement: "required" },
    "blixard.backup.job.kind": { type: "string", requirement: "required", values: attributes["blixard.backup.job.kind"].values },
    "blixard.backup.target": { type: "string", requirement: "required" },
    "blixard.backup.id": { type: "string", requirement: "recommended" },
    "blixard.backup.policy": { type: "string", requirement: "recommended" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A group has changed its count by itself. The message has the counts and the load. */
export const groupScaled = {
  name: "blixard.group.scaled",
  severity: "info",
  brief: "A group has changed its count by itself. The message has the counts and the load.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
  },
} as const;

/** Nothing handled an error, so the daemon exits. Its guests keep running. */
export const nodeCrashed = {
  name: "blixard.node.crashed",
  severity: "error",
  brief: "Nothing handled an error, so the daemon exits. Its guests keep running.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "required" },
    "exception.type": { type: "string", requirement: "required" },
    "exception.message": { type: "string", requirement: "required" },
    "exception.stacktrace": { type: "string", requirement: "recommended" },
  },
} as const;

/** The daemon has started, and found that an unhandled error ended the previous one. */
export const nodeCrashFound = {
  name: "blixard.node.crash_found",
  severity: "warn",
  brief: "The daemon has started, and found that an unhandled error ended the previous one.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "required" },
    "blixard.node.crash_time": { type: "string", requirement: "required" },
    "exception.type": { type: "string", requirement: "required" },
    "exception.message": { type: "string", requirement: "required" },
    "exception.stacktrace": { type: "string", requirement: "recommended" },
  },
} as const;

/** The node is ready. */
export const nodeReady = {
  name: "blixard.node.ready",
  severity: "info",
  brief: "The node is ready.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "required" },
    "blixard.node.start_duration": { type: "double", requirement: "recommended" },
    "blixard.runtime.driver": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.driver"].values },
    "blixard.runtime.accelerator": { type: "string", requirement: "recommended", values: attributes["blixard.runtime.accelerator"].values },
    "blixard.runtime.accelerator_reason": { type: "string", requirement: "recommended" },
    "blixard.store.kind": { type: "string", requirement: "recommended", values: attributes["blixard.store.kind"].values },
  },
} as const;

/** The leader begins the release of a version. */
export const groupReleaseStarted = {
  name: "blixard.group.release.started",
  severity: "info",
  brief: "The leader begins the release of a version.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
  },
} as const;

/** A release has succeeded or failed, or was cancelled. */
export const groupReleaseEnded = {
  name: "blixard.group.release.ended",
  severity: "info",
  brief: "A release has succeeded or failed, or was cancelled.",
  attributes: {
    "blixard.project.name": { type: "string", requirement: "required" },
    "blixard.group.name": { type: "string", requirement: "required" },
    "blixard.group.version": { type: "int", requirement: "required" },
    "blixard.release.result": { type: "string", requirement: "required", values: attributes["blixard.release.result"].values },
    "blixard.release.reason": { type: "string", requirement: "required" },
  },
} as const;

/** The guardian ended and its guests with it. */
export const guardianExited = {
  name: "blixard.guardian.exited",
  severity: "error",
  brief: "The guardian ended and its guests with it.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
  },
} as const;

/** The consensus has a new leader, or has lost its leader. */
export const storeLeaderChanged = {
  name: "blixard.store.leader_changed",
  severity: "info",
  brief: "The consensus has a new leader, or has lost its leader.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.store.leader_id": { type: "string", requirement: "recommended" },
    "blixard.store.member_id": { type: "string", requirement: "recommended" },
  },
} as const;

/** The supervised consensus member ended. */
export const storeMemberExited = {
  name: "blixard.store.member_exited",
  severity: "error",
  brief: "The supervised consensus member ended.",
  attributes: {
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
    "process.exit.code": { type: "int", requirement: "recommended" },
  },
} as const;

/** A call that changes something was accepted, or was denied because of the caller's role, token or certificate. This event is logged at every log level. */
export const audit = {
  name: "blixard.audit",
  severity: "info",
  brief: "A call that changes something was accepted, or was denied because of the caller's role, token or certificate. This event is logged at every log level.",
  attributes: {
    "blixard.audit.action": { type: "string", requirement: "required" },
    "blixard.audit.caller": { type: "string", requirement: "required" },
    "blixard.audit.forwarded_by": { type: "string", requirement: "conditionally_required" },
    "blixard.audit.outcome": { type: "string", requirement: "required", values: attributes["blixard.audit.outcome"].values },
    "blixard.audit.subject": { type: "string", requirement: "conditionally_required" },
    "blixard.project.name": { type: "string", requirement: "conditionally_required" },
    "blixard.audit.detail": { type: "string", requirement: "conditionally_required" },
    "blixard.grpc.listener": { type: "string", requirement: "required", values: attributes["blixard.grpc.listener"].values },
    "blixard.operation.id": { type: "string", requirement: "conditionally_required" },
    "network.peer.address": { type: "string", requirement: "recommended" },
  },
} as const;

/** A destination that was failing works again. */
export const telemetryGap = {
  name: "blixard.telemetry.gap",
  severity: "warn",
  brief: "A destination that was failing works again.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "blixard.telemetry.gap.from": { type: "string", requirement: "required" },
    "blixard.telemetry.gap.to": { type: "string", requirement: "required" },
    "blixard.telemetry.gap.lost": { type: "int", requirement: "required" },
  },
} as const;

/** Test record that `telemetry doctor` sends to check whether logs arrive. */
export const telemetryCanary = {
  name: "blixard.telemetry.canary",
  severity: "info",
  brief: "Test record that `telemetry doctor` sends to check whether logs arrive.",
  attributes: {
    "blixard.telemetry.canary_id": { type: "string", requirement: "required" },
  },
} as const;

/** The state of a telemetry destination has changed for one signal. */
export const telemetryDestinationState = {
  name: "blixard.telemetry.destination_state",
  severity: "info",
  brief: "The state of a telemetry destination has changed for one signal.",
  attributes: {
    "blixard.telemetry.destination": { type: "string", requirement: "required" },
    "blixard.telemetry.signal": { type: "string", requirement: "required", values: attributes["blixard.telemetry.signal"].values },
    "blixard.telemetry.destination_state": { type: "string", requirement: "required", values: attributes["blixard.telemetry.destination_state"].values },
    "error.type": { type: "string", requirement: "conditionally_required" },
  },
} as const;

/** A VM changed its state. */
export const vmStateChanged = {
  name: "blixard.vm.state_changed",
  severity: "info",
  brief: "A VM changed its state.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.previous_state": { type: "string", requirement: "recommended", values: attributes["blixard.vm.previous_state"].values },
    "blixard.vm.state": { type: "string", requirement: "required", values: attributes["blixard.vm.state"].values },
    "blixard.vm.state_reason": { type: "string", requirement: "required" },
    "blixard.vm.generation": { type: "int", requirement: "recommended" },
    "blixard.operation.id": { type: "string", requirement: "recommended" },
    "error.type": { type: "string", requirement: "recommended" },
  },
} as const;

/** The node restarted a VM whose guest had ended. */
export const vmRestarted = {
  name: "blixard.vm.restarted",
  severity: "warn",
  brief: "The node restarted a VM whose guest had ended.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.exit_cause": { type: "string", requirement: "required", values: attributes["blixard.vm.exit_cause"].values },
    "blixard.vm.restart_count": { type: "int", requirement: "recommended" },
    "blixard.vm.restart_policy": { type: "string", requirement: "recommended", values: attributes["blixard.vm.restart_policy"].values },
    "blixard.vm.restart_delay": { type: "double", requirement: "recommended" },
  },
} as const;

/** A guest ended. */
export const vmExited = {
  name: "blixard.vm.exited",
  severity: "info",
  brief: "A guest ended.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "blixard.vm.exit_cause": { type: "string", requirement: "required", values: attributes["blixard.vm.exit_cause"].values },
    "blixard.vm.exit_code": { type: "int", requirement: "recommended" },
    "blixard.vm.exit_signal": { type: "string", requirement: "recommended" },
  },
} as const;

/** The lease of a guest has ended, so it is frozen. It may start on another node. */
export const vmFrozen = {
  name: "blixard.vm.frozen",
  severity: "warn",
  brief: "The lease of a guest has ended, so it is frozen. It may start on another node.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
  },
} as const;

/** A frozen guest has not moved, and continues without a boot. */
export const vmThawed = {
  name: "blixard.vm.thawed",
  severity: "info",
  brief: "A frozen guest has not moved, and continues without a boot.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
  },
} as const;

/** The host could not write to a disk of the guest. The guest is paused until it can. */
export const vmDiskFault = {
  name: "blixard.vm.disk_fault",
  severity: "error",
  brief: "The host could not write to a disk of the guest. The guest is paused until it can.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.disk_name": { type: "string", requirement: "recommended" },
    "blixard.vm.disk_fault": { type: "string", requirement: "required", values: attributes["blixard.vm.disk_fault"].values },
  },
} as const;

/** A second node has all data of the VM's disks, and gets every write. */
export const vmDiskCopyComplete = {
  name: "blixard.vm.disk_copy_complete",
  severity: "info",
  brief: "A second node has all data of the VM's disks, and gets every write.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.target_node": { type: "string", requirement: "recommended" },
    "blixard.vm.sent_size": { type: "int", requirement: "recommended" },
  },
} as const;

/** Both copies of the VM's disks were compared. The message says what differs. */
export const vmDiskCopyScrubbed = {
  name: "blixard.vm.disk_copy_scrubbed",
  severity: "info",
  brief: "Both copies of the VM's disks were compared. The message says what differs.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.target_node": { type: "string", requirement: "recommended" },
  },
} as const;

/** The second node no longer gets the writes of the guest. Until another copy is complete, the VM cannot start elsewhere. */
export const vmDiskCopyEnded = {
  name: "blixard.vm.disk_copy_ended",
  severity: "warn",
  brief: "The second node no longer gets the writes of the guest. Until another copy is complete, the VM cannot start elsewhere.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.target_node": { type: "string", requirement: "recommended" },
  },
} as const;

/** The node of a VM is lost, and the node with the complete copy of its disks starts it. */
export const vmTakeover = {
  name: "blixard.vm.takeover",
  severity: "warn",
  brief: "The node of a VM is lost, and the node with the complete copy of its disks starts it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.target_node": { type: "string", requirement: "recommended" },
    "blixard.vm.lease": { type: "string", requirement: "recommended", values: attributes["blixard.vm.lease"].values },
  },
} as const;

/** The node found a running guest that an earlier daemon had started, and kept it. */
export const vmAdopted = {
  name: "blixard.vm.adopted",
  severity: "info",
  brief: "The node found a running guest that an earlier daemon had started, and kept it.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
    "blixard.node.id": { type: "string", requirement: "recommended" },
    "blixard.vm.instance_id": { type: "string", requirement: "recommended" },
    "process.pid": { type: "int", requirement: "recommended" },
  },
} as const;

/** A single VM does not serve with its new settings. If it served before, its earlier settings return. */
export const vmReleaseFailed = {
  name: "blixard.vm.release_failed",
  severity: "warn",
  brief: "A single VM does not serve with its new settings. If it served before, its earlier settings return.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
  },
} as const;

/** The leader deletes a VM, because its lifetime is over. */
export const vmExpired = {
  name: "blixard.vm.expired",
  severity: "info",
  brief: "The leader deletes a VM, because its lifetime is over.",
  attributes: {
    "blixard.vm.id": { type: "string", requirement: "required" },
    "blixard.vm.name": { type: "string", requirement: "recommended" },
    "blixard.project.name": { type: "string", requirement: "recommended" },
  },
} as const;

/** A call to the store failed with an exception. */
export const dbClientOperationException = {
  name: "db.client.operation.exception",
  severity: "warn",
  brief: "A call to the store failed with an exception.",
  attributes: {
    "exception.type": { type: "string", requirement: "required" },
    "exception.message": { type: "string", requirement: "required" },
    "exception.stacktrace": { type: "string", requirement: "recommended" },
    "blixard.error.hint": { type: "string", requirement: "recommended" },
  },
} as const;

/** An exception ended an operation, and no inner span has reported it. */
export const exception = {
  name: "exception",
  severity: "error",
  brief: "An exception ended an operation, and no inner span has reported it.",
  attributes: {
    "exception.type": { type: "string", requirement: "required" },
    "exception.message": { type: "string", requirement: "required" },
    "exception.stacktrace": { type: "string", requirement: "recommended" },
    "blixard.error.hint": { type: "string", requirement: "recommended" },
  },
} as const;

/** An exception ended an incoming call, and no inner span has reported it. */
export const rpcServerCallException = {
  name: "rpc.server.call.exception",
  severity: "error",
  brief: "An exception ended an incoming call, and no inner span has reported it.",
  attributes: {
    "exception.type": { type: "string", requirement: "required" },
    "exception.message": { type: "string", requirement: "required" },
    "exception.stacktrace": { type: "string", requirement: "recommended" },
    "blixard.error.hint": { type: "string", requirement: "recommended" },
  },
} as const;
