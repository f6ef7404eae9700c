// Charts, traces and the map of a network in a real browser, with a node whose answers are known.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { type SearchTracesRequest, TraceOrder } from "#gen/api/blixard/v1/telemetry_pb.ts";
import type { GetVmUsageRequest } from "#gen/api/blixard/v1/usage_pb.ts";
import { projectNotFound } from "#model/not-found.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { launchBrowser } from "./browser.ts";
import { openScriptedConsole, type ScriptedConsole } from "./scripted-console.ts";
import { shopScript, TRACE_ID } from "./shop-script.ts";

let browser: Browser;
let console: ScriptedConsole;
const ranges: (bigint | undefined)[] = [];
const changes: object[] = [];
const record = (request: object): object => (changes.push(request), {});
before(async () => {
  browser = await launchBrowser();
  console = await openScriptedConsole(browser, {
    ...shopScript,
    ReadVmLog: () => [],
    CreateBackup: record,
    RestoreBackup: record,
    GetVmUsage(request: GetVmUsageRequest, header) {
      ranges.push(request.history?.seconds);
      return shopScript["GetVmUsage"]?.(request as never, header) ?? {};
    },
  });
});
after(async () => {
  await console[Symbol.asyncDispose]();
  await browser.close();
});
afterEach(() => assert.deepEqual(console.errors.splice(0), []));

for (const path of ["/vms/db", "/nodes/node-1"]) {
  test(`the charts of ${path} mark its events, and the arrow keys read all of them at one time`, async () => {
    const { page } = console;
    await console.open(path);
    const marks = page.getByRole("list", { name: "Events on the charts" }).getByRole("listitem");
    await marks.first().waitFor();
    assert.match(
      (await marks.allInnerTexts()).join(),
      /^1\s.*kernel panicked; it runs again,2\s.*moved it to node-1$/s,
    );
    const memory = page.getByRole("slider", { name: "Memory used over time" });
    assert.match((await memory.getAttribute("aria-valuetext")) ?? "", /: 700 MiB on the host/);
    await page.getByRole("slider", { name: "CPU over time" }).press("Home");
    await page.getByText("685 MiB on the host").waitFor();
    await memory.hover({ position: { x: 220, y: 60 } });
    await page.getByText(/69\d MiB on the host/).waitFor();
  });
}

test("the logs of a service can be searched, and a record leads to its trace", async () => {
  const { page } = console;
  await console.open("/services/web");
  const lines = page.getByRole("log");
  await lines.getByText("listening on <b>port 80</b>").waitFor();
  await page.getByLabel("Search logs").fill("payment");
  await lines.getByText("listening").waitFor({ state: "detached" });
  assert.match(page.url(), /log-search=payment/);
  await lines.getByRole("link", { name: "trace" }).click();
  await page.waitForURL(new RegExp(`/traces/${TRACE_ID}`));
});

test("the page of a service has charts, and its VMs with their checks and figures", async () => {
  const { page } = console;
  await console.open("/services/web");
  const failures = page.getByRole("slider", { name: "Failures over time" });
  assert.match((await failures.getAttribute("aria-valuetext")) ?? "", /: 4\/s server errors, 1\/s timed out/);
  assert.match(await page.getByRole("row", { name: /web-1/ }).innerText(), /serving\s+its check passes.*\s470\s+50\s/s);
});

test("a guest that has written nothing has an empty log, not one that loads for ever", async () => {
  await console.open("/vms/reports");
  await console.page.getByRole("log").getByText("The guest has not written anything yet.").waitFor();
});

test("a longer range asks the node for more history", async () => {
  await console.open("/vms/db");
  await console.page.getByRole("button", { name: "6 h" }).click();
  await waitFor("a request for six hours", () => ranges.includes(21_600n));
});

test("every bar says whether it shows what is reserved or what is used", async () => {
  await console.open("/nodes");
  const row = console.page.getByRole("row", { name: /node-1/ });
  await row.getByText("13 GiB of 14 GiB reserved").waitFor();
  await row.getByText(/^0\.\d\d of 8 CPUs used$/).waitFor();
  await row.getByText("700 MiB of 16 GiB used").waitFor();
});

test("a trace names its waits, and shows the store's short calls only on request", async () => {
  const { page } = console;
  await console.open("/");
  await page.keyboard.press("Control+k");
  await page.keyboard.type(`${TRACE_ID}\n`);
  await page.getByText("vm.wait for a suitable node").waitFor();
  assert.equal(await page.getByText("txn vms").count(), 0);
  await page.getByLabel("Show 1 short call to the store").check();
  await page.getByText("txn vms").waitFor();
});

test("the map of a network shows refused connections, says why, and leads to its VMs", async () => {
  const { page } = console;
  await console.open("/networks/shop");
  const map = page.getByRole("group", { name: "Map of the network" });
  await map.getByText("✗ 5432/tcp").waitFor();
  await page.getByRole("button", { name: "Why: reports to db" }).click();
  await page.getByText("No rule allows reports to reach db").waitFor();
  await map.getByRole("link", { name: /^db/ }).press("Enter");
  await page.getByRole("heading", { name: "db", level: 1 }).waitFor();
});

test("a VM's page has its backups, creates one, and restores one as another VM", async () => {
  const { page } = console;
  await console.open("/vms/db/storage");
  await page.getByText(/^last backup .*; restore tested .*, ready after 41 s$/).waitFor();
  await page.getByText("reads the disks on node-1: 40% of 10 GiB").waitFor();
  await page.getByRole("button", { name: "Back up to offsite" }).click();
  await page.getByRole("button", { name: /^Restore the backup of db/ }).click();
  await page.getByLabel("Name of the new VM").fill("db-2");
  await page.getByText("blixard backup restore b1 --target offsite --as db-2").waitFor();
  await page.keyboard.press("Enter");
  await waitFor("both requests", () => changes.length === 2);
  assert.partialDeepStrictEqual(changes, [
    { vm: "id-db", target: "offsite" },
    { name: "db-2", backup: { name: "b1" } },
  ]);
});

test("the cluster's page shows its members, and how well its peers are reached", async () => {
  const { page } = console;
  await console.open("/cluster");
  await page
    .getByRole("region", { name: "Members" })
    .getByRole("row", { name: /node-1 leader healthy/ })
    .waitFor();
  await page
    .getByRole("region", { name: "Peers" })
    .getByRole("row", { name: /node-2 .* 400µs \+2ms/ })
    .waitFor();
});

test("the trash says which writes a restore loses, and waits for a confirmation", async () => {
  const restored: string[] = [];
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    RestoreFromTrash({ item }: { item: string }) {
      restored.push(item);
      return {};
    },
  });
  const dialog = console.page.getByRole("dialog");
  await console.open("/trash");
  await console.page.getByRole("button", { name: "Restore db" }).click();
  await dialog.getByText(/Everything that was written after .* is lost/).waitFor();
  assert.equal(restored.length, 0);
  await dialog.getByRole("button", { name: "Restore" }).click();
  await dialog.waitFor({ state: "hidden" });
  assert.deepEqual(restored, ["5f0c2a9be417"]);
});

test("what only the nodes know is on the pages of a network and of a node", async () => {
  const { page } = console;
  await console.open("/networks/shop");
  await page.getByRole("row", { name: "node-2 has problems" }).waitFor();
  await console.open("/nodes/node-1");
  await page.getByRole("row", { name: /vm_supervisor VM default\/db DISK_FULL: the host's disk is full 7/ }).waitFor();
});

test("a trace has the log lines of its request", async () => {
  await console.open(`/traces/${TRACE_ID}`);
  const lines = console.page.getByRole("region", { name: "Log lines of this trace" });
  await lines.getByText("payment failed").waitFor();
  assert.doesNotMatch(await lines.innerText(), /listening/);
});

test("the list of traces asks for what its filters say, and goes on with older ones", async () => {
  const requests: SearchTracesRequest[] = [];
  const startTimeUnixNano = 1_800_000_000_123_456_789n;
  const traces = Array.from({ length: 100 }, (_, index) => ({
    traceId: String(index),
    name: "GET /cart",
    startTimeUnixNano,
  }));
  const SearchTraces = (request: SearchTracesRequest) => (requests.push(request), { traces });
  await using console = await openScriptedConsole(browser, { ...shopScript, SearchTraces });
  const { page } = console;
  await console.open("/services/web");
  await page.getByRole("link", { name: "Traces of the route shop" }).click();
  await page.getByRole("button", { name: "Show older ones" }).click();
  const older = await waitFor("the request for older ones", () =>
    requests.find(({ endTime }) => endTime !== undefined),
  );
  assert.partialDeepStrictEqual(older, {
    route: "shop",
    withChecks: false,
    endTime: { seconds: 1_800_000_000n, nanos: 123_456_789 },
  });
  await page.getByLabel("Route or group").selectOption("group web");
  await page.getByLabel("Order").selectOption("Slowest first");
  await page.getByLabel("Health checks").check();
  const slowest = await waitFor("the request with checks", () => requests.find(({ withChecks }) => withChecks));
  assert.partialDeepStrictEqual(slowest, { group: "web", route: "", order: TraceOrder.SLOWEST });
  assert.equal(slowest.endTime, undefined);
});

test("a VM's page says whether its volume is protected", async () => {
  for (const path of ["/vms/db", "/vms/db/storage"]) {
    await console.open(path);
    await console.page.getByText("NOT protected by a copy; it is being copied to node-2").waitFor();
  }
});

test("the address has the range of the charts, an open step and an explained flow", async () => {
  const { page } = console;
  for (const [path, buttons, shown] of [
    ["/nodes/node-1", ["6 h", "Name"], page.getByRole("button", { name: "6 h", pressed: true })],
    [`/traces/${TRACE_ID}`, ["vm.wait"], page.getByText("blixard.vm.wait_reason = suitable_node")],
    ["/networks/shop", ["Why: reports to db"], page.getByText("No rule allows reports to reach db")],
  ] as const) {
    await console.open(path);
    for (const name of buttons) await page.getByRole("button", { name }).click();
    await page.reload();
    await shown.waitFor();
  }
});

test("the hypervisor's memory is not shown as a part of the guest's", async () => {
  const current = { vmId: "id-db", name: "db", memoryLimitBytes: 112 * 2 ** 20, usage: { memoryBytes: 235 * 2 ** 20 } };
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    GetVmUsage: () => ({ current }),
    ListVmUsage: () => ({ vms: [current] }),
  });
  for (const path of ["/", "/vms", "/vms/db"]) {
    await console.open(path);
    assert.match(await console.page.getByText(/^235 MiB/).innerText(), /^235 MiB on the host/);
  }
});

test("a map shows states, and no label covers another one where lines cross", async () => {
  const flows = ["web-1", "web-2", "reports"].flatMap((source) =>
    ["db", "broken"].map((target) => ({ source, target, protocol: "tcp", port: 5432, refused: source === "reports" })),
  );
  await using console = await openScriptedConsole(browser, { ...shopScript, InspectNetwork: () => ({ flows }) });
  await console.open("/networks/shop");
  const map = console.page.getByRole("group", { name: "Map of the network" });
  for (const name of ["broken VM, failed", "web service, 2 of 2"]) await map.getByRole("link", { name }).waitFor();
  type Box = Readonly<Record<"x" | "y" | "width" | "height", number>>;
  // Playwright's own boxes add the width of the stroke on every side.
  const labels = await console.page.evaluate<Box[]>(
    "[...document.querySelectorAll('.line text')].map((label) => label.getBoundingClientRect().toJSON())",
  );
  assert.equal(labels.length, flows.length);
  const isBefore = (one: Box, other: Box): boolean => one.x + one.width <= other.x || one.y + one.height <= other.y;
  for (const [index, one] of labels.entries())
    for (const other of labels.slice(index + 1))
      assert.ok(isBefore(one, other) || isBefore(other, one), JSON.stringify([one, other]));
});

test("a map names a deleted VM, without a link and without a question about its flows", async () => {
  const flows = [
    { source: "db (deleted)", target: "db", protocol: "tcp", port: 5432 },
    { source: "web-1", target: "web-canary (deleted)", protocol: "tcp", port: 80 },
  ];
  await using console = await openScriptedConsole(browser, { ...shopScript, InspectNetwork: () => ({ flows }) });
  await console.open("/networks/shop");
  const map = console.page.getByRole("group", { name: "Map of the network" });
  await map.getByRole("link", { name: "db VM, running" }).waitFor();
  assert.deepEqual(await map.locator('[data-kind="deleted"]').allTextContents(), ["db deleted", "web-canary deleted"]);
  assert.equal(await map.getByRole("link", { name: "deleted" }).count(), 0);
  assert.equal(await console.page.getByRole("button", { name: /^Why/ }).count(), 0);
});

test("a link to a VM of a forbidden project shows the refusal, and does not fill the audit log", async () => {
  let [denials, polls] = [0, 0];
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    WatchVms() {
      denials++;
      throw projectNotFound("bank");
    },
    ListProjects() {
      polls++;
      return {};
    },
  });
  const { page } = console;
  await page.addInitScript("const real = setTimeout; window.setTimeout = (run, ms) => real(run, ms / 100);");
  await console.open("/vms/db?project=bank");
  await page.getByText("there is no project bank").waitFor();
  const pollsBefore = polls;
  await waitFor("the time of several retries", () => polls > pollsBefore + 3);
  assert.equal(denials, 1);
  assert.equal(await page.getByRole("heading", { level: 1 }).innerText(), "db");
});
