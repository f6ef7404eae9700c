/**
 * Keeps the node's DNS forwarder, a dnsmasq that looks up names for all guests with egress. libslirp only asks the first
 * IPv4 server of its `resolv.conf`, at port 53. So it gets a file that names the forwarder:
 *
 *   guest → libslirp → a loopback address, port 53 → egress guard → the forwarder's port → the host's name servers
 *
 * A list of servers in each guest would miss loopback stubs, IPv6, later changes and moves. A forwarder for each VM
 * would cost more memory than a small guest. So it is shared and has no cache. dnsmasq either takes the fastest answer
 * or waits for a silent server. The first would let a public server deny the names of the site, so the daemon tests the
 * servers and leaves out silent ones. It answers from `/etc/hosts`, because systemd-resolved does, and guests should
 * not depend on which resolver a host has.
 */
import { hash } from "node:crypto";
import { isIPv4 } from "node:net";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { unlessAborted } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import { writeResolver } from "#process/jail/resolver-copy.ts";
import { type JailUser, openUserIds } from "#process/jail/user-ids.ts";
import { type KeptProgram, keepProgram, type ProgramVersion } from "#process/keeper/kept-program.ts";
import { makeProgramDirectory, planProgramRules, removeProgram } from "#process/keeper/program-directory.ts";
import { createDnsmasqProbe, jailDnsmasq, planCommonArguments, writeDnsmasqFiles } from "../names/dnsmasq.ts";
import { type HostResolver, parseHosts, readHostResolver } from "../names/host-resolver.ts";
import { testNameServer } from "../names/test-name-server.ts";
import { dnsLimits } from "../plan/plan-gateway.ts";
import type { ProgramHost } from "../program-host.ts";
import { FORWARDER_PORT, FORWARDER_PREFIX, LAST_RESORT } from "./plan-egress-rules.ts";

export interface KeptForwarder {
  /**
   * Call it regularly. The first call starts the program, or takes it over.
   * @param hosts the text of /etc/hosts @throws errors of the file system
   */
  follow(resolver: HostResolver, hosts: string): void;
  /** Call `follow` first. @throws BlixardError NETWORK_UNAVAILABLE; the reason of `signal` */
  waitUntilReady(signal: AbortSignal): Promise<void>;
  /** The program goes on. */
  release(): Promise<void>;
  /** Ends the program, also that of an earlier daemon. Call `release` first. */
  remove(): Promise<void>;
}

/** Lists that block advertisements have many more. */
export const MAXIMUM_HOSTS = 10_000;
/** A guest and the name server of its network repeat a query this often within 5 s. */
const REPETITIONS = 3;
const TEST_INTERVAL_MS = 5_000;

/** Returns the `resolverDir` of a program with guarded egress. @throws errors of the file system */
export function writeGuestResolver(runDir: string): string {
  return writeResolver(join(runDir, "guest-resolver"), `nameserver ${addressOf(runDir)}\n`);
}

/** Each node of a host has its own. */
function addressOf(runDir: string): string {
  return [FORWARDER_PREFIX, ...hash("sha256", runDir, "buffer").subarray(0, 2)].join(".");
}

/** Asks the server that libslirp asks. */
export async function resolvesOutside({ runDir, etcDir }: ProgramHost, isGuarded: boolean): Promise<boolean> {
  const { nameServers, searchDomains } = readHostResolver(etcDir);
  const server = isGuarded ? `${addressOf(runDir)}:${FORWARDER_PORT}` : nameServers.find(isIPv4);
  return server !== undefined && (await testNameServer(server, searchDomains)) === "answers";
}

export function keepForwarder(host: ProgramHost): KeptForwarder {
  const dir = join(host.runDir, "forwarder", "program");
  const servers = watchServers(host);
  let user: JailUser | undefined;
  let kept: KeptProgram | undefined;
  let knownHosts: string | undefined;
  let knownVersion: string | undefined;

  function keep({ gid }: JailUser, version: ProgramVersion): KeptProgram {
    makeProgramDirectory(dir, gid);
    const restarts = host.metrics.bind(networkProgramRestarts, { "blixard.network.program": "forwarder" });
    const program = { dir, title: "the DNS forwarder", probe: createDnsmasqProbe(), stopGraceMs: 0 };
    return keepProgram({
      ...host,
      ...program,
      ...version,
      followsUpgradesOf: "dnsmasq",
      onRestart: () => restarts.add(1),
    });
  }

  function planHosts(text: string): readonly string[] {
    const all = [...parseHosts(text)];
    if (all.length > MAXIMUM_HOSTS) host.logger.warn(`guests get only the first ${MAXIMUM_HOSTS} names of /etc/hosts`);
    return all.slice(0, MAXIMUM_HOSTS).flatMap(([name, addresses]) => addresses.map((one) => `${one} ${name}`));
  }

  return {
    follow(resolver, hosts) {
      user ??= openUserIds("networkPrograms", join(host.runDir, "forwarder", "users")).userOf(dir);
      const version = planVersion(host, dir, user, resolver);
      kept ??= keep(user, version);
      kept.update(version);
      const isChanged = writeDnsmasqFiles(dir, {
        "servers-file": planServers(servers.choose(resolver), resolver),
        ...(hosts !== knownHosts && { "addn-hosts": planHosts(hosts) }),
      });
      // Without strict order, the process that is being replaced would take the failure at the end of the new list.
      const isReplaced = knownVersion !== undefined && knownVersion !== version.version;
      // An earlier daemon may have ended between writing the files and the signal.
      if (!isReplaced && (isChanged || hosts !== knownHosts)) kept.signal("SIGHUP");
      knownHosts = hosts;
      knownVersion = version.version;
    },
    async waitUntilReady(signal) {
      if (kept !== undefined && (await unlessAborted(kept.settled(), signal))) return;
      throw new BlixardError("NETWORK_UNAVAILABLE", kept?.problem() ?? "the DNS forwarder does not run", {
        hint: `Check that dnsmasq is 2.90 or newer, and that no program listens at port ${FORWARDER_PORT} of all addresses.`,
      });
    },
    async release() {
      await Promise.all([servers.stop(), kept?.release()]);
    },
    remove: () => removeProgram(dir, 0),
  };
}

/**
 * In strict order, dnsmasq does not pass on that its last server has failed. So the list ends with one whose failure it does
 * pass on. A query that is repeated also moves on, so the last real server stands there several times, and may be slow.
 */
function planServers(working: readonly string[], { nameServers }: HostResolver): readonly string[] {
  const again = Array.from({ length: REPETITIONS }, () => working.at(-1));
  const end = nameServers.length > 1 ? [...again, `${LAST_RESORT.address}#${LAST_RESORT.port}`] : [];
  return [...working, ...end].map((address) => `server=${address}`);
}

function planVersion(
  { runDir, tools }: ProgramHost,
  dir: string,
  user: JailUser,
  resolver: HostResolver,
): ProgramVersion {
  const rules = { ...planProgramRules(user, dir), network: "host", capabilities: ["net_bind_service"] } as const;
  const args = [
    ...planCommonArguments(dir),
    ...[`--listen-address=${addressOf(runDir)}`, `--port=${FORWARDER_PORT}`],
    // Without this, it takes the fastest answer, and a public server would deny the names that only the first one knows.
    ...(resolver.nameServers.length > 1 ? ["--strict-order"] : []),
    `--dns-forward-max=${dnsLimits.openQueriesOfNode}`,
    `--max-tcp-connections=${dnsLimits.connectionsOfNode}`,
  ];
  return { version: hash("sha256", args.join(" ")), launch: (start) => start({ ...jailDnsmasq(rules, tools), args }) };
}

/**
 * dnsmasq passes over a silent server only for a query that is repeated, so the daemon leaves such servers out. At the end
 * of the list, they would get all further repetitions.
 */
function watchServers({ clock, tasks }: ProgramHost) {
  const changed = createWakeSignal(clock);
  let known: HostResolver = { nameServers: [], searchDomains: [] };
  let silent = new Set<string>();
  const task = { name: "resolver", subject: "the host's name servers", clock, wake: changed } as const;
  const watch = tasks.repeat(task, async (signal) => {
    const { nameServers, searchDomains } = known;
    // Node.js cannot ask at an address that names an interface.
    const tested = nameServers.length < 2 ? [] : nameServers.filter((server) => !server.includes("%"));
    const reactions = await unlessAborted(Promise.all(tested.map((one) => testNameServer(one, searchDomains))), signal);
    silent = new Set(tested.filter((_, index) => reactions[index] === "silent"));
    return tested.length === 0 ? Infinity : TEST_INTERVAL_MS;
  });
  return {
    choose(resolver: HostResolver): readonly string[] {
      if (resolver.nameServers.join() !== known.nameServers.join()) changed.wake();
      known = resolver;
      watch.start();
      const working = known.nameServers.filter((server) => !silent.has(server));
      return working.length > 0 ? working : known.nameServers;
    },
    stop: () => watch.stop(),
  };
}
