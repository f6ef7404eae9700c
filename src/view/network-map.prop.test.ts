import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import fc from "fast-check";
import { FlowSchema } from "#gen/api/blixard/v1/connection_pb.ts";
import { planNetworkMap } from "./network-map.ts";

const flow = (source: string, target: string, refused = false) =>
  create(FlowSchema, { source, target, refused, protocol: "tcp", port: 80 });

test("a map leads from the clients through a service and its VMs to the database, even if something is refused", () => {
  const { ends, links } = planNetworkMap({
    flows: [flow("db", "web-2", true), flow("web-1", "db"), flow("web-2", "db"), flow("outside", "web")],
    vms: ["db", "web-1", "web-2"],
    vmCount: 3,
    services: new Map([["web", ["web-1", "web-2"]]]),
  });
  assert.deepEqual(Object.fromEntries(ends.map(({ name, kind, column }) => [name, `${column} ${kind}`])), {
    outside: "0 outside",
    web: "1 service",
    "web-1": "2 vm",
    "web-2": "2 vm",
    db: "3 vm",
  });
  assert.deepEqual(
    links.filter(({ isBackwards }) => isBackwards).map(({ kind }) => kind),
    ["refused"],
  );
});

test("a VM and a service with the same name are two ends, each with its own flows", () => {
  const { ends, links } = planNetworkMap({
    flows: [true, false].map((targetIsService) => ({ ...flow("app", "old", targetIsService), targetIsService })),
    vms: ["app", "old"],
    vmCount: 2,
    services: new Map([["old", ["old"]]]),
  });
  const describe = (wanted: string) =>
    ends.filter(({ id }) => id === wanted).map(({ kind, name }) => `${kind} ${name}`);
  assert.deepEqual(
    links.map(({ source, kind, target }) => [...describe(source), kind, ...describe(target)].join(", ")),
    ["vm app, refused, service old", "vm app, allowed, vm old", "service old, member, vm old"],
  );
});

test("in a large network, VMs with flows are on the map, and the others are counted", () => {
  const flows = [flow("zebra", "203.0.113.9"), flow("gateway", "zebra")];
  const { ends, hiddenCount } = planNetworkMap({ flows, vms: ["ant"], vmCount: 5_000, services: new Map() });
  assert.deepEqual([ends.map(({ kind }) => kind), hiddenCount], [["vm", "address", "address", "vm"], 4_998]);
});

test("whatever talks to whatever, the map is small, nothing overlaps, and every line connects its ends", () => {
  const name = fc.nat(50).map((number) => `vm-${number}`);
  const flows = fc.array(fc.tuple(name, name, fc.boolean()), { maxLength: 200, size: "max" });
  fc.assert(
    fc.property(flows, fc.array(name), (given, vms) => {
      const map = planNetworkMap({
        flows: given.map((each) => flow(...each)),
        vms,
        vmCount: vms.length,
        services: new Map(),
      });
      const placeOf = new Map(map.ends.map(({ name, column, row }) => [name, { column, row }]));
      assert.ok(map.ends.length <= 30);
      const places = [...placeOf.values(), ...map.links.flatMap(({ way }) => way.slice(1, -1))];
      assert.equal(new Set(places.map(({ column, row }) => `${column} ${row}`)).size, places.length);
      assert.ok(places.every(({ column, row }) => column < map.columnCount && row >= 0 && row <= map.rowCount - 1));
      for (const { source, target, way, isBackwards } of map.links) {
        const forwards = isBackwards ? way.toReversed() : way;
        assert.deepEqual([forwards[0], forwards.at(-1)], [placeOf.get(source), placeOf.get(target)]);
      }
    }),
    { numRuns: 40 },
  );
});
