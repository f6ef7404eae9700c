/** Reads and writes parts of URLs. Pure. */
import { unlessThrown } from "./errors.ts";

/** Returns undefined if the text has a malformed escape. */
export function percentDecoded(text: string): string | undefined {
  return unlessThrown(() => decodeURIComponent(text));
}

/** An IPv6 address gets brackets. */
export function formatSocketAddress({ host, port }: { readonly host: string; readonly port: number }): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

export interface ServerAddress {
  readonly host: string;
  readonly port: number;
}

/** `10.0.0.1:7001`, `[fd00::1]:7001` or `node-1:7001`. Undefined for anything else. */
export function parseServerAddress(text: string): ServerAddress | undefined {
  const [, bracketed, plain, port = ""] = /^(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9._-]+)):(\d{1,5})$/.exec(text) ?? [];
  const host = bracketed ?? plain;
  const number = Number(port);
  return host === undefined || number < 1 || number > 65_535 ? undefined : { host, port: number };
}
