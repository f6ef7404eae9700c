/**
 * Holds a floating address while `planFloatingAddress` says so. It adds the address to the host's interface on that LAN
 * with a lifetime of seconds, and renews it. If this process is killed or frozen, the kernel removes the address.
 */
import { createHash } from "node:crypto";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import { matchJson, omittable } from "#base/json.ts";
import { createQueue } from "#base/slots.ts";
import type { Tasks } from "#base/tasks.ts";
import { rangeContains, readRange } from "#model/address-range.ts";
import type { NetworkPeer } from "#model/network/network.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { runCommand, type RunOptions } from "#process/run.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { askProgram } from "../programs/control-socket.ts";
import type { Role } from "../programs/role.ts";
import { planFloatingAddress } from "./plan-floating-address.ts";

export type FloatingEntry = FloatingSettings | FloatingPeer;
type FloatingPeer = { readonly kind: "peer" } & Pick<NetworkPeer, "id" | "address" | "isHealthy">;

interface FloatingSettings {
  readonly kind: "settings";
  readonly address: string;
  readonly nodeId: string;
  /** Directory of the proxy that listens at the address. */
  readonly proxyDir: string;
  readonly tools: FindToolOptions;
}

interface Lan {
  readonly interfaceName: string;
  readonly macAddress: string;
  readonly hasAddress: boolean;
}

const LIFETIME_SECONDS = 4;
const RENEWAL_MS = 1_000;
/** Nodes ask at different intervals, so that they seldom take the address at the same time. */
const INTERVAL_PER_RANK_MS = 500;
const MAXIMUM_INTERVAL_MS = 30_000;
/** An announcement can be lost. */
const ANNOUNCEMENTS = 3;
const MAXIMUM_PROXY_FAILURES = 2;
const PROXY_TIMEOUT_MS = 6_000;
const MAXIMUM_UNHEALTHY_PEERS = 16;

/** Adds, renews and deletes the address in the kernel, one change after the other. */
function createAddressLease(clock: Clock, settings: () => FloatingSettings) {
  /** The interface that has the address. */
  let held: string | undefined;
  let renewedAtMs = 0;
  let isRemoved = false;
  // A renewal that ended after a release would add the address again.
  const inOrder = createQueue();

  function change(wanted: () => string | undefined): Promise<void> {
    return inOrder(async () => {
      const before = held;
      const { address, tools } = settings();
      held = isRemoved ? undefined : wanted();
      if (before !== undefined && before !== held) {
        await runCommand(commandOf(["ip", "address", "delete", `${address}/32`, "dev", before], tools));
      }
      if (held === undefined) return;
      renewedAtMs = clock.monotonicMs();
      const lifetime = ["valid_lft", `${LIFETIME_SECONDS}`, "preferred_lft", `${LIFETIME_SECONDS}`];
      // With a smaller scope, the kernel would list it first, and programs would take it for the host's own address.
      await runCommandOrThrow(
        commandOf(["ip", "address", "replace", `${address}/32`, "dev", held, ...lifetime], tools),
      );
    });
  }

  /** After a freeze, the kernel has removed the address, and another node may have it. */
  function isValid(): boolean {
    return held !== undefined && clock.monotonicMs() - renewedAtMs < LIFETIME_SECONDS * 1000;
  }

  return {
    change,
    isValid,
    isHeld: () => held !== undefined,
    renew: (interfaceName?: string) => change(() => (isValid() ? (interfaceName ?? held) : undefined)),
    remove() {
      isRemoved = true;
      return change(() => undefined);
    },
  };
}

export function createFloatingAddress(clock: Clock, tasks: Tasks): Role<FloatingEntry> {
  const peers = new Map<string, FloatingPeer>();
  let settings: FloatingSettings = { kind: "settings", address: "", nodeId: "", proxyDir: "", tools: { path: "" } };
  const lease = createAddressLease(clock, () => settings);
  let problem: string | undefined;
  let isFirstRound = true;
  let lastOwner: string | undefined;
  let conflicts = 0;
  let proxyFailures = 0;
  let announcementsLeft = 0;

  const ownPeer = (): FloatingPeer | undefined => peers.values().find(({ id }) => id === settings.nodeId);

  async function runRound(): Promise<void> {
    const { address, tools } = settings;
    const lan = await findLan(address, tools);
    if (lease.isHeld()) await lease.renew(lan.interfaceName);
    // The address may be left from the process that this one replaces.
    else if (isFirstRound && lan.hasAddress && (await proxyServes(settings)))
      await lease.change(() => lan.interfaceName);
    isFirstRound = false;
    const isHolding = lease.isHeld();
    const owner = await findOwner(address, lan, isHolding ? 1 : 2, tools);
    const rival =
      owner === undefined
        ? undefined
        : {
            isUnhealthyNode: await isUnhealthyNode(owner, lan, peers, settings),
            hasLowerMacAddress: owner < lan.macAddress,
          };
    if (owner !== lastOwner) conflicts = 0;
    lastOwner = owner;
    const observation = {
      isHolding,
      isHealthy: ownPeer()?.isHealthy ?? false,
      rival,
      earlierConflicts: conflicts,
    };
    conflicts = isHolding && rival !== undefined ? conflicts + 1 : 0;
    // Only a node that would have the address tests its VMs. Otherwise, every node would connect to them every second.
    const isWanted = planFloatingAddress({ ...observation, canServe: true }) !== "release";
    proxyFailures = !isWanted || (await proxyServes(settings)) ? 0 : proxyFailures + 1;
    const canServe = proxyFailures < (isHolding ? MAXIMUM_PROXY_FAILURES : 1);
    const step = planFloatingAddress({ ...observation, canServe });
    problem = canServe
      ? undefined
      : `this node does not take ${address}, because its proxy reaches no VM of the service`;
    // Observations from before a freeze of this process no longer count.
    if (step === "release" || (isHolding && !lease.isValid())) return lease.change(() => undefined);
    if (step === "claim") {
      await lease.change(() => lan.interfaceName);
      announcementsLeft = ANNOUNCEMENTS;
    }
    if (announcementsLeft-- <= 0) return;
    await runCommand(commandOf(["arping", "-U", "-c", "1", "-w", "1", "-I", lan.interfaceName, address], tools));
  }

  function intervalMs(): number {
    if (lease.isHeld()) return 0;
    const { address } = settings;
    const orderOf = ({ id, isHealthy }: FloatingPeer): string =>
      `${isHealthy ? 0 : 1}${createHash("sha256").update(`${address} ${id}`).digest("hex")}`;
    const own = ownPeer();
    const rank = own === undefined ? peers.size : [...peers.values()].map(orderOf).toSorted().indexOf(orderOf(own));
    return Math.min(MAXIMUM_INTERVAL_MS, (rank + 1) * INTERVAL_PER_RANK_MS);
  }

  const task = { name: "floating_address", clock, backoff: RENEWAL_MS } as const;
  const rounds = tasks.repeat(task, async () => {
    try {
      await runRound();
    } catch (error) {
      problem = messageWithHint(error);
      await lease.change(() => undefined).catch(() => {});
    }
    return intervalMs();
  });

  const renewals = tasks.repeat(task, () => lease.renew().then(() => RENEWAL_MS));

  return {
    set(key, entry) {
      if (entry?.kind === "settings") settings = entry;
      else if (entry === undefined) peers.delete(key);
      else peers.set(key, entry);
    },
    async start() {
      const { hasAddress } = await findLan(settings.address, settings.tools).catch(() => ({ hasAddress: false }));
      // All nodes learn of a new service at the same time.
      rounds.start(hasAddress ? 0 : intervalMs());
      renewals.start(RENEWAL_MS);
    },
    status: () => ({ counts: { held: lease.isHeld() ? 1 : 0 }, problems: problem === undefined ? [] : [problem] }),
    remove: lease.remove,
  };
}

async function proxyServes(settings: FloatingSettings): Promise<boolean> {
  if (settings.proxyDir === "") return true;
  const signal = AbortSignal.timeout(PROXY_TIMEOUT_MS);
  return askProgram(settings.proxyDir, { kind: "reach" }, z.boolean(), signal).catch(() => false);
}

async function isUnhealthyNode(
  macAddress: string,
  lan: Lan,
  peers: ReadonlyMap<string, FloatingPeer>,
  settings: FloatingSettings,
): Promise<boolean> {
  const unhealthy = peers.values().filter(({ id, isHealthy }) => !isHealthy && id !== settings.nodeId);
  const owners = unhealthy
    .take(MAXIMUM_UNHEALTHY_PEERS)
    .map(({ address }) => findOwner(address, lan, 1, settings.tools));
  return (await Promise.all(owners)).includes(macAddress);
}

function commandOf([name = "", ...args]: readonly string[], tools: FindToolOptions): RunOptions {
  const command = findTool(name, tools);
  return {
    command,
    args,
    environment: toolEnvironment(command, tools),
    timeoutMs: 10_000,
    maximumOutputBytes: 2 ** 24,
  };
}

const interfacesSchema = z.array(
  z.object({
    ifname: z.string(),
    link_type: z.string(),
    address: omittable(z.string()),
    flags: z.array(z.string()),
    addr_info: z.array(z.object({ local: z.string(), prefixlen: z.int(), dynamic: omittable(z.boolean()) })),
  }),
);

/** @throws BlixardError if this node cannot have the address */
async function findLan(address: string, tools: FindToolOptions): Promise<Lan> {
  const listed =
    matchJson(interfacesSchema, await runCommandOrThrow(commandOf(["ip", "-json", "address", "show"], tools))) ?? [];
  const interfaces = listed.filter(({ link_type }) => link_type === "ether");
  const same = interfaces.flatMap(({ addr_info }) => addr_info).filter(({ local }) => local === address);
  if (same.some(({ prefixlen, dynamic }) => prefixlen !== 32 || dynamic !== true)) {
    throw new BlixardError("PORT_TAKEN", `${address} cannot float, because it is an address of this host`, {
      hint: "Give the service an address that no machine uses.",
    });
  }
  const isOnLan = ({ local, prefixlen }: { local: string; prefixlen: number }): boolean => {
    const range = readRange(`${local}/${prefixlen}`);
    return prefixlen < 32 && range !== undefined && rangeContains(range, address);
  };
  const lan = interfaces.find(({ flags, addr_info }) => flags.includes("LOWER_UP") && addr_info.some(isOnLan));
  if (lan?.address === undefined) {
    throw new BlixardError("TOOL_FAILED", `this node does not take ${address}, because it has no link to that LAN`);
  }
  return { interfaceName: lan.ifname, macAddress: lan.address, hasAddress: same.length > 0 };
}

/** The MAC address of another machine that answers for `address`. Asks once in each second. */
async function findOwner(
  address: string,
  lan: Lan,
  seconds: number,
  tools: FindToolOptions,
): Promise<string | undefined> {
  const line = ["arping", "-D", "-c", `${seconds}`, "-w", `${seconds}`, "-I", lan.interfaceName, address];
  const { code, stdout, stderr } = await runCommand(commandOf(line, tools));
  const owner = /\[((?:[\da-f]{2}:){5}[\da-f]{2})\]/.exec(stdout.toLowerCase())?.[1];
  if (owner !== undefined || (code !== undefined && stdout.includes("Received 0"))) return owner;
  throw new BlixardError("TOOL_FAILED", `cannot ask who has ${address}: ${stderr.trim()}`, {
    hint: "Install arping from iputils, and give the node the capability CAP_NET_RAW.",
  });
}
