/**
 * Keeps the dnsmasq of one network, which runs in its router. plan/plan-gateway.ts limits and counts what guests send.
 *
 *   change ─► files ─► SIGHUP ─► dnsmasq ─► its leases ─► files
 *
 * One process for the whole node would read the packets of all projects, and one fault or flood would reach all of
 * them. Each further dnsmasq takes 0.5 MiB. Each change of a name makes it read all names again, so a large network
 * collects changes for a moment. A real `net_admin` would let it make a tunnel into another network, so it gets one
 * that allows nothing.
 */
import { hash } from "node:crypto";
import { chownSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { PrivateNetwork } from "#model/network/network.ts";
import { type KeptProgram, keepProgram, type ProgramVersion } from "#process/keeper/kept-program.ts";
import { findServing, planProgramRules } from "#process/keeper/program-directory.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import type { ProgramPlace } from "../program-host.ts";
import { createDnsmasqProbe, type DnsmasqFiles, jailDnsmasq, writeDnsmasqFiles } from "./dnsmasq.ts";
import { readHostResolver } from "./host-resolver.ts";
import { type Guest, parseLeases, planAddresses, planArguments } from "./plan-name-server.ts";

export interface NameServer extends Pick<KeptProgram, "problem" | "release" | "remove"> {
  /**
   * Call it regularly, because it also follows the leases and the host's search domains. Until the first call, dnsmasq
   * has the files of an earlier daemon.
   * @param names the result of `planNames`, if it may have changed
   * @throws errors of the file system
   */
  follow(network: PrivateNetwork, guests: readonly Guest[], names?: DnsmasqFiles): void;
}

const leasesPathOf = (processDir: string): string => join(processDir, "leases");

export function keepNameServer(network: PrivateNetwork, place: ProgramPlace): NameServer {
  const { dir, user, namespacePath, tools } = place;
  const args = planArguments(network, dir);
  const launch: ProgramVersion["launch"] = (start, process) => {
    const leasesPath = leasesPathOf(process.dir);
    writeFileSync(leasesPath, "");
    chownSync(leasesPath, user.uid, user.gid);
    // With a real `net_admin`, it could make a tunnel into any other network.
    const rules = { ...planProgramRules(user, dir), network: { namespacePath }, nominalCapabilities: ["net_admin"] };
    return start({ ...jailDnsmasq(rules, tools), args: [...args, `--dhcp-leasefile=${leasesPath}`] });
  };
  // To forget the leases, `follow` appends something to the version. A new daemon must take that process over too.
  const base = hash("sha256", [place.namespaceId, ...args].join(" "));
  const running = findServing(dir)?.version;
  const kept = keepProgram({
    ...place,
    title: `the name server of network ${network.name}`,
    version: running?.startsWith(base) === true ? running : base,
    launch,
    probe: createDnsmasqProbe(),
    followsUpgradesOf: "dnsmasq",
    stopGraceMs: 0,
  });
  // An earlier daemon may have ended between writing the files and the signal.
  let mayBeBehind = true;
  return {
    ...kept,
    follow(current, guests, names) {
      const serving = kept.serving();
      const leases = parseLeases(serving === undefined ? "" : readOrEmptySync(leasesPathOf(serving.dir)));
      const { searchDomains } = readHostResolver(place.etcDir);
      const { files, mustForgetLeases } = planAddresses(current, { guests, leases, searchDomains });
      if (writeDnsmasqFiles(dir, { ...files, ...names }) || mayBeBehind) kept.signal("SIGHUP");
      mayBeBehind = false;
      if (mustForgetLeases) kept.update({ version: `${base} ${serving?.dir}`, launch });
    },
  };
}
