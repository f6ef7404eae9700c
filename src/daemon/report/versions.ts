/** The versions of Blixard, this machine and its programs, for `blixard node report`. */
import { cpus, hostname, machine, release, totalmem, uptime, version as kernelBuild } from "node:os";
import { messageOf } from "#base/errors.ts";
import { approximateSize } from "#base/quantity.ts";
import type { Config } from "#config/config.ts";
import type { Environment } from "#config/paths.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { readOrEmpty } from "#process/read-file.ts";
import { runCommand } from "#process/run.ts";
import { toolsOf } from "../doctor/check-host.ts";

const TIMEOUT_MS = 10_000;

/** Yields one line for each. */
export async function* readVersions(
  { runtime, store }: Config,
  options: { readonly version: string; readonly environment: Environment; readonly signal: AbortSignal },
): AsyncGenerator<string> {
  const tools = toolsOf(options.environment);
  const [, system = "unknown"] = /^PRETTY_NAME="?([^"\n]*)/m.exec(await readOrEmpty("/etc/os-release")) ?? [];
  const facts = {
    blixard: options.version,
    "node.js": process.versions.node,
    host: `${hostname()}, up for ${Math.round(uptime())} s`,
    system,
    kernel: `${release()} ${kernelBuild()} ${machine()}`,
    processors: `${cpus().length} of ${cpus()[0]?.model}`,
    memory: approximateSize(totalmem()),
  };
  for (const [name, fact] of Object.entries(facts)) yield `${name}: ${fact}\n`;

  async function readVersion(name: string, flag: string): Promise<string> {
    const command = findTool(name, tools);
    const environment = toolEnvironment(command, tools);
    const result = await runCommand({
      command,
      args: [flag],
      environment,
      timeoutMs: TIMEOUT_MS,
      signal: options.signal,
    });
    return `${result.stdout}${result.stderr}`.trim().split("\n")[0] || "it has printed no version";
  }

  const withLongFlag = [
    runtime.qemuBinary,
    "qemu-img",
    store.etcdBinary,
    "dnsmasq",
    "nft",
    "slirp4netns",
    "wg",
    "wireguard-go",
    "bwrap",
  ];
  const programs = [
    ...[...withLongFlag, "systemctl"].map((name) => [name, "--version"] as const),
    ["haproxy", "-v"],
    ["ip", "-V"],
  ] as const;
  for (const [name, flag] of programs) yield `${name}: ${await readVersion(name, flag).catch(messageOf)}\n`;
}
