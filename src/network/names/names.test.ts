import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { answerDhcp } from "./dhcp-message.ts";
import { readAddresses, readDnsQuery, recordTypes, writeDnsAnswer } from "./dns-message.ts";
import { parseResolvConf } from "./host-resolver.ts";
import { createZone, type Zone } from "./zone.ts";

const AAAA = 28;

function shop(upstream?: string): Zone {
  const zone = createZone({ domain: "shop.internal", range: "10.9.0.0/16", ...(upstream && { upstream }) });
  zone.set("1", { kind: "vm", name: "db", address: "10.9.0.2", macAddress: "52:00:00:00:00:01" });
  return zone;
}

const addressOf = (zone: Zone, name: string): unknown => {
  const resolution = zone.resolve({ name, type: recordTypes.address });
  return resolution.kind === "found" && resolution.record?.kind === "address"
    ? resolution.record.address
    : resolution.kind;
};

/** Valid input with a few bytes changed and an end cut off reaches more of a parser than random bytes. */
function damaged(valid: Buffer): fc.Arbitrary<Buffer> {
  const changes = fc.array(fc.tuple(fc.nat(valid.length - 1), fc.nat(255)), { maxLength: 4 });
  const changed = fc.tuple(changes, fc.option(fc.nat(valid.length)), fc.uint8Array()).map(([some, length, more]) => {
    const copy = Buffer.from(valid);
    for (const [offset, byte] of some) copy[offset] = byte;
    return Buffer.concat([copy, more]).subarray(0, length ?? undefined);
  });
  return fc.oneof(
    changed,
    fc.uint8Array({ maxLength: 600, size: "max" }).map((bytes) => Buffer.from(bytes)),
  );
}

describe("DNS", () => {
  const query = (...labels: string[]): Buffer =>
    Buffer.from([
      0,
      7,
      1,
      0,
      0,
      1,
      0,
      0,
      0,
      0,
      0,
      0,
      ...labels.flatMap((label) => [label.length, ...Buffer.from(label)]),
      0,
      0,
      1,
      0,
      1,
    ]);

  test("a name has no IPv6 address, but exists", () => {
    assert.deepEqual(shop().resolve({ name: "db.shop.internal", type: AAAA }), { kind: "found", record: undefined });
  });

  test("other names leave the network only if it has egress, and those of its domain never do", () => {
    const names = [
      "example.org",
      "db.other.internal",
      "1.2.0.192.in-addr.arpa",
      "gone",
      "gone.shop.internal",
      "9.0.9.10.in-addr.arpa",
    ];
    assert.deepEqual(new Set(names.map((name) => addressOf(shop(), name))), new Set(["unknown"]));
    assert.deepEqual(
      names.map((name) => addressOf(shop("192.0.0.3"), name)),
      ["forward", "forward", "forward", "forward", "unknown", "unknown"],
    );
  });

  test("a service wins over a VM of the same name", () => {
    const zone = shop();
    zone.set("2", { kind: "service", name: "db", address: "10.9.255.1" });
    assert.equal(addressOf(zone, "db"), "10.9.255.1");
    zone.set("2", undefined);
    assert.equal(addressOf(zone, "db"), "10.9.0.2");
  });

  test("a new VM keeps its name when the news of its predecessor's end comes later", () => {
    const zone = shop();
    zone.set("2", { kind: "vm", name: "db", address: "10.9.0.3" });
    zone.set("1", undefined);
    assert.equal(addressOf(zone, "db"), "10.9.0.3");
  });

  test("names ignore case, and a dot inside a label is not a separator", () => {
    assert.equal(readDnsQuery(query("DB", "Shop", "internal"))?.name, "db.shop.internal");
    assert.equal(addressOf(shop(), readDnsQuery(query("db.shop", "internal"))?.name ?? ""), "unknown");
  });

  test("any packet is either ignored or gets an answer that fits into 512 bytes and is not answered again", () => {
    const zone = shop();
    const packets = fc.oneof(
      damaged(query("db", "shop", "internal")),
      damaged(query(...Array.from({ length: 4 }, () => "x".repeat(62)))),
    );
    const property = fc.property(packets, (packet) => {
      const read = readDnsQuery(packet);
      if (read === undefined) return;
      const resolution = zone.resolve(read);
      const answer = writeDnsAnswer(read, 0, resolution.kind === "found" ? resolution.record : undefined);
      assert.ok(answer.length <= 512);
      assert.equal(answer.readUInt16BE(0), packet.readUInt16BE(0));
      assert.equal(readDnsQuery(answer), undefined);
    });
    fc.assert(property, { numRuns: 5_000 });
  });

  test("a damaged answer gives only whole addresses", () => {
    const records = [
      { kind: "name", name: "a.b" },
      { kind: "address", address: "192.0.2.1" },
    ] as const;
    const answer = writeDnsAnswer(readDnsQuery(query("db")) ?? assert.fail(), 0, ...records);
    assert.deepEqual(readAddresses(answer), ["192.0.2.1"]);
    const withHeader = damaged(answer).filter(({ length }) => length >= 12);
    fc.assert(fc.property(withHeader, (packet) => readAddresses(packet).every((text) => text.split(".").length === 4)));
  });
});

test("the host's resolver has its first three servers and its last search domains", () => {
  const servers = ["bad", "10.0.0.1 # first", "fe80::1%eth0", "10.0.0.3", "10.0.0.4"].map(
    (text) => `nameserver\t${text}`,
  );
  const text = ["domain old.example", ";nameserver 10.0.0.9", ...servers, "search . Corp.Example. a,b=c lan"].join(
    "\n",
  );
  assert.deepEqual(parseResolvConf(text, "node.own.example"), {
    nameServers: ["10.0.0.1", "fe80::1%eth0", "10.0.0.3"],
    searchDomains: ["corp.example", "lan"],
  });
});

test("a host without search domains uses the domain of its own name", () => {
  assert.deepEqual(parseResolvConf("", "node.corp.example").searchDomains, ["corp.example"]);
  assert.deepEqual(parseResolvConf("search .", "node.corp.example").searchDomains, []);
  assert.deepEqual(parseResolvConf("", "node").searchDomains, []);
});

describe("DHCP", () => {
  function request(type: number, options: readonly number[] = [], lastMacByte = 1): Buffer {
    const head = Buffer.alloc(236);
    head.set([1, 1, 6]);
    head.set([0x52, 0, 0, 0, 0, lastMacByte], 28);
    return Buffer.from([...head, 0x63, 0x82, 0x53, 0x63, 53, 1, type, ...options, 255]);
  }

  test("a guest gets its own address, and a clone is refused that of its template", () => {
    assert.equal(answerDhcp(request(3, [50, 4, 10, 9, 0, 2]), shop()).kind, "answered");
    assert.equal(answerDhcp(request(3, [50, 4, 10, 9, 0, 7]), shop()).kind, "refused");
  });

  test("only a guest without a host name gets that of its VM", () => {
    const { name = "" } = shop().hostWithMac("52:00:00:00:00:01") ?? {};
    const getsName = (options: readonly number[]): boolean => {
      const result = answerDhcp(request(1, options), shop());
      return result.kind === "answered" && result.reply.includes(Buffer.from([12, name.length, ...Buffer.from(name)]));
    };
    assert.deepEqual([getsName([]), getsName([12, 2, ...Buffer.from("mx")])], [true, false]);
  });

  test("a MAC address of no VM gets nothing", () => {
    assert.deepEqual(answerDhcp(request(1, [], 9), shop()), { kind: "unknown" });
  });

  test("any packet is either ignored or answered to the VM that has the MAC address", () => {
    const zone = shop();
    const property = fc.property(damaged(request(3, [50, 4, 10, 9, 0, 2, 0, 61, 2, 1, 2])), (packet) => {
      const result = answerDhcp(packet, zone);
      if (!("reply" in result)) return;
      assert.equal(result.address, "10.9.0.2");
      assert.ok(result.reply.length <= 1000);
      assert.equal(answerDhcp(result.reply, zone).kind, "malformed");
    });
    fc.assert(property, { numRuns: 5_000 });
  });
});
