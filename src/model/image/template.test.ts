import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { aSavedMachine } from "#test/support/store-fixtures.ts";
import type { SavedGuest } from "./image.ts";
import { checkFitsTemplate, fillFromTemplate } from "./template.ts";
import { parseVmSpec, parseVmSpecValues, type VmSpecInput } from "../vm/vm-spec.ts";

const port = { hostPort: 8080, guestPort: 80 };
const guest: SavedGuest = {
  machine: aSavedMachine(),
  bootMs: 2000,
  fromImage: false,
  spec: parseVmSpec({
    image: "demo",
    vcpus: 2,
    memoryBytes: 512 * 2 ** 20,
    labels: { app: "web" },
    network: { kind: "user", ports: [port] },
  }),
};

const create = (input: VmSpecInput) => parseVmSpecValues(fillFromTemplate({ image: "ready", ...input }, guest));

describe("a VM from a template", () => {
  it("has the machine of the saved guest, but not its ports and labels", () => {
    const spec = create({ vcpus: 0, memoryBytes: 0n });
    assert.deepEqual([spec.vcpus, spec.memoryBytes, spec.labels], [2, 512 * 2 ** 20, {}]);
    assert.deepEqual(spec.network, { kind: "user", ports: [], egress: false });
    checkFitsTemplate(spec, { name: "ready", guest });
  });

  it("joins the private network of the saved guest, without its fixed address", () => {
    const network = { kind: "private", network: "shop" } as const;
    const saved = { ...guest, spec: parseVmSpec({ image: "demo", network: { ...network, address: "10.9.0.5" } }) };
    assert.deepEqual(fillFromTemplate({ image: "ready" }, saved).network, network);
    const own = { ...network, address: "10.9.0.6" };
    const spec = parseVmSpecValues(fillFromTemplate({ image: "ready", network: own }, saved));
    assert.deepEqual(spec.network, own);
    checkFitsTemplate(spec, { name: "ready", guest: saved });
  });

  it("may publish its own ports", () => {
    checkFitsTemplate(create({ network: { kind: "user", ports: [port] } }), { name: "ready", guest });
  });

  it("is refused if it requests another machine", () => {
    for (const [input, field] of [
      [{ memoryBytes: 2 ** 30 }, "spec.memoryBytes"],
      [{ network: { kind: "none" } }, "spec.network"],
      [{ disks: [{ name: "data", sizeBytes: 2 ** 30 }] }, "spec.disks"],
    ] as const) {
      assert.throws(() => checkFitsTemplate(create(input), { name: "ready", guest }), {
        code: "INVALID_ARGUMENT",
        field,
      });
    }
  });
});
