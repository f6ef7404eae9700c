/** The connections of a simulated daemon to the others, with the deadlines of the real ones. */
import { Duplex } from "node:stream";
import type { Transport } from "@connectrpc/connect";
import type { Knock } from "#peer/kernel-probe.ts";
import { type PeerConnections, type PeerTunnel, peerTiming } from "#peer/peer-connections.ts";
import type { Tracing } from "#telemetry/port.ts";
import { createNodeClient } from "#wire/rpc-error.ts";
import { createTransport, type TransportOptions } from "./api-transport.ts";
import type { ConnectionEnd } from "./network.ts";

type PeerOptions = Pick<TransportOptions, "scheduler" | "network" | "from">;

/** The address of a node's API is the name of its machine and a port. */
export function machineAt(address: string): string {
  return address.slice(0, address.lastIndexOf(":"));
}

export function createSimulatedPeers(options: PeerOptions, tracing: Tracing): PeerConnections {
  const { network, from } = options;
  const { silenceMs, longCallSilenceMs, defaultTimeoutMs } = peerTiming;
  const common = {
    ...options,
    credentials: { kind: "node", nodeId: from.machine },
    traceHeaders: () => tracing.inject("ours"),
  } as const;

  function transport(address: string, until?: AbortSignal): Transport {
    const limits = { silenceMs: until === undefined ? silenceMs : longCallSilenceMs, defaultTimeoutMs };
    return createTransport({ ...common, ...limits, to: machineAt(address) });
  }

  return {
    transport,
    client: (service, address, until) => createNodeClient(service, transport(address, until)),
    transferClient: (service, address) =>
      createNodeClient(service, createTransport({ ...common, to: machineAt(address), silenceMs: longCallSilenceMs })),
    openTunnel({ address }) {
      const near: TunnelSocket = new TunnelSocket(() => far);
      const far: TunnelSocket = new TunnelSocket(() => near);
      const request = { from, to: machineAt(address), silenceMs: longCallSilenceMs };
      near.use(network.connect(request, (listener, end) => listener.acceptTunnel(far.use(end), from.machine)));
      return { encrypted: near, raw: near } as unknown as PeerTunnel;
    },
    close: () => undefined,
  };
}

/** A kernel answers whatever its daemon does. A machine without power has no link. */
export function createKnock({ scheduler, network, from }: PeerOptions): Knock {
  return ({ host }, onAnswer) => {
    if (!network.isLinked(from.machine, host) || network.losesPacket()) return;
    scheduler.after(network.latencyMs(), () => from.enter(onAnswer));
  };
}

/** It has those methods of a TLS socket that tunnels use. */
class TunnelSocket extends Duplex {
  readonly #other: () => TunnelSocket;
  #connection: ConnectionEnd | undefined;
  #hasGotEnd = false;

  constructor(other: () => TunnelSocket) {
    super({ allowHalfOpen: true });
    this.#other = other;
    this.on("error", () => undefined);
  }

  use(connection: ConnectionEnd): this {
    this.#connection = connection;
    connection.onBroken = () => {
      if (!this.#hasGotEnd || !this.writableFinished) this.destroy(new Error("the connection was reset"));
    };
    return this;
  }

  setKeepAlive(): void {}

  resetAndDestroy(): void {
    this.destroy();
  }

  override _read(): void {}

  override _write(data: Buffer, _encoding: string, done: () => void): void {
    this.#connection?.send(() => this.#other().push(data));
    done();
  }

  override _final(done: () => void): void {
    this.#connection?.send(() => {
      this.#other().#hasGotEnd = true;
      this.#other().push(null);
    });
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#connection?.close();
    done(error);
  }
}
