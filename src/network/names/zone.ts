/** The names and addresses of one network, and what its name server answers. */
import { rangeContains, readRange } from "#model/address-range.ts";
import { type DnsQuery, type DnsRecord, recordTypes } from "./dns-message.ts";

export interface ZoneSettings {
  /** A domain such as "shop.internal". */
  readonly domain: string;
  readonly range: string;
  /** The name server for all other names. Absent without egress, because queries would carry data out. */
  readonly upstream?: string;
  /** Guests try these domains of the host after their own. */
  readonly searchDomains?: readonly string[];
}

export interface Host {
  readonly kind: "vm" | "service";
  readonly name: string;
  readonly address: string;
  /** Only VMs have one. */
  readonly macAddress?: string;
}

export type Resolution =
  /** Without a record, the name exists but has none of this type. After NXDOMAIN for AAAA, musl would discard A too. */
  | { readonly kind: "found"; readonly record: DnsRecord | undefined }
  | { readonly kind: "unknown" }
  | { readonly kind: "forward"; readonly upstream: string };

export interface Zone {
  settings: ZoneSettings;
  /** Undefined removes the host. */
  set(id: string, host: Host | undefined): void;
  hostWithMac(macAddress: string): Host | undefined;
  resolve(query: Pick<DnsQuery, "name" | "type">): Resolution;
}

const REVERSE_NAME = /^(\d+)\.(\d+)\.(\d+)\.(\d+)\.in-addr\.arpa$/;

export function createZone(settings: ZoneSettings): Zone {
  const hosts = new Map<string, Host>();
  // Sets, because a new host may take a name or an address before its last owner is removed.
  const index = new Map<string, Set<Host>>();
  const keysOf = ({ kind, name, address, macAddress }: Host): string[] => [
    `${kind} ${name.toLowerCase()}`,
    `address ${address}`,
    ...(macAddress === undefined ? [] : [`mac ${macAddress}`]),
  ];
  const find = (key: string): Host | undefined => [...(index.get(key) ?? [])].at(-1);

  const zone: Zone = {
    settings,
    set(id, host) {
      const old = hosts.get(id);
      if (old !== undefined) {
        for (const key of keysOf(old)) {
          const owners = index.get(key);
          owners?.delete(old);
          if (owners?.size === 0) index.delete(key);
        }
        hosts.delete(id);
      }
      if (host === undefined) return;
      hosts.set(id, host);
      for (const key of keysOf(host)) index.set(key, (index.get(key) ?? new Set<Host>()).add(host));
    },
    hostWithMac: (macAddress) => find(`mac ${macAddress}`),
    resolve({ name, type }) {
      const { domain, range, upstream } = zone.settings;
      const found = (record: DnsRecord | undefined): Resolution => {
        if (record === undefined) return { kind: "unknown" };
        const isWanted = type === recordTypes[record.kind] || type === recordTypes.any;
        return { kind: "found", record: isWanted ? record : undefined };
      };
      if (name === domain) return { kind: "found", record: undefined };
      const isFull = name.endsWith(`.${domain}`);
      if (isFull || (name !== "" && !name.includes("."))) {
        const short = isFull ? name.slice(0, -domain.length - 1) : name;
        const host = find(`service ${short}`) ?? find(`vm ${short}`);
        if (isFull || host !== undefined) return found(host && { kind: "address", address: host.address });
      }
      const address = REVERSE_NAME.exec(name)?.slice(1).toReversed().join(".");
      const own = readRange(range);
      if (address !== undefined && own !== undefined && rangeContains(own, address)) {
        const host = find(`address ${address}`);
        return found(host && { kind: "name", name: `${host.name}.${domain}` });
      }
      // The answer is not REFUSED: musl ignores it, and waits for 5 seconds.
      return upstream === undefined ? { kind: "unknown" } : { kind: "forward", upstream };
    },
  };
  return zone;
}
