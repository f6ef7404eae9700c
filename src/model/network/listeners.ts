/** Says where the programs of a guest accept connections. Pure. */
import { listFirst } from "../names.ts";

/** A TCP socket of a guest. */
export interface Listener {
  readonly port: number;
  /** It has an address such as 127.0.0.1 or ::1, so only the guest itself reaches it. */
  readonly isLocal: boolean;
}

const MAXIMUM_NAMED_PORTS = 5;

export function listensOnlyLocally(listeners: readonly Listener[], port: number): boolean {
  const own = listeners.filter((listener) => listener.port === port);
  return own.length > 0 && own.every(({ isLocal }) => isLocal);
}

/** `port 3000, localhost:9090` */
export function listenersText(listeners: readonly Listener[]): string {
  const places = [...new Set(listeners.map(({ port, isLocal }) => `${isLocal ? "localhost:" : "port "}${port}`))];
  return places.length === 0 ? "no TCP port" : listFirst(places, MAXIMUM_NAMED_PORTS);
}
