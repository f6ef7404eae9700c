/** Single tests of a guest's port. They run in the namespace of its network. */
import { connect } from "node:net";
import { systemCodeOf } from "#base/system-error.ts";

export interface Target {
  readonly address: string;
  readonly port: number;
  /** Our own address. It decides whether the network's rules apply. */
  readonly source: string;
}

type PortState = "listening" | "refused" | "silent";

const PROBE_TIMEOUT_MS = 2_000;

export function probePort({ address, port, source }: Target): Promise<PortState> {
  return new Promise((resolve) => {
    const socket = connect({
      host: address,
      port,
      localAddress: source,
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    });
    socket.on("error", (error) => resolve(systemCodeOf(error) === "ECONNREFUSED" ? "refused" : "silent"));
    socket.once("connect", () => {
      socket.destroy();
      resolve("listening");
    });
  });
}
