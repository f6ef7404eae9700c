/** A runtime reaches other hosts through these connections, which its daemon provides. */
import type { Duplex } from "node:stream";
import type { TraceContext } from "#base/trace-context.ts";

/** Opens a connection to another host, on one of the channels below. */
export type ConnectChannel = (channel: number) => Promise<Duplex>;

/** The channel of requests about a copy of disks. */
export const COPY_CHANNEL = 1000;
/** A host that is to keep the file of a detached volume opens this channel. */
export const VOLUME_CHANNEL = 1001;
/** These carry the memory of a guest that moves, and its connections in a private network. */
export const MEMORY_CHANNEL = 0;
export const CONNECTIONS_CHANNEL = 1;

/** A node reaches the copy of a VM's disks by this route. */
export interface CopyRoute {
  /** Waits for the copy name this trace, in which the copy began. */
  readonly trace?: TraceContext | undefined;
  readonly epoch: number;
  readonly nodeId: string;
  /** Name or address of that node. The guest's writes go there directly. */
  readonly host: string;
  readonly connect: ConnectChannel;
}
