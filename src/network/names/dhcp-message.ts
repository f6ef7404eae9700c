/** Answers DHCP requests (RFC 2131, options in RFC 2132). A VM always has the same address, so there are no leases to keep. Pure. */
import { gatewayOf, netmaskOf } from "#model/address-range.ts";
import { GUEST_MTU_BYTES } from "#model/network/network.ts";
import { bytesOfName } from "./dns-message.ts";
import type { Zone } from "./zone.ts";

export type DhcpResult =
  /** Send `reply` to `address`. The kernel knows the VM's MAC address, so it arrives before the guest has its address. */
  | { readonly kind: "answered" | "refused"; readonly reply: Buffer; readonly address: string }
  | { readonly kind: "ignored" | "unknown" | "malformed" };

const offsets = { transaction: 4, flags: 10, clientAddress: 12, yourAddress: 16, mac: 28, cookie: 236, options: 240 };
const types = { discover: 1, offer: 2, request: 3, acknowledge: 5, refuse: 6, inform: 8 };
const codes = {
  pad: 0,
  netmask: 1,
  router: 3,
  nameServer: 6,
  hostName: 12,
  domain: 15,
  mtu: 26,
  requestedAddress: 50,
  leaseTime: 51,
  type: 53,
  server: 54,
  clientId: 61,
  searchDomains: 119,
  end: 255,
};
/** Operation, Ethernet, and the length of its addresses. */
const REQUEST_START = Buffer.from([1, 1, 6]);
const REPLY_START = [2, 1, 6];
const COOKIE = 0x63825363;
/** RFC 1542, section 2.1. */
const MINIMUM_REPLY_BYTES = 300;
/** A guest that was suspended for longer asks again, and gets the same address. */
const LEASE_SECONDS = 30 * 24 * 3600;

export function answerDhcp(request: Buffer, zone: Pick<Zone, "settings" | "hostWithMac">): DhcpResult {
  const options = readOptions(request);
  const type = options?.get(codes.type)?.[0];
  if (options === undefined || type === undefined) return { kind: "malformed" };
  if (![types.discover, types.request, types.inform].includes(type)) return { kind: "ignored" };
  const mac = request.toString("hex", offsets.mac, offsets.mac + 6).replaceAll(/..(?!$)/g, "$&:");
  const host = zone.hostWithMac(mac);
  if (host === undefined) return { kind: "unknown" };

  const { domain, range, searchDomains = [] } = zone.settings;
  const gateway = bytesOf(gatewayOf(range));
  const clientAddress = request.subarray(offsets.clientAddress, offsets.clientAddress + 4);
  // A clone asks for the address of its template.
  const isRefused =
    type === types.request && (options.get(codes.requestedAddress) ?? clientAddress).join(".") !== host.address;
  const hasLease = !isRefused && type !== types.inform;
  const replyType = isRefused ? types.refuse : type === types.discover ? types.offer : types.acknowledge;
  const clientId = options.get(codes.clientId);
  const settings = [
    option(codes.netmask, bytesOf(netmaskOf(range))),
    // Guests need a router even without egress: clients of published services come from outside the range.
    option(codes.router, gateway),
    option(codes.nameServer, gateway),
    // A guest that has a name keeps it: it may differ from that of its VM.
    options.has(codes.hostName) ? [] : option(codes.hostName, Buffer.from(host.name)),
    option(codes.domain, Buffer.from(domain)),
    option(codes.searchDomains, [domain, ...searchDomains].flatMap(bytesOfName)),
    option(codes.mtu, [GUEST_MTU_BYTES >> 8, GUEST_MTU_BYTES & 255]),
  ];
  const replyOptions = [
    option(codes.type, [replyType]),
    option(codes.server, gateway),
    // RFC 6842.
    clientId === undefined ? [] : option(codes.clientId, clientId),
    hasLease
      ? option(
          codes.leaseTime,
          [24, 16, 8, 0].map((shift) => (LEASE_SECONDS >> shift) & 255),
        )
      : [],
    ...(isRefused ? [] : settings),
    [codes.end],
  ].flat();

  const reply = Buffer.alloc(Math.max(MINIMUM_REPLY_BYTES, offsets.options + replyOptions.length));
  reply.set(REPLY_START);
  request.copy(reply, offsets.transaction, offsets.transaction, offsets.transaction + 4);
  request.copy(reply, offsets.flags, offsets.flags, offsets.flags + 2);
  if (replyType === types.acknowledge) reply.set(clientAddress, offsets.clientAddress);
  if (hasLease) reply.set(bytesOf(host.address), offsets.yourAddress);
  request.copy(reply, offsets.mac, offsets.mac, offsets.mac + 6);
  reply.writeUInt32BE(COOKIE, offsets.cookie);
  reply.set(replyOptions, offsets.options);
  return { kind: isRefused ? "refused" : "answered", reply, address: host.address };
}

/** Undefined if it is not a request, or an option is cut off. */
function readOptions(request: Buffer): ReadonlyMap<number, Buffer> | undefined {
  if (request.length < offsets.options || request.readUInt32BE(offsets.cookie) !== COOKIE) return undefined;
  if (!request.subarray(0, REQUEST_START.length).equals(REQUEST_START)) return undefined;
  const options = new Map<number, Buffer>();
  let offset = offsets.options;
  for (let code = request[offset]; code !== undefined && code !== codes.end; code = request[offset]) {
    const end = code === codes.pad ? offset + 1 : offset + 2 + (request[offset + 1] ?? 0);
    if (end > request.length) return undefined;
    options.set(code, request.subarray(offset + 2, end));
    offset = end;
  }
  return options;
}

function option(code: number, data: Buffer | readonly number[]): number[] {
  return [code, data.length, ...data];
}

function bytesOf(address: string): number[] {
  return address.split(".").map(Number);
}
