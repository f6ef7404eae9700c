/** Facts about this machine and this process, read once at startup from files, without network requests. */
import { existsSync, readFileSync } from "node:fs";
import { arch, hostname, release, userInfo, version } from "node:os";
import { basename, join } from "node:path";
import { unlessThrown } from "#base/errors.ts";
import type { MachineIdentity } from "./cloud.ts";
import type { ContainerSigns } from "./container.ts";

export interface HostFacts {
  /** These facts are attributes of the resource as they are. */
  readonly attributes: Readonly<Record<string, string | number | undefined>>;
  /** Architecture in Node.js's terms (`x64`). */
  readonly architecture: string;
  readonly machine: MachineIdentity;
  readonly container: ContainerSigns;
  /** Namespace from the mounted Kubernetes service account. */
  readonly kubernetesNamespace: string | undefined;
}

const MACHINE_FILES = "/sys/class/dmi/id";
const NAMESPACE_FILE = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

export function readHostFacts(): HostFacts {
  const osRelease = readText("/etc/os-release") ?? "";
  return {
    attributes: {
      "host.name": hostname(),
      "host.id": firstLine(readText("/etc/machine-id")),
      "os.type": "linux",
      "os.name": /^ID="?([^"\n]*)"?$/m.exec(osRelease)?.[1],
      "os.version": release(),
      "os.build_id": version(),
      "os.description": /^PRETTY_NAME="?([^"\n]*)"?$/m.exec(osRelease)?.[1],
      "process.pid": process.pid,
      "process.parent_pid": process.ppid,
      "process.creation.time": new Date(performance.timeOrigin).toISOString(),
      "process.executable.path": process.execPath,
      "process.executable.name": basename(process.execPath),
      // The arguments are left out, because they may contain secrets.
      "process.command": process.argv[1],
      // The UID may have no entry in passwd.
      "process.owner": unlessThrown(() => userInfo().username),
      "process.runtime.name": "nodejs",
      "process.runtime.version": process.versions.node,
      "process.runtime.description": "Node.js",
    },
    architecture: arch(),
    machine: {
      vendor: readMachine("sys_vendor"),
      product: readMachine("product_name"),
      biosVersion: readMachine("bios_version"),
      chassisAssetTag: readMachine("chassis_asset_tag"),
      boardAssetTag: readMachine("board_asset_tag"),
    },
    container: {
      cgroup: readText("/proc/self/cgroup"),
      mountInfo: readText("/proc/self/mountinfo"),
      dockerFile: existsSync("/.dockerenv"),
      podmanFile: existsSync("/run/.containerenv"),
    },
    kubernetesNamespace: firstLine(readText(NAMESPACE_FILE)),
  };
}

function readMachine(name: string): string | undefined {
  return firstLine(readText(join(MACHINE_FILES, name)));
}

function readText(path: string): string | undefined {
  return unlessThrown(() => readFileSync(path, "utf8"));
}

function firstLine(text: string | undefined): string | undefined {
  const line = text?.split("\n", 1)[0]?.trim();
  return line === "" ? undefined : line;
}
