/**
 * Gives addresses to the host's interfaces with a lifetime of seconds, and renews them. If this process is killed or
 * frozen, the kernel removes them.
 *
 * The addresses are not on a macvlan, because a host cannot reach its own macvlan, and many virtual switches drop a
 * second MAC address.
 */
import type { Clock } from "#base/clock.ts";
import { createQueue } from "#base/slots.ts";
import { succeeds } from "#base/waiting.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { commandOf } from "./lan.ts";

export interface Leases {
  /** After a freeze it is false, because the kernel has removed the address, and another node may have it. */
  has(address: string): boolean;
  /** @throws BlixardError TOOL_FAILED */
  take(address: string, interfaceName: string): Promise<void>;
  drop(address: string): Promise<void>;
  /** @throws BlixardError TOOL_FAILED */
  renew(): Promise<void>;
}

export const RENEWAL_MS = 1_000;
const LIFETIME_SECONDS = 4;
const LIFETIME = `valid_lft ${LIFETIME_SECONDS} preferred_lft ${LIFETIME_SECONDS}`;

export function createLeases(clock: Clock, tools: FindToolOptions): Leases {
  const leases = new Map<string, { readonly place: string; renewedMs: number }>();
  // A renewal that ended after a removal would add the address again.
  const inOrder = createQueue();
  let applied: ReadonlySet<string> = new Set();
  let next: Promise<void> | undefined;

  const has = (address: string): boolean =>
    clock.monotonicMs() - (leases.get(address)?.renewedMs ?? -Infinity) < LIFETIME_SECONDS * 1000;

  async function ip(places: ReadonlySet<string>, lineOf: (place: string) => string): Promise<void> {
    const input = Array.from(places, (place) => `${lineOf(place)}\n`).join("");
    if (input !== "") await runCommandOrThrow({ ...commandOf(["ip", "-force", "-batch", "-"], tools), input });
  }

  async function apply(): Promise<void> {
    const startMs = clock.monotonicMs();
    const valid = [...leases].flatMap(([address, lease]) => (has(address) ? lease : []));
    const before = applied;
    applied = new Set(valid.map(({ place }) => place));
    await succeeds(ip(before.difference(applied), (place) => `address delete ${place}`));
    // With a smaller scope, the kernel would list it first, and programs would take it for the host's own address.
    await ip(applied, (place) => `address replace ${place} ${LIFETIME}`);
    for (const lease of valid) lease.renewedMs = startMs;
  }

  /** All changes that wait are applied together. */
  function renew(): Promise<void> {
    return (next ??= inOrder(async () => {
      // Addresses that change in the same turn join this pass.
      await Promise.resolve();
      next = undefined;
      await apply();
    }));
  }

  return {
    has,
    renew,
    async take(address, interfaceName) {
      const place = `${address}/32 dev ${interfaceName}`;
      if (has(address) && leases.get(address)?.place === place) return;
      leases.set(address, { place, renewedMs: clock.monotonicMs() });
      await renew();
    },
    async drop(address) {
      if (leases.delete(address)) await succeeds(renew());
    },
  };
}
