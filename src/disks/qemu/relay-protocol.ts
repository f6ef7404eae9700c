/** Defines the protocol between a daemon and a relay: lines of JSON, with one answer for each command. */
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { RelaySettings, Ticket } from "../ports.ts";

/** `Relay` describes them. A relay outlives an upgrade of its daemon, so they keep their names. */
export type RelayCommand =
  | { readonly kind: "targets"; readonly epochs: readonly number[] }
  | { readonly kind: "configure"; readonly settings: RelaySettings }
  | { readonly kind: "status" | "begin_fill" | "finish_fill"; readonly epoch: number }
  | { readonly kind: "connect"; readonly epoch: number; readonly disk: string; readonly ticket: Ticket }
  /** One lock at a time. It ends with the daemon's connection. */
  | { readonly kind: "lock"; readonly epoch: number; readonly disk: string; readonly range: ByteRange }
  | { readonly kind: "unlock" }
  | { readonly kind: "release" }
  | { readonly kind: "unconfirmed" }
  | { readonly kind: "inspect_log" | "age_log" | "trim_log" };

/**
 * The relay inherits two listening sockets, its activity log, /proc/PID/stat of the QEMU with which it ends,
 * /proc/uptime, a connection to the guardian, and the kernel's counters of the drive. In a container, its own /proc may
 * show another uptime.
 */
export const DESCRIPTORS = {
  control: 3,
  qemu: 4,
  hypervisorStat: 5,
  uptime: 6,
  activityLog: 7,
  renewals: 8,
  driveStatistics: 9,
};

/** The path is relative to QEMU's working directory. */
export const QEMU_SOCKET = "copy.sock";
/** QEMU announces the writes to a disk through the export with this ending. No name of a disk contains a dot. */
export const LOG_EXPORT_SUFFIX = ".log";
/** The path is relative to the VM's directory. */
export const CONTROL_SOCKET = "relay.sock";

/** Returns the options of QEMU's block node for an export of the relay. */
export function relayNode(exportName: string, reconnectSeconds: number): object {
  const server = { type: "unix", path: QEMU_SOCKET };
  return { driver: "nbd", server, export: exportName, "reconnect-delay": reconnectSeconds, discard: "unmap" };
}
