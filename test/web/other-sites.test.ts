// What other sites and viewers get from the console, in a real browser that has a session.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, test } from "node:test";
import type { BrowserContext, Page } from "playwright-core";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { TERMINAL_PATH, TERMINAL_PROTOCOL } from "#web/terminal-protocol.ts";
import { launchBrowser, openProfile } from "./browser.ts";
import { runConsole } from "./run-console.ts";

const TOML = `
[node]
bind = "127.0.0.1:0"
[runtime]
driver = "simulated"
[observability.metrics.http_server]
bind = "127.0.0.1:0"
`;
const ARGUMENTS = "echo <b>hunter2</b>";

const resources = new AsyncDisposableStack();
let node: TestNode;
let context: BrowserContext;
let page: Page;
let origin: string;

before(async () => {
  node = resources.use(await TestNode.start({ toml: TOML }));
  await node.importDisk("demo");
  await node.json(["vm", "create", "web", "--image", "demo", "--ready-command", ARGUMENTS]);
  const link = await runConsole(node, resources);
  ({ origin } = new URL(link));
  context = await openProfile(resources.use(await launchBrowser()));
  page = await context.newPage();
  await page.goto(link);
  await page.getByRole("link", { name: /1 VM/ }).first().waitFor();
});
after(() => resources.disposeAsync());

test("a page on another port gets no cookie, no call, no terminal and no frame, even with the session's key", async () => {
  const site = resources.use(createServer((_request, response) => response.end("<!doctype html>")));
  await once(site.listen(0, "127.0.0.1"), "listening");
  const key = await page.evaluate<string>(`localStorage.getItem("blixard-session")`);
  const other = await context.newPage();
  await other.goto(`http://127.0.0.1:${(site.address() as AddressInfo).port}/`);
  assert.deepEqual([await context.cookies(), await other.evaluate("localStorage.length")], [[], 0]);
  const call = `fetch("${origin}/api/blixard.v1.VmService/SearchVms", {
    method: "POST", body: "{}", headers: { "content-type": "application/json", authorization: "Bearer ${key}" },
  }).then(({ ok }) => ok, () => false)`;
  const terminal = `new Promise((resolve) => {
    const socket = new WebSocket("${origin.replace("http", "ws")}${TERMINAL_PATH}", ["${TERMINAL_PROTOCOL}", "${key}"]);
    socket.onopen = () => resolve(true);
    socket.onerror = () => resolve(false);
  })`;
  for (const attempt of [call, terminal])
    assert.deepEqual([await page.evaluate(attempt), await other.evaluate(attempt)], [true, false], attempt);
  await other.setContent(`<iframe src="${origin}/vms"></iframe>`);
  assert.match(other.frames()[1]?.url() ?? "", /^chrome-error:/);
  await other.close();
});

test("another name for this machine gets no page", async () => {
  const other = await context.newPage();
  // Browsers resolve such names to the loopback address, as they do after DNS rebinding.
  const response = await other.goto(origin.replace("127.0.0.1", "other.localhost"));
  assert.equal(response?.status(), 403);
});

test("a viewer sees a VM without its commands, and cannot stop it", async () => {
  const environment = { XDG_CONFIG_HOME: `${node.directory}/ada` };
  const created = await node.cli("cluster token create --role viewer".split(" "));
  assert.equal((await runCli(["login", created.stdout.trim()], { environment })).exitCode, 0);
  const link = await runConsole(node, resources, environment);
  const viewer = await context.newPage();
  await viewer.goto(link);
  await viewer.getByRole("link", { name: /1 VM/ }).first().waitFor();
  const call = (tab: Page, method: string) =>
    tab.evaluate<string>(`fetch("/api/blixard.v1.VmService/${method}", {
      method: "POST", body: '{"vm":"web"}',
      headers: { "content-type": "application/json", authorization: "Bearer " + localStorage.getItem("blixard-session") },
    }).then((response) => response.text())`);
  assert.match(await call(page, "GetVm"), /hunter2/);
  const seen = await call(viewer, "GetVm");
  assert.match(seen, /"name":"web"/);
  assert.doesNotMatch(seen, /hunter2/);
  assert.match(await call(viewer, "StopVm"), /permission_denied/);
});
