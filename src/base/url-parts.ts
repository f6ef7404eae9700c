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
