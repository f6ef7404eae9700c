/**
 * Keeps the node's DNS forwarder running. libslirp only asks the first IPv4 server of its `resolv.conf`, at port 53. So a
 * QEMU with egress gets a file that names the forwarder:
 *
 *   guest → QEMU → a loopback address, port 53 → egress guard → the forwarder's port → the host's name servers
 */
import { hash } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import { networkForwarderDrops, networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import { descriptorOf } from "#process/child-listener.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import { writeResolver } from "#process/jail/resolver-copy.ts";
import { openUserIds } from "#process/jail/user-ids.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { ForwarderEntry } from "../names/forwarder.ts";
import { type HostResolver, parseHosts } from "../names/host-resolver.ts";
import { openJournal } from "../programs/journal.ts";
import {
  type KeptProgram,
  keepProgram,
  makeProgramDirectory,
  removeProgram,
  type StartProcess,
} from "../programs/kept-program.ts";
import { JOURNAL_NAME } from "../programs/role.ts";
import { planProgramRules, readCodeVersion, startRole } from "../programs/start-role.ts";
import { FORWARDER_PORT, FORWARDER_PREFIX } from "./plan-egress-rules.ts";

export interface KeptForwarder {
  /** The first call starts the program, or takes it over. @param hosts the text of /etc/hosts @throws errors of the file system */
  follow(resolver: HostResolver, hosts: string): void;
  /** Call `follow` first. @throws BlixardError NETWORK_UNAVAILABLE; the reason of `signal` */
  waitUntilReady(signal: AbortSignal): Promise<void>;
  /** The program goes on. */
  release(): Promise<void>;
  /** Ends the program, also that of an earlier daemon. Call `release` first. */
  remove(): Promise<void>;
}

export interface ForwarderHost extends Pick<Telemetry, "logger" | "metrics" | "tasks"> {
  readonly tools: FindToolOptions;
  /** Belongs to this node alone, and lasts as long as its guests. */
  readonly runDir: string;
  readonly clock: Clock;
}

const POLL_MS = 20;
/** A name has no spaces. */
const SETTINGS_KEY = "the settings";
/** Lists that block advertisements have many more. */
const MAXIMUM_HOSTS = 10_000;

/** Returns the `resolverDir` of a QEMU with guarded egress. @throws errors of the file system */
export function writeGuestResolver(runDir: string): string {
  return writeResolver(join(runDir, "guest-resolver"), `nameserver ${addressOf(runDir)}\n`);
}

/** Each node of a host has its own. */
function addressOf(runDir: string): string {
  return [FORWARDER_PREFIX, ...hash("sha256", runDir, "buffer").subarray(0, 2)].join(".");
}

export function keepForwarder(host: ForwarderHost): KeptForwarder {
  const { runDir, tools, clock, logger, metrics } = host;
  const dir = join(runDir, "forwarder", "program");
  const journal = openJournal<ForwarderEntry>(join(dir, JOURNAL_NAME));
  let kept: KeptProgram | undefined;
  let observed: Disposable | undefined;
  let knownHosts: string | undefined;

  function keep(): KeptProgram {
    const user = openUserIds("networkPrograms", join(runDir, "forwarder", "users")).userOf(dir);
    makeProgramDirectory(dir, user.gid);
    journal.flush();
    const rules = { ...planProgramRules(user, dir), network: "host" } as const;
    const launch = (start: StartProcess): Promise<void> =>
      listenAt(addressOf(runDir), (descriptors) => startRole({ role: "forwarder", rules, tools, descriptors }, start));
    const restarts = metrics.bind(networkProgramRestarts, { "blixard.network.program": "forwarder" });
    observed = metrics.observeGroup({
      name: "dns_forwarder",
      metrics: [networkForwarderDrops],
      intervalMs: 5_000,
      timeoutMs: 10_000,
      async collect(observer) {
        const status = await kept?.readStatus();
        if (status) observer.observe(networkForwarderDrops, status.counts["dropped"] ?? 0, {}, status.startTimeMs);
      },
    });
    const program = { dir, title: "the DNS forwarder", version: readCodeVersion(), answers: true, launch };
    return keepProgram({ ...host, ...program, onRestart: () => restarts.add(1) });
  }

  function setHosts(text: string): void {
    const all = parseHosts(text);
    if (all.size > MAXIMUM_HOSTS) logger.warn(`guests get only the first ${MAXIMUM_HOSTS} names of /etc/hosts`);
    const hosts = new Map(all.entries().take(MAXIMUM_HOSTS));
    for (const name of journal.entries.keys()) if (!hosts.has(name)) journal.set(name, undefined);
    for (const [name, addresses] of hosts) journal.set(name, { kind: "host", addresses });
    knownHosts = text;
  }

  return {
    follow(resolver, hosts) {
      if (hosts !== knownHosts) setHosts(hosts);
      journal.set(SETTINGS_KEY, { kind: "settings", ...resolver });
      kept ??= keep();
      if (journal.flush()) host.tasks.run({ name: "resolver" }, async () => kept?.readStatus());
    },
    async waitUntilReady(signal) {
      // This ends, because a program that hangs is replaced, and a start that takes too long is a problem.
      while ((await kept?.readStatus()) === undefined) {
        const problem = kept?.problem();
        if (problem !== undefined) throw new BlixardError("NETWORK_UNAVAILABLE", problem);
        await clock.delay(POLL_MS, signal);
      }
    },
    async release() {
      observed?.[Symbol.dispose]();
      await kept?.release();
    },
    remove: () => removeProgram(dir),
  };
}

/** Closes the sockets before the next turn of the event loop, in which Node.js would read from them. */
async function listenAt(address: string, start: (descriptors: readonly number[]) => Promise<void>): Promise<void> {
  const sockets = [createServer().listen(FORWARDER_PORT, address), createSocket("udp4").bind(FORWARDER_PORT, address)];
  let started: Promise<void>;
  try {
    await Promise.all(sockets.map((socket) => once(socket, "listening"))).catch((cause: unknown) => {
      const hint = `End the program that listens at port ${FORWARDER_PORT} of all addresses. The node keeps trying.`;
      throw new BlixardError("PORT_TAKEN", `cannot listen on ${address}:${FORWARDER_PORT}`, { cause, hint });
    });
    started = start(sockets.map(descriptorOf));
  } finally {
    for (const socket of sockets) socket.close();
  }
  await started;
}
