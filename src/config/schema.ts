/**
 * The schema: one table with every key of the configuration.
 *
 * To add a key, add it here. Validation, its environment variable (`BLIXARD_<SECTION>__<KEY>`), `config show`,
 * docs/reference/configuration.md and the type `Config` follow. Rules between keys belong in `rules.ts`, `OTEL_*`
 * variables in `otel-variables.ts`.
 */
import { PATH_MTU } from "#model/network/mtu.ts";
import { DEFAULT_SCRUB_INTERVAL_MS } from "#disks/rules/disk-copy.ts";
import type { Destinations } from "./destinations.ts";
import { acmeKeys } from "./acme-keys.ts";
import { list } from "./collection-kinds.ts";
import { labels } from "./label-kind.ts";
import { historyKeys, observabilityKeys } from "./observability-keys.ts";
import { defaultDataDirectory } from "./paths.ts";
import {
  isSection,
  optional,
  section,
  withComputedDefault,
  withDefault,
  type Key,
  type ObjectOf,
  type SectionKeys,
} from "./schema-types.ts";
import {
  address,
  advertisedAddress,
  boolean,
  choice,
  decimal,
  duration,
  endpoint,
  fixedAddress,
  integer,
  path,
  pemFile,
  size,
  text,
} from "./value-kinds.ts";

const MEBIBYTE = 1024 ** 2;
const COPY_PORT_COUNT = 1_000;
const DEFAULT_PORT = 7001;

const nodeId = text({
  pattern: /^[A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/,
  expectation: "1 to 63 letters, digits, '-', '_' and '.', beginning and ending with a letter or digit",
});
const name = text({
  pattern: /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/,
  expectation: "1 to 63 lower-case letters, digits and '-'",
});
const hostName = text({
  pattern: /^(?=.{1,253}$)[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?(\.[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*$/,
  expectation: "a host name",
});
const ipv4Address = text({
  pattern: /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(?:\.(?!$)|$)){4}$/,
  expectation: "an IPv4 address",
});

export const proxyDefaults = { maxConnections: 16_384, maxRequestRate: 25_000 };

export const configSchema = {
  cluster: section("The cluster that this node belongs to.", {
    name: withDefault(name, "blixard", "Name of the cluster. It is `service.namespace` on every signal."),
  }),
  node: section("This machine.", {
    id: optional(
      nodeId,
      "Name of the node, unique in the cluster (default: the host name at the first start). The data directory stores the name, so a later change of the host name has no effect.",
    ),
    data_dir: withComputedDefault(
      path,
      "`/var/lib/blixard` as root, else `./.blixard`",
      ({ host }) => defaultDataDirectory(host),
      "Directory for all data of the node: disks, images and the store.",
    ),
    run_dir: optional(
      path,
      "Directory for sockets and `endpoints.json` (default: a directory below `/run/blixard` or `$XDG_RUNTIME_DIR/blixard`, named after the data directory).",
    ),
    bind: withDefault(
      address,
      { host: "127.0.0.1", port: DEFAULT_PORT },
      "TCP address of the API, which also listens on a Unix socket. Port 0 selects a free port. Unless this is set, a node that joined a cluster listens at the address by which it reaches the cluster.",
    ),
    public_address: optional(
      advertisedAddress,
      "Address at which users outside the nodes' network reach the API, as a host or a host and port, if the machine is behind NAT. Tokens for users name it, and logins learn it. Nodes do not use it among themselves.",
    ),
    allow_insecure_bind: withDefault(
      boolean,
      false,
      "Accept calls from other machines without TLS. Others on the network can then read the token and the data.",
    ),
    vcpu_overcommit: withDefault(
      decimal({ minimum: 1, maximum: 64 }),
      4,
      "Number of virtual CPUs to place per CPU of the machine.",
    ),
    max_vms: withDefault(integer({ minimum: 1, maximum: 100_000 }), 1_000, "Maximum number of VMs on this node."),
    labels: withDefault(
      labels,
      {},
      'Labels of this node. VMs can require them: `vm create --constraint zone=a` needs a node with `labels = { zone = "a" }`.',
    ),
    capacity: section("Resources of the machine. Set these keys to override the detected values.", {
      vcpus: optional(
        integer({ minimum: 1, maximum: 65_536 }),
        "Number of CPUs (default: all CPUs of the machine). A lower limit of the control group applies anyway.",
      ),
      memory: optional(
        size({ minimumBytes: 64 * MEBIBYTE }),
        "Memory (default: the memory of the machine, or the limit of the control group).",
      ),
      disk: optional(
        size({ minimumBytes: 64 * MEBIBYTE }),
        "Space for disks and images (default: the space of the data directory's file system that is free or used by VMs).",
      ),
    }),
    reserved: section("Resources that are never given to guests.", {
      vcpus: withDefault(integer({ minimum: 0, maximum: 65_536 }), 0, "Number of CPUs."),
      memory: withDefault(size({ minimumBytes: 0 }), 512 * MEBIBYTE, "Memory for the node, the system and QEMU."),
      disk: withDefault(size({ minimumBytes: 0 }), 1024 * MEBIBYTE, "Disk space to keep free."),
    }),
  }),
  runtime: section("The hypervisor that runs the guests.", {
    driver: withDefault(
      choice("qemu", "simulated"),
      "qemu",
      "Hypervisor. `simulated` starts no guests and is for scale tests; every VM state says that it is simulated.",
    ),
    accelerator: withDefault(
      choice("auto", "kvm", "tcg"),
      "auto",
      "CPU virtualisation. `auto` runs a small test guest to find out whether KVM works, and otherwise uses TCG.",
    ),
    machine: withDefault(
      choice("auto", "q35", "microvm"),
      "auto",
      "QEMU machine type. `auto` uses microvm with KVM, and q35 without it. Emulated guests boot more reliably on a q35.",
    ),
    qemu_binary: withDefault(text(), "qemu-system-x86_64", "Name or path of the QEMU program."),
    guardian: withDefault(
      choice("auto", "service"),
      "auto",
      "How the guardian, the parent process of all guests, is started. `auto`: the node starts it when it is not running. `service`: a service manager runs `blixard guardian run`.",
    ),
    unguarded_egress: withDefault(
      boolean,
      false,
      "Let guests with egress connect wherever this machine can: to itself (its loopback interface is 10.0.2.2), other nodes, private ranges and its cloud's metadata service. Use it only if you trust all guests. When this is false, nftables blocks these connections, and guests with egress need a node that runs as root.",
    ),
    first_copy_port: withDefault(
      integer({ minimum: 1_024, maximum: 65_536 - COPY_PORT_COUNT }),
      17_000,
      `First of ${COPY_PORT_COUNT} TCP ports on the address of \`node.bind\`. A copy on this node uses one for each disk, and one more. Other nodes must be able to reach them.`,
    ),
    scrub_interval: withDefault(
      duration({ minimumMs: 1_000, maximumMs: 365 * 24 * 3_600_000 }),
      DEFAULT_SCRUB_INTERVAL_MS,
      "Time between two scrubs of a VM with two disk copies that runs on this node. A scrub reads and compares both copies.",
    ),
    warm_start: withDefault(
      boolean,
      false,
      "Prepare guests for images that VMs boot from. After the first VM, the node boots one more guest and saves it; later VMs with the same image and settings continue from it, as from a template. Needs Blixard's guest agent. VMs with additional disks, user data or a private network always boot.",
    ),
  }),
  network: section("Private networks. The tunnels between nodes are open only while the node has such a network.", {
    tunnel_address: optional(
      ipv4Address,
      "IPv4 address of this machine at which other nodes reach its tunnels (default: the address of its API).",
    ),
    tunnel_port: optional(
      integer({ minimum: 1, maximum: 65_534 }),
      "UDP port of VXLAN. WireGuard uses the next port (default: the port of `node.bind`).",
    ),
    tunnel_mtu: optional(
      integer({ minimum: PATH_MTU.minimum, maximum: PATH_MTU.maximum }),
      "MTU of the paths to other nodes, in bytes. Set it if they carry less than the interface does (default: the MTU that the interface with the tunnel's address has when the node starts).",
    ),
    http_listen: withDefault(
      fixedAddress,
      { host: "0.0.0.0", port: 80 },
      "Address at which routes answer HTTP. It is open only while the cluster needs it. Nodes on one machine need different ones.",
    ),
    https_listen: withDefault(
      fixedAddress,
      { host: "0.0.0.0", port: 443 },
      "Address at which routes with a certificate answer HTTPS.",
    ),
    proxy_max_connections: withDefault(
      integer({ minimum: 128, maximum: 1_048_576 }),
      proxyDefaults.maxConnections,
      "Maximum number of clients' connections to this node's routes and published TCP ports. One project can use about a quarter.",
    ),
    proxy_max_request_rate: withDefault(
      integer({ minimum: 10, maximum: 10_000_000 }),
      proxyDefaults.maxRequestRate,
      "Maximum number of requests or TCP connections per second that this node passes to one port of a service.",
    ),
    max_connections: withDefault(
      integer({ minimum: 1_024, maximum: 1_048_576 }),
      32_768,
      "Maximum number of connections that one guest has opened and not closed. The kernel's `nf_conntrack_max` limits those of all guests of a network on this node.",
    ),
    max_connection_rate: withDefault(
      integer({ minimum: 10, maximum: 1_000_000 }),
      5_000,
      "Maximum number of connections that one guest opens per second.",
    ),
  }),
  images: section("Images that VMs boot from.", {
    catalog_file: optional(
      path,
      "TOML file with the images that `blixard image catalog` lists (default: the file `images/catalog.toml` of the package, which shows the format).",
    ),
  }),
  store: section("Storage of the cluster's state. Without `endpoints`, the node runs its own etcd.", {
    endpoints: optional(
      list(endpoint, 9),
      'Addresses of an existing etcd cluster, for example `["https://10.0.0.5:2379"]`.',
    ),
    etcd_binary: withDefault(text(), "etcd", "Name or path of the etcd program. Only used without `endpoints`."),
    peer_bind: optional(
      address,
      "Address where the node's own etcd listens for other etcd members (default: the host of `node.bind`, and the port after its port).",
    ),
    ca_file: optional(pemFile, "PEM file with the certificate authorities to trust for `endpoints`."),
    certificate_file: optional(pemFile, "PEM file with the client certificate for `endpoints`."),
    key_file: optional(pemFile, "PEM file with the private key of the certificate."),
  }),
  api: section("Limits of the API.", {
    max_request_size: withDefault(
      size({ minimumBytes: 64 * 1024, maximumBytes: 64 * MEBIBYTE }),
      4 * MEBIBYTE,
      "Maximum size of a request message.",
    ),
    max_concurrent_calls: withDefault(
      integer({ minimum: 1, maximum: 100_000 }),
      1_000,
      "Maximum number of concurrent calls, separately for the Unix socket and for TCP. Callers without credentials can use one eighth of it. Further calls are refused with TOO_MANY_REQUESTS.",
    ),
    allowed_hosts: withDefault(
      list(hostName, 64),
      [],
      "Host names that callers may use for the API and the metrics page, in addition to IP addresses and names without a dot. Requests for other names are refused.",
    ),
    drain_timeout: withDefault(
      duration({ minimumMs: 0, maximumMs: 600_000 }),
      10_000,
      "Maximum time to finish active calls when the node stops.",
    ),
  }),
  backup: section("Backups that this node reads and writes.", {
    folder_roots: withDefault(
      list(path, 64),
      ["/mnt"],
      "Folders below which backup targets may lie. Use real paths, because no link is followed. A root that contains the data directory, or lies in it, is not used. With an empty list, only S3 can be used.",
    ),
  }),
  acme: section(
    "How the leader orders the certificates of routes. Give all nodes the same values, because any of them may lead.",
    acmeKeys,
  ),
  history: section("What the node keeps on its disk, so that you can see why without a backend.", historyKeys),
  observability: section("Metrics, traces and logs of the node.", observabilityKeys),
} as const;

/** Effective values of all keys. */
export type KeyValues = ObjectOf<typeof configSchema>;

/** The complete, valid and frozen configuration. */
export interface Config extends KeyValues {
  readonly destinations: Destinations;
  /** Path of the declarative configuration that defines the destinations. Undefined: the keys define them. */
  readonly otelFile: string | undefined;
  /** The user has not chosen the address of the metrics page, so the page may move if its port is taken. */
  readonly hasDefaultMetricsBind: boolean;
}

export interface ConfigKey {
  /** `observability.tracing.otlp_endpoint` */
  readonly path: string;
  /** `BLIXARD_OBSERVABILITY__TRACING__OTLP_ENDPOINT` */
  readonly variable: string;
  readonly key: Key<unknown>;
}

/** All keys of a schema, in its order. */
export function flattenKeys(keys: SectionKeys, prefix = ""): readonly ConfigKey[] {
  return Object.entries(keys).flatMap(([own, item]) => {
    const itemPath = `${prefix}${own}`;
    return isSection(item)
      ? flattenKeys(item.keys, `${itemPath}.`)
      : [{ path: itemPath, variable: variableOf(itemPath), key: item }];
  });
}

/** TCP ports on which other nodes write to copies of disks. */
export function copyPortsOf({ node, runtime }: Config): { host: string; first: number; count: number } {
  return { host: node.bind.host, first: runtime.firstCopyPort, count: COPY_PORT_COUNT };
}

/** UDP ports of the tunnels of private networks. */
export function tunnelPortsOf({ network, node }: Config): { readonly vxlan: number; readonly wireGuard: number } {
  const vxlan = network.tunnelPort ?? (node.bind.port === 0 ? DEFAULT_PORT : node.bind.port);
  return { vxlan, wireGuard: vxlan + 1 };
}

/** The environment variable of a key. */
export function variableOf(keyPath: string): string {
  return `BLIXARD_${keyPath.replaceAll(".", "__").toUpperCase()}`;
}
