/**
 * Configuration for cloud-init in the guest (data source NoCloud): a small disk with the guest's name, the SSH keys of
 * its users, the user data and Blixard's own part.
 */
import { gunzipSync } from "node:zlib";
import { isCompressed, MAXIMUM_UNPACKED_USER_DATA_BYTES, parsePlainUserData } from "#model/vm/cloud-init.ts";
import { userNetworkAddresses } from "#model/vm/vm-network.ts";
import { type AgentService, agentServiceScript } from "../seed/guest-agent-service.ts";
import { SETTINGS_SCRIPT, settingsScript } from "../seed/guest-settings-service.ts";
import type { QemuNetwork } from "../plan/qemu-plan.ts";
import { buildSeedVolume } from "../seed/seed-volume.ts";

export interface SeedOptions extends AgentService {
  readonly vmId: string;
  readonly hostname: string;
  readonly sshKeys: readonly string[];
  /** "": no user data. */
  readonly userData: string;
  readonly network: QemuNetwork | undefined;
}

// cloud-init and tiny-cloud look for this label.
const LABEL = "cidata";

/** The same VM gives the same bytes, so a restarted guest does not repeat the work of its first boot. */
export function buildCloudInitSeed(options: SeedOptions): Buffer {
  const { vmId, hostname, sshKeys, userData, network } = options;
  const metaData = { "instance-id": vmId, "local-hostname": hostname, "public-keys": sshKeys };
  return buildSeedVolume(LABEL, {
    // JSON is valid YAML.
    "meta-data": `${JSON.stringify(metaData, null, 2)}\n`,
    // The file must exist.
    "user-data": userData === "" ? "#cloud-config\n{}\n" : `${plainTextOf(userData)}\n`,
    "vendor-data": `#cloud-boothook\n#!/bin/sh\n${agentServiceScript(options, { hostname, ...ownAddressOf(network) })}`,
    [SETTINGS_SCRIPT]: settingsScript(hostname, sshKeys),
    ...(network === undefined ? {} : { "network-config": `${JSON.stringify(planNetworkConfig(network), null, 2)}\n` }),
  });
}

/** Not every reader of the seed knows gzip. */
function plainTextOf(userData: string): string {
  if (!isCompressed(userData)) return userData;
  const bytes = gunzipSync(Buffer.from(userData, "base64"), { maxOutputLength: MAXIMUM_UNPACKED_USER_DATA_BYTES });
  return parsePlainUserData(bytes.toString(), "spec.userData");
}

/** On a bridge, another DHCP server may change the address at any time. Debian uses 127.0.1.1 for such machines. */
function ownAddressOf(network: QemuNetwork | undefined): { readonly address: string; readonly domain: string } {
  if (network?.kind === "user") return { address: userNetworkAddresses.guest, domain: "" };
  return network?.lease ?? { address: "127.0.1.1", domain: "" };
}

/**
 * Version 2, which the images of all distributions read. The user network gives every guest the same addresses, so these
 * guests need no DHCP client. The interface keeps the name that the guest gave it.
 */
function planNetworkConfig(network: QemuNetwork) {
  const { kind, macAddress } = network;
  const { guest, gateway, nameServer } = userNetworkAddresses;
  const search = (network.kind === "user" && network.searchDomains) || [];
  const nameservers = { addresses: [nameServer], ...(search.length > 0 && { search }) };
  const fixed = {
    addresses: [`${guest}/24`],
    // Other networks can reach published ports, also without egress.
    routes: [{ to: "0.0.0.0/0", via: gateway }],
    // Without egress, nobody would answer, and a name takes 10 seconds to fail. sshd and sudo look up names by themselves.
    ...(network.kind === "user" && network.egress === true ? { nameservers } : {}),
  };
  // Without `use-domains`, Debian ignores the search domain, and short names fail.
  const settings = kind === "user" ? fixed : { dhcp4: true, "dhcp4-overrides": { "use-domains": true } };
  return { version: 2, ethernets: { eth0: { match: { macaddress: macAddress }, ...settings } } };
}
