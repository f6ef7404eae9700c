/**
 * Blocks connections of guests with egress to this machine and to the metadata service of its cloud.
 *
 * Guests connect through QEMU's user network. QEMU is an ordinary process of this host and could reach all its services,
 * even on the loopback interface. So it runs in a dedicated group, whose forbidden connections nftables rejects:
 *
 *   guest → QEMU (group of egress-users.ts) → connect() → hook "output" → rejected or allowed
 *
 * Replies to incoming connections are allowed, because published ports need them. The rules are the same for all nodes
 * of this host, so any node can install them. Other programs may remove them (many firewall configurations contain
 * "flush ruleset"), so they are checked regularly while they are needed.
 */
import { readFile } from "node:fs/promises";
import { isIPv4 } from "node:net";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { findTool, type FindToolOptions, toolEnvironment } from "#process/find-tool.ts";
import { readNetworkNamespace } from "#process/identity.ts";
import { runCommand, type RunResult } from "#process/run.ts";
import type { Logger } from "#telemetry/port.ts";
import { EGRESS_IDS } from "../egress-users.ts";

export interface EgressGuard {
  /**
   * Installs the rules and keeps checking them. Idempotent.
   * @param guestsNetwork network namespace of the guardian and its guests, which must be ours
   * @param guestsRun keep trying after an error, because guests with egress run already
   * @throws BlixardError EGRESS_UNPROTECTED, TOOL_MISSING; then no guest with egress may start
   */
  close(guestsNetwork: string, guestsRun?: boolean): Promise<void>;
  stop(): void;
}

export interface EgressGuardOptions {
  readonly tools: FindToolOptions;
  readonly isRoot: boolean;
  /** UDP ports of the tunnels of private networks. Other nodes would accept packets with this node's address. */
  readonly tunnelPorts?: () => readonly number[];
  readonly clock: Clock;
  readonly logger: Logger;
  readonly tasks: Tasks;
  /** For tests. */
  readonly resolverPath?: string;
  /** Interval of the checks. Default 10 s. */
  readonly intervalMs?: number;
}

const TABLE = "blixard_egress";
const NFT_TIMEOUT_MS = 10_000;
const DEFAULT_INTERVAL_MS = 10_000;

export function createEgressGuard(options: EgressGuardOptions): EgressGuard {
  const { tools, isRoot, tunnelPorts = () => [], clock, logger, tasks, intervalMs = DEFAULT_INTERVAL_MS } = options;
  const resolverPath = options.resolverPath ?? "/etc/resolv.conf";
  const stopped = new AbortController();

  function runNft(args: readonly string[], input?: string): Promise<RunResult> {
    const command = findTool("nft", tools);
    const environment = toolEnvironment(command, tools);
    return runCommand({ command, args, environment, timeoutMs: NFT_TIMEOUT_MS, input });
  }

  async function apply(): Promise<void> {
    const resolvers = parseNameServers(await readFile(resolverPath, "utf8").catch(() => ""));
    const { code, stderr } = await runNft(["-f", "-"], planEgressRules(resolvers, tunnelPorts()));
    if (code !== 0) throw unprotected(`nftables refused the rules: ${stderr.trim().split("\n")[0] ?? ""}`);
  }

  /** Somebody may have removed the table or only its rules. */
  async function isInForce(): Promise<boolean> {
    const { stdout } = await runNft(["list", "table", "inet", TABLE]);
    const numbers = new Set(stdout.match(/\d+/g));
    const hasPorts = tunnelPorts().every((port) => numbers.has(`${port}`));
    return stdout.includes("jump guests") && stdout.includes("reject") && hasPorts;
  }

  const warning = "guests with egress may reach this host's own services";
  const task = {
    name: "egress_rules",
    warning,
    isUrgent: true,
    clock,
    backoff: intervalMs,
    signal: stopped.signal,
  } as const;
  const watch = tasks.repeat(task, async () => {
    if (await isInForce()) return intervalMs;
    await apply();
    logger.warn("restored the firewall rules that keep guests away from this host");
    return intervalMs;
  });

  return {
    async close(guestsNetwork, guestsRun = false) {
      if (!isRoot) throw unprotected("only root can have the kernel prevent it");
      if (guestsNetwork !== readNetworkNamespace()) {
        throw unprotected("the guardian runs in another network namespace than the node");
      }
      if (guestsRun) watch.start(intervalMs);
      await apply();
      watch.start(intervalMs);
    },
    stop: () => stopped.abort(),
  };
}

function unprotected(why: string): BlixardError {
  return new BlixardError("EGRESS_UNPROTECTED", `a guest with egress could reach this host's own services: ${why}`, {
    hint: "Run the node as root where nftables works, create the VM without egress, or allow it with `runtime.egress_to_host = true`.",
  });
}

/**
 * Metadata services of clouds, which provide credentials, in addition to 169.254.0.0/16: Azure, Alibaba, Oracle; AWS
 * and Google with IPv6.
 */
const METADATA_ADDRESSES = ["169.254.0.0/16", "168.63.129.16", "100.100.100.200", "192.0.0.192"];
const METADATA_ADDRESSES_V6 = ["fe80::/10", "fd00:ec2::/32", "fd20:ce::254"];

/**
 * Input for `nft -f`. Replaces the rules in one transaction. Ports are only added, because several guards share the table.
 * @param nameServers resolvers of the host, which guests may use too
 */
export function planEgressRules(nameServers: readonly string[], tunnelPorts: readonly number[]): string {
  const names = nameServers.length === 0 ? [] : [`ip daddr { ${nameServers.join(", ")} } th dport 53 accept`];
  const rules = [
    "ct direction reply accept",
    ...names,
    "udp dport @tunnel_ports reject",
    "fib daddr type { local, broadcast, anycast, multicast } reject",
    `ip daddr { ${METADATA_ADDRESSES.join(", ")} } reject`,
    `ip6 daddr { ${METADATA_ADDRESSES_V6.join(", ")} } reject`,
  ];
  const ports = tunnelPorts.length === 0 ? "" : `elements = { ${[...new Set(tunnelPorts)].join(", ")} };`;
  // Before address translation, so that published ports of containers count as ports of the host.
  return `table inet ${TABLE} {}
flush table inet ${TABLE}
table inet ${TABLE} {
  set tunnel_ports { type inet_service; ${ports} }
  chain output {
    type filter hook output priority mangle; policy accept;
    meta skgid { ${EGRESS_IDS} } jump guests
  }
  chain guests {
    ${rules.join("\n    ")}
  }
}
`;
}

/** Only IPv4, because guests with egress have no IPv6. */
export function parseNameServers(resolvConf: string): readonly string[] {
  const found = resolvConf.matchAll(/^[ \t]*nameserver[ \t]+(\d{1,3}(?:\.\d{1,3}){3})[ \t]*(?:[#;].*)?$/gm);
  return [...new Set([...found].flatMap((match) => (isIPv4(match[1] ?? "") ? [match[1] ?? ""] : [])))];
}
