/** Follows the version of the installed etcd, which decides whether this node can become a server. */
import { stat } from "node:fs/promises";
import { toBlixardError } from "#base/errors.ts";
import { formatEtcdVersion } from "#model/cluster/etcd-version.ts";
import type { NodeRegistration } from "#model/cluster/node.ts";
import { findTool } from "#process/find-tool.ts";
import { readEtcdVersion } from "#store/etcd/member/etcd-version.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";

const INTERVAL_MS = 10_000;

export async function followEtcdVersion(
  { config, tools, peerListener, tasks, clock }: StartEnvironment,
  lifecycle: Lifecycle,
): Promise<() => NodeRegistration["etcdVersion"]> {
  let version: NodeRegistration["etcdVersion"];
  /** The program runs again only when its file has changed. */
  let knownFile = "";

  async function read(signal?: AbortSignal): Promise<number> {
    try {
      const path = findTool(config.store.etcdBinary, tools);
      const { ino, ctimeMs } = await stat(path);
      const file = `${path} ${ino} ${ctimeMs}`;
      if (file !== knownFile) version = await versionOf(path, signal);
      knownFile = file;
    } catch (error) {
      knownFile = "";
      // An agent runs without etcd. A host that is only too busy to start it may still become a server.
      if (isUnusable(error)) version = "";
    }
    return INTERVAL_MS;
  }

  if (peerListener !== undefined) {
    await read();
    const { start, stop } = tasks.repeat({ name: "etcd_version", clock }, read);
    lifecycle.start("version of etcd", { start: () => start(INTERVAL_MS), stop });
  }
  return () => version;
}

function versionOf(path: string, signal: AbortSignal | undefined): Promise<string> {
  return readEtcdVersion(path, signal).then(formatEtcdVersion, (error: unknown) => {
    if (isUnusable(error)) return "";
    throw error;
  });
}

function isUnusable(error: unknown): boolean {
  return ["TOOL_MISSING", "TOOL_TOO_OLD"].includes(toBlixardError(error).code);
}
