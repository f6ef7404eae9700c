/** Fixed addresses in the files of `apply`, against the real API. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createApplyScene, vmTable, vmTables } from "#test/support/apply-scene.ts";

const NETWORK = '[[network]]\nname = "shop"\nrange = "10.9.0.0/28"\n';
const fixed = (name: string, last: number, ...more: readonly string[]): string =>
  vmTable(name, 'network = "shop"', `address = "10.9.0.${last}"`, ...more);
const service = (name: string, network = "shop"): string =>
  `[[service]]\nname = "${name}"\nnetwork = "${network}"\nselect = "a=b"\nport = 80\n`;

test("services and VMs that a file creates first leave its fixed addresses free, and an export has them", async (t) => {
  const scene = await createApplyScene(t);
  const lasts = [2, 3, 4, 5, 6, 7];
  const services = ["a", "b", "c"].map((name) => service(name));
  const text = [
    NETWORK,
    ...services,
    vmTables("web", 4, 'network = "shop"'),
    ...lasts.map((last) => fixed(`db-${last - 1}`, last)),
  ];
  await scene.succeed("apply", "-f", await scene.write("shop.toml", text.join("")));
  for (const last of lasts)
    assert.match(await scene.succeed("vm", "get", `db-${last - 1}`), new RegExp(`^Address +10.9.0.${last}$`, "m"));
  assert.equal((await scene.diff(await scene.succeed("export"))).exitCode, 0);
});

test("`diff` refuses an address that a VM cannot have, and a VM that has one can change", async (t) => {
  const scene = await createApplyScene(t);
  for (const [vms, reason] of [
    [fixed("a", 2) + fixed("b", 2), /10.9.0.2 is already used by VM a/],
    [fixed("a", 99), /address: 10.9.0.99 is not in the range/],
  ] as const)
    assert.match((await scene.diff(NETWORK + vms)).errors, reason);
  for (const vm of [fixed("a", 2), fixed("a", 2, "vcpus = 2"), fixed("a", 3)])
    await scene.succeed("apply", "-f", await scene.write("shop.toml", NETWORK + vm));
  assert.match(await scene.succeed("vm", "get", "a"), /^Address +10.9.0.3$/m);
});

test("two stopped VMs swap their fixed addresses in one apply", async (t) => {
  const scene = await createApplyScene(t);
  for (const last of [2, 3]) {
    const vms = fixed("a", last, "stopped = true") + fixed("b", 5 - last, "stopped = true");
    await scene.succeed("apply", "-f", await scene.write("shop.toml", NETWORK + vms));
  }
  assert.match(await scene.succeed("vm", "get", "a"), /^Address +10.9.0.3$/m);
});

test("services that move to a network leave its fixed addresses free", async (t) => {
  const scene = await createApplyScene(t);
  const file = (network: string) =>
    `${NETWORK}[[network]]\nname = "old"\n${["a", "b", "c"].map((name) => service(name, network)).join("")}`;
  const vms = Array.from({ length: 10 }, (_, index) => fixed(`db${index}`, index + 2));
  for (const text of [file("old"), file("shop") + vms.join("")])
    await scene.succeed("apply", "-f", await scene.write("shop.toml", text));
  for (const index of vms.keys())
    assert.match(await scene.succeed("vm", "get", `db${index}`), new RegExp(`^Address +10.9.0.${index + 2}$`, "m"));
  const addresses = [];
  for (const name of ["a", "b", "c"])
    addresses.push(/10\.9\.0\.\d+(?=:80)/.exec(await scene.succeed("service", "get", name))?.[0]);
  assert.deepEqual(new Set(addresses), new Set(["10.9.0.12", "10.9.0.13", "10.9.0.14"]));
});

test("a service gets the address that a VM gives up for the last free one", async (t) => {
  const scene = await createApplyScene(t);
  const others = Array.from({ length: 11 }, (_, index) => fixed(`db${index}`, index + 4));
  for (const text of [fixed("a", 2), fixed("a", 3) + service("web")])
    await scene.succeed("apply", "-f", await scene.write("shop.toml", NETWORK + others.join("") + text));
  assert.match(await scene.succeed("service", "get", "web"), /10\.9\.0\.2:80/);
});
