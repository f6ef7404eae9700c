import assert from "node:assert/strict";
import { test } from "node:test";
import { reaches, refuseEndpoint } from "./endpoint-reach.ts";

const cluster = { nodeAddresses: ["192.0.2.1", "10.0.0.1"], tunnelPorts: [], servedPorts: [] };

test("an S3 endpoint needs a wider reach for private addresses and nodes, and is never a metadata service", () => {
  const wanted = {
    public: ["192.0.2.9"],
    private: ["10.0.0.9", "100.64.0.1"],
    nodes: ["192.0.2.1", "10.0.0.1", "127.0.0.53", "::1", "2001:db8::1"],
    none: ["169.254.169.254", "100.100.100.200", "0.0.0.0", "::", "::ffff:a9fe:a9fe", "fe80::1", "fd00:ec2::254"],
  };
  const least = (address: string) => reaches.find((reach) => !refuseEndpoint({ reach, cluster }, address, 80));
  assert.deepEqual({ ...Object.groupBy(Object.values(wanted).flat(), (address) => least(address) ?? "none") }, wanted);
});

test("a node that does not know the other nodes connects to nothing that could be one", () => {
  assert.equal(refuseEndpoint({}, "192.0.2.9", 80)?.code, "BACKUP_TARGET_UNAVAILABLE");
});
