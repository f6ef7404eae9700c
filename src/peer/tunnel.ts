/**
 * Tunnels one TCP connection between two nodes, over a separate TLS connection to the API's port with its own protocol
 * (ALPN). It can begin with one line that names the target, followed by the data. Each direction ends separately, with
 * backpressure. If a connection breaks, the other one is reset, so that nobody mistakes partial data for complete data.
 */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { BlixardError } from "#base/errors.ts";
import { KEEP_ALIVE } from "#base/keep-alive.ts";
import { createShares } from "#base/shares.ts";

/** The first line of a tunnel. */
export interface TunnelTarget {
  /** On the channel of volumes, it is the ID of a volume. */
  readonly vmId: string;
  /** The number of the connection to a guest that arrives. */
  readonly channel: number;
}

export interface TunnelEnd {
  readonly socket: Duplex;
  /** Tells the other side that the connection has broken. */
  readonly reset: () => void;
}

const MAXIMUM_GREETING_BYTES = 128;
const GREETING_TIMEOUT_MS = 10_000;
const GREETING = /^([\w-]{1,64}) (\d{1,5})$/;

export function formatGreeting({ vmId, channel }: TunnelTarget): string {
  return `${vmId} ${channel}\n`;
}

/** Undefined if the first line is invalid or arrives too late. The following data stays unread. */
export function readGreeting(socket: Socket): Promise<TunnelTarget | undefined> {
  return new Promise((resolve) => {
    let seen = Buffer.alloc(0);
    const settle = (target: TunnelTarget | undefined): void => {
      clearTimeout(timer);
      socket.off("data", read).off("close", giveUp);
      socket.pause();
      resolve(target);
    };
    const giveUp = (): void => settle(undefined);
    const read = (data: Buffer): void => {
      seen = Buffer.concat([seen, data]);
      const end = seen.indexOf("\n");
      if (end === -1 && seen.length <= MAXIMUM_GREETING_BYTES) return;
      const [, vmId, channel] = GREETING.exec(seen.toString("latin1", 0, Math.max(0, end))) ?? [];
      settle(vmId === undefined ? undefined : { vmId, channel: Number(channel) });
      if (end + 1 < seen.length) socket.unshift(seen.subarray(end + 1));
    };
    const timer = setTimeout(giveUp, GREETING_TIMEOUT_MS);
    timer.unref();
    socket.on("data", read).once("close", giveUp);
  });
}

/** Copies data in both directions until both have ended. */
export function joinEnds(left: TunnelEnd, right: TunnelEnd): void {
  for (const [from, to] of [
    [left, right],
    [right, left],
  ] as const) {
    if (from.socket instanceof Socket) from.socket.setKeepAlive(KEEP_ALIVE);
    from.socket.on("error", () => undefined);
    const onClose = (hadError = false): void => {
      if (hadError || !from.socket.readableEnded || !from.socket.writableFinished) to.reset();
    };
    // It may have closed while the other one was being opened.
    if (from.socket.closed) onClose();
    else from.socket.once("close", onClose);
    // `pipe` closes the writing side of the other connection when one direction ends.
    from.socket.pipe(to.socket);
  }
}

/** @param raw the TCP connection below `socket`, if that is encrypted, because only TCP can be reset */
export function tunnelEnd(socket: Socket, raw: Socket = socket): TunnelEnd {
  socket.allowHalfOpen = true;
  return {
    socket,
    reset() {
      // The other side then has all data, and a connection that is sending its end cannot be reset.
      const hasSentAll = socket.writableEnded && socket.writableLength === 0;
      if (!raw.destroyed && !hasSentAll) raw.resetAndDestroy();
      socket.destroy();
    },
  };
}

/** Unix sockets cannot be reset. For the other side, an end without the rest of a message means the same. */
export function localEnd(socket: Duplex): TunnelEnd {
  return { socket, reset: () => void socket.destroy() };
}

/** Accepts the tunnels of one protocol from other nodes. */
export interface TunnelListener {
  readonly protocol: string;
  /** @param raw the TCP connection below the encrypted one */
  readonly accept: (encrypted: Socket, raw: Socket, nodeId: string) => void;
  /** Resets all connections. */
  readonly stop: () => void;
}

export interface TunnelListenerOptions {
  readonly protocol: string;
  /** One node gets at most half of them. */
  readonly maximumConnections: number;
  /** Connects to where the tunnel leads. @throws BlixardError to refuse it */
  readonly open: (encrypted: Socket, nodeId: string) => Promise<TunnelEnd>;
}

export function acceptTunnels(options: TunnelListenerOptions): TunnelListener {
  const { protocol, maximumConnections, open } = options;
  const resets = new Set<() => void>();
  const shares = createShares(maximumConnections);

  async function carry(far: TunnelEnd, encrypted: Socket, nodeId: string): Promise<void> {
    const slot = shares.take(nodeId);
    if (slot === undefined)
      throw new BlixardError("TOO_MANY_REQUESTS", `node ${nodeId} has its share of the connections of ${protocol}`);
    resets.add(far.reset);
    encrypted.once("close", () => {
      resets.delete(far.reset);
      slot[Symbol.dispose]();
    });
    joinEnds(far, await open(encrypted, nodeId));
  }

  return {
    protocol,
    accept(encrypted, raw, nodeId) {
      const far = tunnelEnd(encrypted, raw);
      encrypted.on("error", () => undefined);
      carry(far, encrypted, nodeId).catch(far.reset);
    },
    stop() {
      for (const reset of resets) reset();
    },
  };
}
