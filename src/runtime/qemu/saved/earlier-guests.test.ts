/** Version 0.1 saved guests without the width of their addresses. */
import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { test } from "node:test";
import type { LaunchRequest } from "../../runtime.ts";
import { rome } from "#test/support/processors.ts";
import { aSavedMachine, aSpec } from "#test/support/store-fixtures.ts";
import { createTestFolder } from "#test/support/test-folder.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";
import type { OfferingHost } from "../machine/launch-host.ts";
import { findResumeSource } from "./resume-source.ts";

const machine = aSavedMachine({ accelerator: "kvm", machineType: "microvm", cpu: "EPYC-v2", tscKhz: 0 });
const { hypervisorVersion } = machine;
const host = {
  capabilities: { accelerator: "kvm", hypervisorVersion, processor: { ...rome, addressBits: 46 } },
  telemetry: { logger: { warn: () => undefined } },
} as unknown as OfferingHost;
const spec = aSpec();
const { signal } = new AbortController();
const request = { vmId: "vm-1", vmName: "web", spec, image: {} } as LaunchRequest;
const newDirectory = async () => vmDirectoryOf(await createTestFolder("blixard-earlier-"), request.vmId);

test("a guest that version 0.1 has suspended continues with the width of its host", async () => {
  const directory = await newDirectory();
  for (const path of [directory.memory, directory.suspension]) await mkdir(dirname(path), { recursive: true });
  await writeFile(directory.memory, "state");
  await writeFile(directory.suspension, JSON.stringify({ machine, bootMs: 1, sizeBytes: 5 }));
  const source = await findResumeSource({ ...request, commonAddressBits: 39 }, directory, host, signal);
  assert.equal(source?.machine.addressBits, 46);
});

test("a template of version 0.1 continues if all nodes have one width, and otherwise its VMs boot", async () => {
  const directory = await newDirectory();
  const cloned = { ...request, image: { guest: { machine, spec, bootMs: 1, fromImage: false } } } as LaunchRequest;
  assert.equal(
    (await findResumeSource({ ...cloned, soleAddressBits: 46 }, directory, host, signal))?.machine.addressBits,
    46,
  );
  assert.equal(await findResumeSource(cloned, directory, host, signal), undefined);
});

test("a guest that arrives without a recorded width is refused", async () => {
  await assert.rejects(
    findResumeSource({ ...request, arriving: { machine, bootMs: 1 } }, await newDirectory(), host, signal),
    /did not record the width/,
  );
});
