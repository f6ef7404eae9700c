/** Reads what the agent needs to know about the machine that it runs on. */
import { mkdir } from "node:fs/promises";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { readPressure } from "#agent/node/node-pressure.ts";
import { measureNodeResources, type MeasuredResources } from "#agent/node/node-resources.ts";
import { readHostTotals } from "#agent/usage/host-totals.ts";
import { readDirectoryIdentity } from "#process/directory-identity.ts";
import { measureDiskUsage } from "#process/disk-usage.ts";
import { readBootId, readUptimeSeconds } from "#process/identity.ts";
import { planApiAddress, readHostAddresses } from "../addresses/advertised-address.ts";
import type { Lifecycle } from "../lifecycle.ts";
import type { StartEnvironment } from "../node-environment.ts";
import { followEtcdVersion } from "./follow-etcd-version.ts";
import type { NodeHost } from "./start-agent.ts";

export async function inspectHost(environment: StartEnvironment, lifecycle: Lifecycle): Promise<NodeHost> {
  const { config } = environment;
  return {
    resources: await measureResources(environment),
    addresses: await readHostAddresses(),
    // A port that changes with every start is useless for other nodes.
    apiAddress: config.node.bind.port === 0 ? undefined : await planApiAddress(config),
    location: `${readBootId()} ${readDirectoryIdentity(config.node.dataDir) ?? ""}`,
    etcdVersion: await followEtcdVersion(environment, lifecycle),
    readInterfaces: networkInterfaces,
    readPressure,
    readTotals: readHostTotals,
    readUptimeMs: () => readUptimeSeconds() * 1000,
  };
}

async function measureResources({ config }: StartEnvironment): Promise<MeasuredResources> {
  const { capacity, reserved, vcpuOvercommit, dataDir } = config.node;
  // It may have a file system of its own.
  const vmsDirectory = join(dataDir, "vms");
  await mkdir(vmsDirectory, { recursive: true, mode: 0o700 });
  return measureNodeResources({
    vmsDirectory,
    vmBytes: (await measureDiskUsage(vmsDirectory)).bytes,
    vcpusPerProcessor: vcpuOvercommit,
    reserved,
    configured: capacity,
  });
}
