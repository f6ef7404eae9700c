/** What the name server of a network and the DNS forwarder of a node have in common: both are dnsmasq 2.90 or newer. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { findTool, type FindToolOptions } from "#process/find-tool.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import type { ProgramProcess } from "#process/keeper/kept-program.ts";
import { readOrEmptySync } from "#process/read-file.ts";

/** The lines of files that dnsmasq reads again on SIGHUP, while its sockets stay open. The keys are their options. */
export type DnsmasqFiles = Partial<
  Readonly<Record<"addn-hosts" | "servers-file" | "dhcp-hostsfile" | "dhcp-optsfile", readonly string[]>>
>;

/** Each has the name of its option, in the program's directory. */
export const fileOption = (dir: string, option: keyof DnsmasqFiles): string => `--${option}=${join(dir, option)}`;

export function planCommonArguments(dir: string): readonly string[] {
  return [
    // The jail has chosen the user, and has no /etc/passwd.
    ...["--keep-in-foreground", "--user=", "--group=", "--pid-file="],
    ...["--conf-file=/dev/null", "--no-hosts", "--no-resolv", "--bind-interfaces"],
    // Guests can cause log lines. An error at the start still goes to stderr.
    "--log-facility=/dev/null",
    // One guest must not see or change what another one gets.
    ...["--cache-size=0", "--no-ident"],
    "--local-ttl=5",
    // Guests have no IPv6. Otherwise, dnsmasq asks other servers for that address of its own names, and clients wait.
    "--filter-AAAA",
    fileOption(dir, "addn-hosts"),
    fileOption(dir, "servers-file"),
  ];
}

/** @throws BlixardError TOOL_MISSING */
export function jailDnsmasq(rules: JailRules, tools: FindToolOptions) {
  // It polls a socket for each open query, until it has a third of this. Then queries share them.
  const limits = [...(rules.limits ?? []), "--nofile=2048"];
  return jailProgram(findTool("dnsmasq", tools), { ...rules, limits }, tools);
}

/** Returns whether a file has changed. @throws errors of the file system */
export function writeDnsmasqFiles(dir: string, files: DnsmasqFiles): boolean {
  const changed = Object.entries(files)
    .map(([name, lines]) => ({ path: join(dir, name), text: `${lines.join("\n")}\n` }))
    .filter(({ path, text }) => readOrEmptySync(path) !== text);
  for (const { path, text } of changed) replaceVolatileFileSync(path, text, 0o644);
  return changed.length > 0;
}

/**
 * dnsmasq has no control socket, and the daemon cannot ask in a network's namespace. But it has one thread, which sleeps
 * only when it has opened its ports and has nothing to do. So it works if it sleeps, or has slept since the last probe.
 */
export function createDnsmasqProbe(): (process: ProgramProcess) => Promise<void> {
  let lastSleep: { readonly pid: number; readonly count: string | undefined } | undefined;
  return async ({ identity: { pid } }) => {
    const status = readFileSync(`/proc/${pid}/status`, "utf8");
    const count = /^voluntary_ctxt_switches:\t(\d+)/m.exec(status)?.[1];
    const sleeps = /^Name:\tdnsmasq$/m.test(status) && /^State:\tS/m.test(status);
    if (!sleeps && (lastSleep?.pid !== pid || lastSleep.count === count))
      throw new Error("it does not wait for queries");
    lastSleep = { pid, count };
  };
}
