/**
 * Keeps guests with egress from this machine, the other nodes, the metadata service of the cloud, and private ranges.
 *
 * Guests connect through libslirp, in QEMU or in slirp4netns. That is an ordinary process of this host and could reach all
 * that the host can. So it runs in a dedicated group, whose forbidden connections nftables rejects:
 *
 *   guest → libslirp (group of egress-users.ts) → connect() → hook "output" → rejected or allowed
 *
 * Other programs may remove the rules (many firewall configurations contain "flush ruleset"), so they are written again
 * at once, and regularly, while they are needed. Until then, `kill-switch.ts` drops the packets of guests. A file has the
 * cluster's addresses for a daemon that starts without a server.
 *
 * A network namespace instead of the group would need forwarding and NAT, which often conflict with existing firewalls.
 * passt would be one more process for each guest, and its release in Debian 12 is under the AGPL.
 */
import { createHash } from "node:crypto";
import { join } from "node:path";
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { createQueue } from "#base/slots.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { networkForwarderDrops } from "#gen/telemetry/metrics.ts";
import type { ClusterAddresses } from "#model/network/egress.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { readNetworkNamespace } from "#process/identity.ts";
import { readOrEmpty, readOrEmptySync } from "#process/read-file.ts";
import { runCommand, type RunResult } from "#process/run.ts";
import { readHostResolver } from "../names/host-resolver.ts";
import type { ProgramHost } from "../program-host.ts";
import { keepForwarder } from "./keep-forwarder.ts";
import { keepKillSwitch, removeKillSwitch } from "./kill-switch.ts";
import { EGRESS_TABLE, planEgressRules, planLastResort } from "./plan-egress-rules.ts";
import { watchFlushes } from "./watch-flushes.ts";

/** A program that opens connections for guests. */
export interface EgressProgram {
  /** The ID of a VM, or the directory of a network's program. */
  readonly owner: string;
  readonly groupId: number;
  /** The private ranges that it may reach. */
  readonly ranges: readonly string[];
  /** It must be the network namespace of this process. */
  readonly networkNamespace: string;
  /** It runs already, so the guard waits for no server, and keeps trying after an error. */
  readonly isRunning?: boolean;
}

export interface EgressGuard {
  /**
   * Installs the rules and keeps them, their kill switch, and the DNS forwarder to which they lead. Idempotent.
   * @throws BlixardError EGRESS_UNPROTECTED, TOOL_MISSING, NETWORK_UNAVAILABLE; then the program must not start
   */
  close(program: EgressProgram): Promise<void>;
  /** The program has ended, so its group loses its ranges. Idempotent. */
  release(owner: string): void;
  /** It does not wait for the kernel. The change also applies to open connections. @throws errors of the file system */
  follow(cluster: ClusterAddresses): Promise<void>;
  /** The rules stay. The kill switch and the forwarder go on if a program needs them. */
  stop(): Promise<void>;
}

export interface EgressGuardOptions extends ProgramHost {
  readonly isRoot: boolean;
  /** Interval of the checks. Default 10 s. */
  readonly intervalMs?: number;
}

const NFT_TIMEOUT_MS = 10_000;
const DEFAULT_INTERVAL_MS = 10_000;
const POLL_MS = 20;
const RESOLVER_INTERVAL_MS = 1_000;

const clusterSchema = z.object({
  nodeAddresses: z.array(z.string()),
  tunnelPorts: z.array(z.int()),
  servedPorts: z.array(z.object({ address: z.string(), protocol: z.enum(["tcp", "udp"]), port: z.int() })),
});

export function createEgressGuard(options: EgressGuardOptions): EgressGuard {
  const { tools, isRoot, runDir, clock, logger, tasks, intervalMs = DEFAULT_INTERVAL_MS } = options;
  const { etcDir = "/etc" } = options;
  const path = join(runDir, "egress.json");
  const suffix = createHash("sha256").update(runDir).digest("hex").slice(0, 8);
  const stopped = new AbortController();
  const changed = createWakeSignal(clock);
  const programs = new Map<string, EgressProgram>();
  /** The kernel may have ranges for these groups from an earlier program. */
  const changedGroups = new Set<number>();
  // The file is missing if no daemon has run since the machine has booted.
  let cluster: ClusterAddresses | undefined = matchJson(clusterSchema, readOrEmptySync(path));
  /** Older rules must never replace newer ones. */
  const inOrder = createQueue();
  const forwarder = keepForwarder(options);
  const killSwitch = keepKillSwitch(options, suffix);
  /** The rules allow these. */
  let allowedServers: readonly string[] = [];
  /** Until then, the daemon may not have found the programs of the one before it. */
  let hasHeardFromCluster = false;
  let observed: Disposable | undefined;

  function runNft(args: readonly string[], input?: string): Promise<RunResult> {
    const command = findTool("nft", tools);
    const environment = toolEnvironment(command, tools);
    return runCommand({ command, args, environment, timeoutMs: NFT_TIMEOUT_MS, input });
  }

  async function writeRules(): Promise<void> {
    const { nameServers } = readHostResolver(etcDir);
    const groups = [...changedGroups];
    const ranges = new Map([...groups.map((id) => [id, []] as const), ...rangesByGroup(programs.values())]);
    const known = cluster ?? { nodeAddresses: [], tunnelPorts: [], servedPorts: [] };
    changedGroups.clear();
    try {
      const { code, stderr } = await runNft(["-f", "-"], planEgressRules({ ...known, suffix, nameServers, ranges }));
      if (code !== 0) throw unprotected(`nftables refused the rules: ${stderr.trim().split("\n")[0] ?? ""}`);
      allowedServers = nameServers;
      if (!stopped.signal.aborted) killSwitch.start();
      // Without it, guests only wait longer for a name that fails.
      if (nameServers.length > 1) await runNft(["-f", "-"], planLastResort());
    } catch (error) {
      for (const id of groups) changedGroups.add(id);
      throw error;
    }
  }

  const warning = "guests with egress may reach new nodes, or nothing at all";
  const task = { name: "egress_rules", warning, isUrgent: true, clock, backoff: intervalMs } as const;
  const watch = tasks.repeat({ ...task, wake: changed, signal: stopped.signal }, async () => {
    const { stdout } = await runNft(["list", "chain", ...EGRESS_TABLE.split(" "), `output_${suffix}`]);
    await inOrder(writeRules);
    if (!stdout.includes("jump")) logger.warn("restored the firewall rules that keep guests away from nodes");
    return intervalMs;
  });

  const flushes = watchFlushes(options, changed.wake);

  /** It reads the files by their names each time, because hosts replace them by a rename. */
  async function followResolver(): Promise<number> {
    const hosts = await readOrEmpty(join(etcDir, "hosts"));
    const resolver = readHostResolver(etcDir);
    if (resolver.nameServers.join() !== allowedServers.join()) await inOrder(writeRules);
    if (!stopped.signal.aborted) forwarder.follow(resolver, hosts);
    return RESOLVER_INTERVAL_MS;
  }

  const outdated = "guests may not follow a change of the host's name servers";
  const names = tasks.repeat(
    { name: "resolver", subject: "the DNS forwarder", warning: outdated, clock, signal: stopped.signal },
    followResolver,
  );

  function startWatching(): void {
    watch.start(intervalMs);
    flushes.start();
    names.start(RESOLVER_INTERVAL_MS);
    observed ??= options.metrics.observeGroup({
      name: "dns_forwarder",
      metrics: [networkForwarderDrops],
      intervalMs: DEFAULT_INTERVAL_MS,
      timeoutMs: NFT_TIMEOUT_MS,
      async collect(observer) {
        const { stdout } = await runNft(["list", "counter", ...EGRESS_TABLE.split(" "), "limited"]);
        const [, packets] = /packets (\d+)/.exec(stdout) ?? [];
        if (packets !== undefined) observer.observe(networkForwarderDrops, Number(packets), {});
      },
    });
  }

  /** A node gets its VMs and the cluster's addresses at about the same time. */
  async function requireCluster(): Promise<void> {
    const untilMs = clock.monotonicMs() + NFT_TIMEOUT_MS;
    const isKnown = (): boolean => cluster !== undefined;
    while (!isKnown() && clock.monotonicMs() < untilMs) await clock.delay(POLL_MS, stopped.signal);
    if (isKnown()) return;
    throw new BlixardError("EGRESS_UNPROTECTED", "no server has told this node the addresses of the other nodes yet", {
      hint: "Check that the node reaches a server, and start the VM again.",
    });
  }

  return {
    async close(program) {
      const { owner, groupId, networkNamespace, isRunning = false } = program;
      if (!isRoot) throw unprotected("only root can have the kernel prevent it");
      if (networkNamespace !== readNetworkNamespace()) {
        throw unprotected("the guardian runs in another network namespace than the node");
      }
      if (!isRunning) await requireCluster();
      programs.set(owner, program);
      changedGroups.add(groupId);
      if (program.ranges.length > 0 && !rangesByGroup(programs.values()).has(groupId))
        logger.warn("a guest does not reach its private ranges, because it shares its group with other guests");
      if (isRunning) startWatching();
      await inOrder(writeRules);
      startWatching();
      if (isRunning) return;
      await followResolver();
      await Promise.all([killSwitch.waitUntilReady(stopped.signal), forwarder.waitUntilReady(stopped.signal)]);
    },
    release(owner) {
      const program = programs.get(owner);
      programs.delete(owner);
      if (program === undefined || program.ranges.length === 0) return;
      changedGroups.add(program.groupId);
      changed.wake();
    },
    async follow(next) {
      cluster = next;
      hasHeardFromCluster = true;
      changed.wake();
      await replaceVolatileFile(path, JSON.stringify(next));
    },
    async stop() {
      stopped.abort();
      observed?.[Symbol.dispose]();
      await Promise.all([flushes.stop(), killSwitch.release(), forwarder.release()]);
      if (hasHeardFromCluster && programs.size === 0) await Promise.all([removeKillSwitch(runDir), forwarder.remove()]);
    },
  };
}

/** Programs share a group if the user namespace has few IDs. The group gets only the ranges that all of them have. */
function rangesByGroup(programs: Iterable<EgressProgram>): ReadonlyMap<number, readonly string[]> {
  const groups = [...Map.groupBy(programs, ({ groupId }) => groupId)].map(([groupId, members]) => {
    const common = members[0]?.ranges.filter((range) => members.every(({ ranges }) => ranges.includes(range)));
    return [groupId, common ?? []] as const;
  });
  return new Map(groups.filter(([, ranges]) => ranges.length > 0));
}

function unprotected(why: string): BlixardError {
  return new BlixardError("EGRESS_UNPROTECTED", `a guest with egress could reach this host's own services: ${why}`, {
    hint: "Run the node as root where nftables works, create the VM without egress, or allow it with `runtime.unguarded_egress = true`.",
  });
}
