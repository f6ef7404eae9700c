/**
 * The way out of a network. slirp4netns turns the packets of a tap interface into ordinary sockets of the host. So the
 * host needs no route, no forwarding and no address translation.
 *
 *   guest → router, masquerade → tap `out0` → slirp4netns (user of egress-users.ts) → egress guard → outside
 *
 * To enter the router, slirp4netns would need `sys_admin`, which it gives up only if it is root. So it opens a tap of its
 * own user on the host, and the daemon moves that tap into the router.
 *
 * Newer releases than Debian 12's can take the tap as a descriptor instead. A QEMU without a machine could do the same
 * work, but would take 10.5 MiB for each network instead of 0.3.
 */
import { hash } from "node:crypto";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { succeeds } from "#base/waiting.ts";
import type { PrivateNetwork } from "#model/network/network.ts";
import { findTool } from "#process/find-tool.ts";
import { readNetworkNamespace, readProcessStat } from "#process/identity.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import { copyResolver } from "#process/jail/resolver-copy.ts";
import {
  type KeptProgram,
  keepProgram,
  type ProgramProcess,
  type ProgramVersion,
  type StartProcess,
} from "#process/keeper/kept-program.ts";
import { findServing, planProgramRules } from "#process/keeper/program-directory.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import type { ToolsIn } from "../host/network-tools.ts";
import { egressLink } from "../plan/plan-gateway.ts";
import type { ProgramPlace } from "../program-host.ts";
import type { EgressGuard } from "./egress-guard.ts";
import { writeGuestResolver } from "./keep-forwarder.ts";

export interface Egress extends Pick<KeptProgram, "problem" | "release" | "remove"> {
  /** A change of the ranges ends the connections to the outside. */
  follow(network: PrivateNetwork): void;
}

export interface EgressOptions extends ProgramPlace {
  /** Undefined: guests may connect anywhere. */
  readonly egressGuard: EgressGuard | undefined;
  readonly toolsIn: ToolsIn;
}

/** Linux has 28,232 ports for outgoing connections, and the host needs some itself. */
const MAXIMUM_SOCKETS = 16_384;
/** slirp4netns opens the tap before it has many other descriptors. */
const FIRST_DESCRIPTORS = Array.from({ length: 32 }, (_, index) => 3 + index);

export function keepEgress(network: PrivateNetwork, options: EgressOptions): Egress {
  const { dir, user, egressGuard } = options;
  const guarded = { owner: dir, groupId: user.gid, networkNamespace: readNetworkNamespace() };
  const versionOf = ({ egressRanges: ranges }: PrivateNetwork): ProgramVersion => ({
    version: [options.namespaceId, egressGuard === undefined ? "unguarded" : "guarded", ...ranges].join(" "),
    async launch(start, process) {
      await egressGuard?.close({ ...guarded, ranges });
      await startLink(options, start, process.dir);
    },
  });
  // The rules may have been removed since an earlier daemon has started it.
  if (findServing(dir) !== undefined) {
    egressGuard?.close({ ...guarded, ranges: network.egressRanges, isRunning: true }).catch((error: unknown) => {
      options.logger.error("guests with egress may reach this host's own services", {}, error);
    });
  }
  const title = `the program for the egress of network ${network.name}`;
  // The name also matches libslirp, which reads the guests' packets.
  const watching = { probe: requireTap, followsUpgradesOf: "slirp" };
  const kept = keepProgram({ ...options, ...versionOf(network), ...watching, title, stopGraceMs: 0 });
  return {
    ...kept,
    follow: (current) => kept.update(versionOf(current)),
    async remove() {
      await kept.remove();
      egressGuard?.release(dir);
      await removeTap(options);
    },
  };
}

async function startLink(options: EgressOptions, start: StartProcess, processDir: string): Promise<void> {
  const { dir, user, namespacePath, runDir, tools, toolsIn } = options;
  const common = planProgramRules(user, dir);
  const rules: JailRules = {
    ...common,
    limits: [...common.limits, `--nofile=${MAXIMUM_SOCKETS}`],
    network: "host",
    resolverDir: options.egressGuard === undefined ? copyResolver(runDir) : writeGuestResolver(runDir),
    devices: ["net/tun"],
    ignoresSetns: true,
  };
  // With this path in its arguments, `ps` shows to which node and network it belongs.
  const ownNamespace = join(processDir, "namespace");
  symlinkSync("/proc/self/ns/net", ownNamespace);
  const tap = nameOnHost(dir);
  const args = [`--cidr=${egressLink.range}`, "--enable-seccomp", "--netns-type=path", ownNamespace, tap];
  await removeTap(options);
  try {
    await toolsIn(undefined).ip([`tuntap add dev ${tap} mode tap user ${user.uid}`]);
    await start({ ...jailProgram(findTool("slirp4netns", tools), rules, tools), args });
    await toolsIn(undefined).ip([`link set dev ${tap} netns ${namespacePath} name ${egressLink.name}`]);
    await toolsIn(namespacePath).ip([
      `address add ${egressLink.ownAddress} dev ${egressLink.name}`,
      `link set dev ${egressLink.name} up`,
      `route replace default via ${egressLink.gateway}`,
    ]);
  } catch (error) {
    await removeTap(options);
    throw error;
  }
}

const nameOnHost = (dir: string): string => `out${hash("sha256", dir).slice(0, 12)}`;

/** The default route goes with it. Idempotent. */
async function removeTap({ dir, namespacePath, toolsIn }: EgressOptions): Promise<void> {
  await Promise.all([
    succeeds(toolsIn(undefined).ip([`link delete dev ${nameOnHost(dir)}`])),
    succeeds(toolsIn(namespacePath).ip([`link delete dev ${egressLink.name}`])),
  ]);
}

/** slirp4netns does not end when another program deletes its tap. */
async function requireTap({ identity: { pid } }: ProgramProcess): Promise<void> {
  const isTap = (descriptor: number): boolean =>
    /^iff:\t\S/m.test(readOrEmptySync(`/proc/${pid}/fdinfo/${descriptor}`));
  if (readProcessStat(pid)?.state === "T" || !FIRST_DESCRIPTORS.some(isTap))
    throw new Error("it does not read its tap");
}
