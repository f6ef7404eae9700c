// The web console in a real browser, with a real node and simulated guests.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { resolve } from "node:path";
import { after, afterEach, before, test } from "node:test";
import type { Browser, BrowserContext, Page } from "playwright-core";
import { allKinds } from "#kinds/all-kinds.ts";
import { TestNode } from "#test/support/test-node.ts";
import { launchBrowser, openProfile } from "./browser.ts";

const LAUNCHER = resolve(import.meta.dirname, "../../bin/blixard");
const TOML = `
[node]
id = "node-1"
bind = "127.0.0.1:0"
[node.reserved]
vcpus = 1
[runtime]
driver = "simulated"
[observability.metrics.http_server]
bind = "127.0.0.1:0"
`;

const resources = new AsyncDisposableStack();
const errors: string[] = [];
let node: TestNode;
let browser: Browser;
let context: BrowserContext;
let page: Page;
let origin: string;

before(async () => {
  node = resources.use(await TestNode.start({ toml: TOML }));
  await node.importDisk("demo");
  await node.json(["vm", "create", "web", "--image", "demo", "--publish", "0:80", "--label", "tier=front", "--wait"]);
  await node.json(["vm", "create", "old", "--image", "demo", "--wait"]);
  await node.json(["vm", "create", "giant", "--image", "demo", "--memory", "2TiB"]);
  const link = await startConsole();
  ({ origin } = new URL(link));
  browser = await launchBrowser();
  resources.defer(() => browser.close());
  context = await openProfile(browser);
  page = await context.newPage();
  page.on("console", (message) => {
    // Chromium also reports each call that the node refuses, such as one for a VM that is being deleted.
    const isRefusal = message.location().url.startsWith(`${origin}/api/`);
    if (message.type() === "error" && !isRefusal) errors.push(message.text());
  });
  page.on("pageerror", (error) => errors.push(String(error)));
  await page.goto(link);
});
after(() => resources.disposeAsync());
afterEach(() => assert.deepEqual(errors.splice(0), []));

async function startConsole(): Promise<string> {
  const console = spawn(LAUNCHER, ["ui", "--port", "0", "--data-dir", node.dataDirectory], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  resources.defer(async () => {
    const ended = once(console, "exit");
    console.kill("SIGINT");
    assert.deepEqual(await ended, [0, null]);
  });
  const [text] = await once(console.stdout, "data");
  return /http:\S+/.exec(String(text))?.[0] ?? assert.fail(String(text));
}

/** Waits until the page shows it. */
async function see(text: string | RegExp): Promise<void> {
  await page.getByText(text).first().waitFor();
}

test("the overview begins with problems and their reasons", async () => {
  await page.getByRole("heading", { name: "1 problem" }).waitFor();
  await see(/node-1 has .* [MGT]iB are needed/);
  await page.getByRole("link", { name: "giant waits for a node" }).click();
  await page.getByRole("heading", { name: "No node is suitable" }).waitFor();
  await see(/Delete a VM or add a node to make room for giant/);
});

test("the list finds VMs, and its address shows the same again", async () => {
  await page.goto(`${origin}/vms`);
  await page.getByRole("searchbox").fill("tier=front");
  await see("1 of 3");
  assert.equal(new URL(page.url()).search, "?q=tier%3Dfront");
  await page.reload();
  await see("1 of 3");
  await page.getByRole("link", { name: "web" }).click();
  await page.getByRole("heading", { name: "web", level: 1 }).waitFor();
});

test("a VM is stopped in the browser, and its trace begins there", async () => {
  await page.goto(`${origin}/vms/web`);
  await see("simulated: this machine runs");
  await page.getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByRole("button", { name: "Start", exact: true }).waitFor();
  await page.getByRole("combobox", { name: "Operation" }).selectOption({ index: 0 });
  await see("blixard ui");
  await see("VmService/StopVm");
});

test("a VM is deleted only after a confirmation", async () => {
  await page.goto(`${origin}/vms/old`);
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await dialog.waitFor();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "hidden" });
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await dialog.getByRole("button", { name: "Delete", exact: true }).click();
  await see("There is no VM old");
});

test("a node is cordoned, and its history says by whom", async () => {
  await page.goto(`${origin}/nodes/node-1`);
  await page.getByRole("button", { name: "Cordon" }).click();
  await see("ready, cordoned");
  await see(/owner cordoned it/);
  await page.getByRole("button", { name: "Uncordon" }).click();
  await page.getByRole("button", { name: "Cordon", exact: true }).waitFor();
});

test("the navigation has no projects while there is only the default one", async () => {
  await page.goto(`${origin}/vms`);
  const navigation = page.getByRole("navigation", { name: "Pages" });
  await navigation.getByRole("link", { name: "VMs" }).waitFor();
  assert.equal(await navigation.getByRole("link", { name: "Projects" }).count(), 0);
});

test("every kind has a list and a page for each object, which follow changes", async () => {
  for (const { name: kind, plural, example } of allKinds) {
    const [name] = example;
    await page.goto(`${origin}/${plural}`);
    await node.json([
      ...kind.split("-"),
      "create",
      ...example.map((word) => word.replace(/^\//, `${node.directory}/`)),
    ]);
    await page.getByRole("row").getByRole("link", { name, exact: true }).click();
    await page.getByRole("heading", { name, level: 1 }).waitFor();
    await node.json([...kind.split("-"), "update", name, "--label", "team=web"]);
    await see("team=web");
  }
});

test("every page fits on a phone", async () => {
  await page.setViewportSize({ width: 360, height: 740 });
  const ofKinds = allKinds.flatMap(({ plural, example }) => [`/${plural}`, `/${plural}/${example[0]}`]);
  for (const path of [...ofKinds, "/", "/vms", "/vms/web", "/vms/giant", "/nodes/node-1", "/nothing/here"]) {
    await page.goto(`${origin}${path}`);
    await page.getByRole("heading", { level: 1 }).waitFor();
    const overflow = await page.evaluate("document.documentElement.scrollWidth - innerWidth");
    assert.ok(Number(overflow) <= 0, `${path} is ${String(overflow)} px too wide`);
  }
  for (const link of await page.getByRole("navigation", { name: "Pages", exact: true }).getByRole("link").all()) {
    const { x = 0, width = 0 } = (await link.boundingBox()) ?? {};
    assert.ok(x + width <= 360, `the link ${await link.innerText()} is outside the screen`);
  }
});

test("another browser needs another link", async () => {
  const other = await openProfile(browser);
  const stranger = await other.newPage();
  await stranger.goto(`${origin}/vms`);
  await stranger.getByRole("heading", { name: "Open the link from your terminal" }).waitFor();
  await other.close();
});

test("pages and links stay in the project that the switcher has chosen", async () => {
  await node.json(["project", "create", "store"]);
  await node.json(["image", "share", "demo"]);
  await node.json(["vm", "create", "cart", "--image", "demo", "--project", "store", "--wait"]);
  await page.goto(`${origin}/vms`);
  await page.getByLabel("Project", { exact: true }).selectOption("store");
  await page.getByRole("link", { name: "cart", exact: true }).click();
  await page.getByRole("heading", { name: "cart" }).waitFor();
  assert.equal(page.url(), `${origin}/vms/cart?project=store`);
  await page.getByRole("link", { name: "VMs", exact: true }).first().click();
  await page.getByRole("link", { name: "cart", exact: true }).waitFor();
  assert.equal(await page.getByRole("link", { name: "web", exact: true }).count(), 0);
  await page.goto(`${origin}/nodes/node-1?project=store`);
  await page.getByRole("link", { name: "default/web" }).click();
  await page.getByRole("heading", { name: "web" }).waitFor();
});
