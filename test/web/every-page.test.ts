// Every page and dialog in a real browser: for everyone, on every screen, and whatever a guest writes.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser, Page } from "playwright-core";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { inProject, objectPath } from "#view/paths.ts";
import { launchBrowser } from "./browser.ts";
import { CALL_TRACE_ID } from "./call-script.ts";
import { findBarriers, findLayoutFaults, settle } from "./page-checks.ts";
import { failedRelease, lostNode } from "./problem-script.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript, shopVm, TRACE_ID, watchOf } from "./shop-script.ts";

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

const press = (page: Page, name: string | RegExp) => page.getByRole("button", { name }).first().click();

/** With what must be done to see all of a page. */
const views: readonly (readonly [path: string, reveal?: (page: Page) => Promise<unknown>])[] = [
  ...["/", "/vms/db", "/vms/giant", "/vms/db/terminal", "/vms/db/traces", "/vms/db/storage", "/vms/db/settings"],
  ...[
    ...["/problems", `/problems?id=${lostNode.id}`, "/problems?id=nothing", "/find?q=web", "/find?q=nothing"],
    "/images",
    "/templates",
    "/snapshots",
    "/backups",
    "/trash",
    ...["/stacks", "/stacks/set%20shop"],
    "/applies",
    "/applies/b7c1d20e44",
    "/vms/db/logs",
    ...["/calls", "/calls?of=stack/shop/web&compare=versions", "/calls?since=yesterday&until=1h&q=nothing"],
    "/traces",
    ...["/traces?since=2h&until=1h&attribute=db.query.text%3DSELECT+%3F", `/traces/${CALL_TRACE_ID}`],
    ...["/logs", `/logs?of=vm/db,group/web&log-since=2h&log-until=1h&trace=${CALL_TRACE_ID}`],
    "/nodes",
    "/nodes/node-1",
    "/cluster",
    "/services/web",
    ...["/groups/web/7", "/groups/web/8", "/groups/web/1"],
    "/groups/web",
    "/jobs/migrate",
    "/routes/shop",
    "/notifiers/ops",
    "/certificates/shop",
    "/volumes/pgdata",
    "/backups/b1?target=offsite",
    "/templates/web-ready",
  ],
  ...["/vms?q=nothing", "/vms/nothing", "/nothing", ...allKinds.map((kind) => objectPath(kind))],
].map((path) => [path] as const);
const revealed: typeof views = [
  ["/vms", (page) => page.getByLabel("Select db").check()],
  ["/vms/db/storage", (page) => press(page, "Create a snapshot")],
  ["/groups/web", (page) => press(page, "Scale")],
  ["/problems", (page) => press(page, /^Silence/)],
  ["/trash", (page) => press(page, "Restore old-db").then(() => page.getByText("is restored").waitFor())],
  ["/trash", (page) => press(page, "Restore db")],
  [`/traces/${TRACE_ID}`, (page) => press(page, /vm\.wait/)],
  ["/networks/shop", (page) => press(page, /^Why/).then(() => page.getByText("No rule allows").waitFor())],
  ["/doctor", (page) => press(page, "Run the checks").then(() => page.getByText("All checks").first().click())],
  [
    "/create",
    async (page) => {
      await press(page, "Create");
      await page.getByText("the VM needs a name").waitFor();
      await page.evaluate("document.querySelectorAll('details').forEach((group) => (group.open = true))");
    },
  ],
];

test("every page fits on a desk and on a phone, breaks no word, links to its project, and has no errors in axe-core", async () => {
  await using console = await openScriptedConsole(browser, shopScript);
  const { page } = console;
  const faults: string[] = [];
  for (const [path, reveal] of [...views, ...revealed]) {
    await console.open(inProject(path, "default"));
    await settle(page);
    await reveal?.(page);
    const lacking = await page.locator("a[href^='/']:not([href*='project=default'])").allTextContents();
    faults.push(...lacking.map((text) => `${path}: the link ${text} lacks its project`));
    for (const [width, colorScheme] of [
      [1280, "light"],
      [390, "dark"],
    ] as const) {
      await page.setViewportSize({ width, height: 800 });
      await page.emulateMedia({ colorScheme });
      const found = [...(await findBarriers(page)), ...(await findLayoutFaults(page))];
      faults.push(...found.map((fault) => `${path} at ${width} px, ${colorScheme}: ${fault}`));
    }
  }
  assert.deepEqual([...faults, ...console.errors], []);
});

/** All that a viewer may press: these only change what a page shows. */
const VIEWING = /^(Menu|Copy the command|Why: .*|Name|State|Node|Created|\d+ (min|h|d|y)|Show .*)$/;

test("a viewer is offered no change on any page, and reads who is logged in", async () => {
  const GetCaller = () => ({ user: "vera", grants: { role: CallerRole.VIEWER } });
  await using console = await openScriptedConsole(browser, { ...shopScript, GetCaller });
  const { page } = console;
  const offered: string[] = [];
  for (const [path] of [...views, ["/vms"], ["/networks/shop"], ["/doctor"], ["/create"]]) {
    await console.open(path);
    await settle(page);
    const buttons = await page.evaluate<string[]>(
      "[...document.querySelectorAll('button:not(.waterfall *), a.button, .tick')].map((each) => each.ariaLabel ?? each.textContent)",
    );
    const links = await page.getByRole("link", { name: /^(Terminal|Doctor|Create|Add)/ }).allTextContents();
    offered.push(...[...buttons.filter((text) => !VIEWING.test(text)), ...links].map((text) => `${path}: ${text}`));
  }
  assert.deepEqual(offered, []);
  await page.getByText("You are vera: viewer").waitFor();
});

test("the checks notice a broken word, a page that is too wide, and an input without a name", async () => {
  const page = await browser.newPage();
  await page.setContent(
    `<table><td style="max-width: 3ch; overflow-wrap: anywhere">debian</table><input style="width: 200vw">`,
  );
  assert.match((await findLayoutFaults(page)).join(), /too wide,debian is broken/);
  assert.match((await findBarriers(page)).join(), /label: <input/);
  await page.close();
});

test("on a phone, the menu leads to every page", async () => {
  await using console = await openScriptedConsole(browser, shopScript);
  const { page } = console;
  await page.setViewportSize({ width: 390, height: 800 });
  await console.open("/");
  await press(page, "Menu");
  assert.deepEqual([...(await findBarriers(page)), ...(await findLayoutFaults(page))], []);
  await page.getByRole("link", { name: "Doctor" }).click();
  await page.getByRole("heading", { name: "Doctor" }).waitFor();
  await page.getByRole("navigation", { name: "Pages" }).waitFor({ state: "hidden" });
});

test("markup, escape sequences and endless words of a guest are only text", async () => {
  const markup = `<img src="/x"><b id="hostile">bold</b>`;
  const text = `${markup} \u001B[31m ${"w".repeat(3_000)}`;
  const call = {
    operation: text,
    callee: { kind: "outside", name: `${"w".repeat(240)}.example` },
    figures: { calls: 1 },
  };
  const vm = shopVm("db", { warnings: [text], lastExit: { detail: text } });
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    WatchVms: (request: never) => watchOf([vm], request),
    ListProblems: () => ({
      problems: [{ ...failedRelease, title: text, reason: text, evidence: { failedRequest: text, logLine: text } }],
    }),
    ReadVmLog: () => [{ data: Buffer.from(`\u001B]0;title\u0007\u001B[2J${text}\u202Eend`) }],
    ExplainVm: () => ({ entries: [{ message: text, reasons: [text] }] }),
    GetVmUsage: () => ({ current: { usage: {} }, fileSystems: [{ mountPoint: text, usedBytes: Number.NaN }] }),
    GetTrace: () => ({ spans: [{ spanId: "1", name: text, service: text, error: true, statusMessage: text }] }),
    SearchTraces: () => ({ traces: [{ traceId: TRACE_ID, name: text, service: text }] }),
    ListCalls: () => ({ rows: [call], links: [call] }),
  });
  const { page } = console;
  for (const path of ["/", "/problems", "/calls", "/traces", `/traces/${TRACE_ID}`, "/vms/db"]) {
    await console.open(path);
    await settle(page);
    await page.getByText(markup).first().waitFor();
    assert.equal(await page.locator("#hostile, main img").count(), 0);
    assert.deepEqual(await findLayoutFaults(page), [], path);
  }
  await page.getByRole("log").getByText(/wend$/).waitFor();
  assert.doesNotMatch(await page.getByRole("log").innerText(), /\u001B|title/);
  assert.deepEqual(console.errors, []);
});
