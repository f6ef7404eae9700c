/**
 * The facts that `node doctor` collects about a host. `probe-host.ts` collects it, and `diagnose-host.ts` judges it.
 */
import type { GroupSupport } from "#guardian/protocol.ts";
import type { KvmVerdict } from "#runtime/qemu/host/accelerator-probe.ts";
import type { DiskAccess } from "#runtime/qemu/host/host-io.ts";

export interface HostFacts {
  readonly isRoot: boolean;
  /** `own`: it uses the same data directory. `of_root`: the installed node, which this user cannot ask. */
  readonly runningNode: "own" | "of_root" | undefined;
  /** Says why its etcd keeps the node from becoming a server. Empty: it does not. Undefined: no cluster has answered. */
  readonly etcdProblem: string | undefined;
  readonly tools: readonly ToolFact[];
  /** `shared_users`: it works, but the host has too few user IDs. `untested`: without root, or a program is missing. */
  readonly jail: "works" | "shared_users" | "untested" | Problem;
  readonly kvm: KvmFacts;
  readonly devices: { readonly tun: DeviceState; readonly vhostNet: DeviceState };
  readonly groups: GroupFacts;
  readonly clock: ClockFacts;
  readonly ports: readonly PortFact[];
  /** Present if the metrics page has its default port, and another program uses that. */
  readonly movedMetricsPage?: MovedPageFact | undefined;
  readonly bridges: BridgeFacts;
  /** UDP ports of VXLAN and WireGuard. */
  readonly tunnelPorts: readonly { readonly port: number; readonly isTaken: boolean }[];
  /** TCP ports on which other nodes write to copies of disks. */
  readonly copyPorts: { readonly first: number; readonly count: number };
  readonly disk: DiskFacts;
  readonly appArmor: AppArmorFacts;
  /** Empty without root. */
  readonly kernelFeatures: readonly KernelFeatureFact[];
}

export interface Problem {
  readonly message: string;
  readonly hint?: string | undefined;
}

export interface ToolFact {
  readonly name: string;
  /** The feature that needs the tool. Undefined: the node does not start. */
  readonly neededFor: string | undefined;
  readonly found: { readonly path: string; readonly version?: string } | Problem;
}

export interface KvmFacts {
  readonly configured: "auto" | "kvm" | "tcg";
  /** The kernel's module for this processor. Undefined: the processor offers no virtualisation. */
  readonly module: "kvm_intel" | "kvm_amd" | undefined;
  /** Undefined: the probe guest was not started. */
  readonly verdict: KvmVerdict | undefined;
}

/** `closed`: the users of guests may not open it. `sandboxed`: the guardian's service may not. */
export type DeviceState = "usable" | "missing" | "closed" | "sandboxed";

export interface GroupFacts {
  /** The controllers at the top of the hierarchy. Undefined: the host does not use cgroup v2. */
  readonly controllers: GroupSupport["controllers"] | undefined;
  readonly isWritable: boolean;
  /** The guardian's own report, if one runs. */
  readonly ofGuardian: GroupSupport | undefined;
}

export interface ClockFacts {
  /** Undefined: nobody could tell. */
  readonly isSynchronized: boolean | undefined;
  /** The kernel's clock source, such as "tsc". Empty: unknown. */
  readonly source: string;
}

export interface PortFact {
  /** The key of the configuration that sets it. */
  readonly key: string;
  readonly address: string;
  /** System code of the attempt to listen there. Undefined: it worked. */
  readonly error: string | undefined;
}

export interface MovedPageFact {
  readonly takenPort: number;
  /** The port that the running node has instead. Undefined: no node runs. */
  readonly port: number | undefined;
}

export interface BridgeFacts {
  readonly names: readonly string[];
  /** The module br_netfilter passes the packets on bridges through the host's firewall. */
  readonly areFiltered: boolean;
  /** The output of `iptables -S` and `nft list ruleset`. Undefined: it was not read. */
  readonly firewall: string | undefined;
}

export interface DiskFacts {
  readonly directory: string;
  readonly reservedBytes: number;
  readonly measured:
    | { readonly freeBytes: number; readonly fdatasyncMs: readonly number[]; readonly access: DiskAccess }
    | Problem;
}

export interface AppArmorFacts {
  readonly isEnabled: boolean;
  /** Why the programs of a node of root do not get Blixard's profile. */
  readonly ownProfileProblem?: Problem | undefined;
  /** The host's profiles that confine programs of the node. Blixard's profile takes their place. */
  readonly profiles: readonly { readonly program: string; readonly file: string }[];
}

export interface KernelFeatureFact {
  readonly name: "vxlan" | "wireguard" | "nftables" | "conntrack" | "packet_sockets";
  /** `untested`: its tool is missing. */
  readonly result: "works" | "untested" | Problem;
}
