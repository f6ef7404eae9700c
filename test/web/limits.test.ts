// The web console in a real browser, with very many VMs, and for a very long time.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import type { SearchVmsRequest, StopVmRequest, WatchVmsRequest } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { searchVms, summarizeVms } from "#api/handlers/search-vms.ts";
import { createTurns } from "#base/turns.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { aStoredVm } from "#test/support/stored-vm.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { launchBrowser } from "./browser.ts";
import { settle } from "./page-checks.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript, shopVm, watchOf } from "./shop-script.ts";

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

/** What the page keeps, after the garbage is gone. */
async function measure(page: Page) {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const { nodes, jsEventListeners } = await session.send("Memory.getDOMCounters");
  const { usedSize } = await session.send("Runtime.getHeapUsage");
  await session.detach();
  return { nodes, listeners: jsEventListeners, heapMib: Math.round((usedSize / 2 ** 20) * 10) / 10 };
}

test("100,000 VMs can be searched, sorted and changed together, and the browser holds only a page of them", async (context) => {
  const names = Array.from({ length: 100_000 }, (_, index) => `vm-${(index * 7_919) % 100_000}`);
  const vms = names.map((name, index) => aStoredVm(name, { status: { nodeId: `node-${index % 1_000}` } }));
  const candidates = { vms: vms.slice(0, 101), matches: () => true, turns: createTurns(createSystemClock()) };
  const stopped = new Set<string>();
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    SearchVms: (request: SearchVmsRequest) => searchVms(candidates, request),
    SummarizeVms: () => summarizeVms(candidates),
    WatchVms: (request: WatchVmsRequest) => watchOf([shopVm("vm-99999")], request),
    StopVm({ vm }: StopVmRequest) {
      if (vm === "id-vm-777") throw new BlixardError("VM_STATE_CONFLICT", "it is moving");
      stopped.add(vm);
      return {};
    },
  });
  const { page } = console;
  async function timed(what: string, act: () => Promise<unknown>, text: string): Promise<void> {
    const startMs = performance.now();
    await act();
    await page.getByText(text, { exact: true }).first().waitFor();
    context.diagnostic(`${what}: ${Math.round(performance.now() - startMs)} ms`);
  }
  await console.open("/");
  await timed("load of 101 VMs, for comparison", () => console.open("/vms"), "1–100 of 101");
  candidates.vms = vms;
  await timed("load", () => console.open("/vms"), "1–100 of 100,000");
  await timed("sort", () => page.getByRole("button", { name: "Name" }).click(), "vm-99999");
  await timed("open one", () => page.getByRole("link", { name: "vm-99999" }).click(), "What happened");
  await timed("return", () => page.goBack(), "1–100 of 100,000");
  await timed("search", () => page.getByRole("searchbox").fill("vm-777"), "111 of 100,000");
  await page.getByLabel("Select all on this page").check();
  await page.getByRole("button", { name: "Select all 111" }).click();
  await page.getByRole("button", { name: "Stop 111" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Stop" }).click();
  await page.getByText("the cluster has accepted 110 of 111 requests, and 1 failed.").waitFor();
  await page.getByText("vm-777: it is moving").waitFor();
  assert.equal(stopped.size, 110);
  const { nodes, heapMib } = await measure(page);
  context.diagnostic(`${nodes} nodes, ${heapMib} MiB`);
  assert.ok(nodes < 20_000 && heapMib < 30);
});

test("a page that stays open does not grow, although its guest floods the log and its connections break", async (context) => {
  let [polls, changes] = [0, 0];
  const line = Buffer.from(`${"x".repeat(99)}\n`.repeat(500));
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    *WatchVms(request: WatchVmsRequest) {
      yield* watchOf([shopVm("db", { restarts: ++changes })], request);
      throw new BlixardError("SHUTTING_DOWN", "the node restarts");
    },
    *ReadVmLog() {
      for (let count = 0; count < 5; count++) yield { data: line };
      throw new BlixardError("SHUTTING_DOWN", "the node restarts");
    },
    GetVmUsage(request: never, header) {
      polls++;
      return shopScript["GetVmUsage"]?.(request, header) ?? {};
    },
  });
  const { page } = console;
  // Timers are fast, so hours of requests take seconds.
  await page.addInitScript(
    "const real = setTimeout; window.setTimeout = (run, ms) => real(run, ms === 500 ? 200 : ms / 500);",
  );
  await console.open("/vms/db");
  await settle(page);
  await waitFor("the first requests", () => polls >= 60);
  const early = await measure(page);
  // The deadline is for a page that hangs. These rounds never rest, so together they take minutes on a busy machine.
  for (let count = 120; count <= 360; count += 60) await waitFor(`${count} requests`, () => polls >= count);
  const late = await measure(page);
  context.diagnostic(JSON.stringify({ early, late, changes }));
  assert.ok(
    late.nodes < early.nodes + 150 && late.listeners < early.listeners + 30 && late.heapMib < early.heapMib + 2,
  );
});
