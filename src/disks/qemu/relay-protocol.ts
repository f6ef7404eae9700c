/** Defines the protocol between a daemon and a relay: lines of JSON, with one answer for each command. */
import type { ByteRange } from "#nbd/nbd-client.ts";
import type { RelaySettings, Ticket } from "../ports.ts";

/** `Relay` describes them. A relay outlives an upgrade of its daemon, so they keep their names. */
export type RelayCommand =
  | { readonly kind: "targets"; readonly epochs: readonly number[] }
  | { readonly kind: "configure"; readonly settings: RelaySettings }
  | { readonly kind: "status"; readonly epoch: number }
  | { readonly kind: "connect"; readonly epoch: number; readonly disk: string; readonly ticket: Ticket }
  /** One lock at a time. It ends with the daemon's connection. */
  | { readonly kind: "lock"; readonly epoch: number; readonly disk: string; readonly range: ByteRange }
  | { readonly kind: "unlock" }
  | { readonly kind: "release" }
  | { readonly kind: "unconfirmed" };

/**
 * The relay inherits two listening sockets, /proc/PID/stat of the QEMU with which it ends, and /proc/uptime. In a
 * container, its own /proc may show another uptime than the guardian's does.
 */
export const DESCRIPTORS = { control: 3, qemu: 4, hypervisorStat: 5, uptime: 6 };

/** The path is relative to QEMU's working directory. */
export const QEMU_SOCKET = "copy.sock";
/** The path is relative to the VM's directory. */
export const CONTROL_SOCKET = "relay.sock";
