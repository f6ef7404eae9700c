// The web console in a real browser, with a real node and simulated guests.

import assert from "node:assert/strict";
import { once } from "node:events";
import { rename, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, afterEach, before, test } from "node:test";
import type { Browser, BrowserContext, Page } from "playwright-core";
import { allKinds } from "#kinds/all-kinds.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { freePort } from "#test/support/free-port.ts";
import { runCli, TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { objectPath } from "#view/paths.ts";
import { launchBrowser, openProfile } from "./browser.ts";
import { collectErrors } from "./page-checks.ts";
import { runConsole } from "./run-console.ts";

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
let errors: string[] = [];
let node: TestNode;
let browser: Browser;
let context: BrowserContext;
let page: Page;
let origin: string;
const receiver = { url: "", status: 200 };

before(async () => {
  const server = createServer((_request, response) =>
    response.writeHead(receiver.status, { connection: "close" }).end("ok"),
  );
  await once(resources.use(server).listen(0, "127.0.0.1"), "listening");
  receiver.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/hook`;
  node = resources.use(await TestNode.start({ toml: TOML }));
  await node.importDisk("demo");
  await node.json(["vm", "create", "web", "--image", "demo", "--publish", "0:80", "--label", "tier=front", "--wait"]);
  await node.json(["vm", "create", "old", "--image", "demo", "--wait"]);
  await node.json(["vm", "create", "giant", "--image", "demo", "--memory", "2TiB"]);
  const link = await runConsole(node, resources);
  ({ origin } = new URL(link));
  browser = await launchBrowser();
  resources.defer(() => browser.close());
  context = await openProfile(browser);
  page = await context.newPage();
  errors = collectErrors(page);
  await page.goto(link);
  // The session begins only when the page has used the link.
  await page.getByRole("banner").waitFor();
});
after(() => resources.disposeAsync());
afterEach(() => assert.deepEqual(errors.splice(0), []));

/** Waits until the page shows it. */
async function see(text: string | RegExp): Promise<void> {
  await page.getByText(text).first().waitFor();
}

function seeResult(text: string | RegExp): Promise<void> {
  return page.getByRole("status", { name: "Result" }).getByText(text).waitFor();
}

function press(name: string): Promise<void> {
  return page.getByRole("button", { name, exact: true }).click();
}

/** Presses a button, and answers its question. */
async function confirm(name: string | RegExp, answer: string): Promise<void> {
  await page.getByRole("button", { name }).first().click();
  await page.getByRole("dialog").getByRole("button", { name: answer, exact: true }).click();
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
  assert.equal(await page.getByRole("button", { name: "Move" }).count(), 0, "there is no other node");
  await page.getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Stop", exact: true }).click();
  await page.getByRole("button", { name: "Start", exact: true }).waitFor();
  await page.getByRole("main").getByRole("link", { name: "Traces" }).click();
  await see("blixard ui");
  await see("VmService/StopVm");
});

test("a VM is deleted only after a confirmation, and comes back from the trash until it is purged", async () => {
  await page.goto(`${origin}/vms/old`);
  const dialog = page.getByRole("dialog");
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await dialog.waitFor();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "hidden" });
  await page.getByRole("button", { name: "Delete", exact: true }).click();
  await dialog.getByRole("button", { name: "Delete", exact: true }).click();
  await see("There is no VM old");
  await page.getByRole("main").getByRole("link", { name: "Show the trash" }).click();
  await press("Restore old");
  await see("The trash is empty.");
  assert.match((await node.cli(["vm", "list"])).stdout, /^old /m);
  await node.json(["vm", "delete", "old", "--wait"]);
  await press("Purge old");
  await dialog.getByRole("button", { name: "Purge" }).click();
  await see("The trash is empty.");
});

test("a VM comes back from the trash with its volume, under another name if its own is taken", async () => {
  const run = (command: string) => node.json(command.split(" "));
  await run("volume create uploads --size 64MiB");
  await run("vm create db --image demo --volume uploads --wait");
  await run("vm delete db --wait");
  await run("volume delete uploads --yes");
  await run("vm create db --image demo --stopped");
  await page.goto(`${origin}/trash`);
  await press("Restore db");
  await page.getByLabel("Another name").fill("db-old");
  await see(/trash restore \S+ --as db-old/);
  await page.keyboard.press("Enter");
  await seeResult(/VM db-old is restored.* Its volume uploads is restored too/);
  await page.getByRole("link", { name: "Show db-old" }).click();
  await see("restored db-old from the trash");
  await page.getByRole("link", { name: "uploads" }).waitFor();
  for (const name of ["db", "db-old"]) await run(`vm delete ${name} --purge --yes --wait`);
});

test("a search for labels selects what the CLI selects, in the order in which people count", async () => {
  const labels = { "r-10": "team=shop", "r-2": "team=shop", "r-3": "team=shop-eu", "r-4": "subteam=shop" };
  for (const [name, label] of Object.entries(labels))
    await node.json(["vm", "create", name, "--image", "demo", "--stopped", "--label", label, "--label", "zone=a"]);
  const listed = await node.json<{ vms: { name: string }[] }>("vm list --label team=shop --label zone=a".split(" "));
  assert.deepEqual(
    listed.vms.map(({ name }) => name),
    ["r-10", "r-2"],
  );
  for (const text of ["team=shop", "team=shop zone=a", "zone=a,team=shop"]) {
    await page.goto(`${origin}/vms?q=${encodeURIComponent(text)}`);
    await see("2 of 6");
    assert.deepEqual(await page.getByRole("rowheader").getByRole("link").allInnerTexts(), ["r-2", "r-10"], text);
  }
  await page.getByRole("searchbox").fill("team=shop team=blog");
  await page.getByRole("alert").getByText('"team" is given twice').waitFor();
  assert.equal(await page.getByRole("row").count(), 0, "no VM seems to match a search that has failed");
  await node.json(["vm", "delete", ...Object.keys(labels), "--purge", "--yes", "--wait"]);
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

/** An example may name a folder or a receiver. */
function onThisMachine(word: string): readonly string[] {
  if (word.startsWith("https://")) return [receiver.url, "--reach", "nodes"];
  return [word.startsWith("/") ? newTargetFolder() : word];
}

test("every kind has a list and a page for each object, which follow changes", async () => {
  for (const kind of allKinds) {
    const [name] = kind.example;
    const noun = kind.name.split("-");
    await page.goto(`${origin}${objectPath(kind)}`);
    await node.json([...noun, "create", ...kind.example.flatMap(onThisMachine)]);
    await page.getByRole("row").getByRole("link", { name, exact: true }).click();
    await page.getByRole("heading", { name, level: 1 }).waitFor();
    await node.json([...noun, "update", name, "--label", "team=web"]);
    await see("team=web");
  }
  // The VMs of later tests need the room of its members.
  await node.json(["group", "scale", "web", "0", "--wait"]);
});

test("the test of a notifier says why its receiver refuses, and then that it accepts", async () => {
  await page.goto(`${origin}/notifiers/ops`);
  receiver.status = 404;
  await press("Send a test");
  await page.getByRole("dialog").getByRole("alert").getByText(/404/).first().waitFor();
  receiver.status = 200;
  await page.getByRole("dialog").getByRole("button", { name: "Send a test" }).click();
  await seeResult("The receiver of ops has accepted a test from node-1.");
  assert.equal((await page.content()).includes(receiver.url), false, "its address is a secret");
});

test("an object is deleted on its page, unless something uses it", async () => {
  const dialog = page.getByRole("dialog");
  async function remove(path: string): Promise<void> {
    await page.goto(`${origin}${path}`);
    await press("Delete");
    await dialog.getByRole("button", { name: "Delete" }).click();
  }
  await remove("/networks/shop");
  await dialog.getByRole("alert").waitFor();
  await remove("/routes/shop");
  await see("There are no routes.");
  await remove("/services/web");
  await see("There are no services.");
});

test("a VM is created with the keyboard alone, and the form shows the same as a command", async () => {
  await page.goto(`${origin}/images`);
  await page.getByRole("link", { name: "Create a VM from demo" }).press("Enter");
  await page.getByLabel("Name", { exact: true }).waitFor();
  for (const text of ["made", "tier=back", "", "", "2", "1", ""]) {
    await page.keyboard.press("Tab");
    await page.keyboard.type(text);
  }
  await see("Use 64MiB to 4TiB.");
  await page.keyboard.press("Shift+Tab");
  await page.keyboard.type("128MiB");
  await see("blixard vm create made --image demo --vcpus 2 --memory 128MiB --label tier=back");
  await page.keyboard.press("Enter");
  await page.getByRole("heading", { name: "made", level: 1 }).waitFor();
  const { vm } = await node.json<{ vm: { spec: object } }>(["vm", "get", "made"]);
  assert.partialDeepStrictEqual(vm.spec, { vcpus: 2, memoryBytes: String(128 * 2 ** 20), labels: { tier: "back" } });
});

test("a running VM and its node have charts", async () => {
  for (const path of ["/vms/made", "/nodes/node-1"]) {
    await page.goto(`${origin}${path}`);
    await page.getByRole("slider", { name: "CPU over time" }).waitFor();
  }
});

test("a snapshot is created, found on the page of snapshots, restored once the VM is stopped, and deleted", async () => {
  await page.goto(`${origin}/vms/made/storage`);
  await press("Create a snapshot");
  await page.getByLabel("Name of the snapshot").fill("first");
  await page.keyboard.press("Enter");
  await page.getByRole("rowheader", { name: "first" }).waitFor();
  await page.getByRole("link", { name: "Snapshots" }).click();
  await page
    .getByRole("row", { name: /made first/ })
    .getByRole("link")
    .click();
  await see("To restore a snapshot, stop made first.");
  await node.json(["vm", "stop", "made", "--wait"]);
  await confirm("Restore first", "Restore");
  await seeResult("The disks of made are as in first.");
  await node.json(["vm", "start", "made", "--wait"]);
  await press("Delete first");
  await page.getByRole("dialog").getByRole("button", { name: "Delete" }).click();
  await see("made has no snapshots.");
  await page.getByRole("main").getByRole("link", { name: "Overview" }).click();
  await see("took the snapshot first");
  await see("brought its disks and volumes back to the snapshot first");
});

test("a backup is created, tested and has a page, and one that fails is a problem", async () => {
  const folder = newTargetFolder();
  await node.json(["backup", "target", "create", "here", folder, "--no-encryption"]);
  await page.goto(`${origin}/vms/web/storage`);
  await press("Back up to here");
  await confirm(/^Test the backup of web/, "Test");
  await see(/restore tested/);
  await page.getByRole("group", { name: "All backups" }).getByRole("rowheader").getByRole("link").click();
  await see("Added to target");
  await rename(folder, `${folder}-away`);
  await writeFile(folder, "");
  await node.cli("backup create web --target here".split(" "));
  await node.cli(["backup", "list"]);
  await page.goto(`${origin}/problems`);
  await see("Backup target here is failing");
  // The list has only the cause, but the VM's page has what follows from it.
  await page.goto(`${origin}/vms/web`);
  await see("The backup of VM web has failed");
});

test("a backup policy is paused and resumed", async () => {
  await node.json(["backup", "policy", "create", "yearly", "--target", "here", "--schedule", "@yearly"]);
  await page.goto(`${origin}/backup-policies/yearly`);
  await confirm("Pause", "Pause");
  await see(/makes no backups until you resume it/);
  await press("Resume");
  await page.getByText(/makes no backups/).waitFor({ state: "detached" });
  await node.json(["backup", "policy", "delete", "yearly"]);
});

test("a VM's page leads to its volumes", async () => {
  await node.json(["volume", "create", "data", "--size", "64MiB"]);
  await node.json(["vm", "update", "made", "--volume", "data"]);
  await page.goto(`${origin}/vms/made/storage`);
  await page
    .getByRole("row", { name: /data attached 64 MiB/ })
    .getByRole("link")
    .click();
  await page.getByRole("heading", { name: "Settings of the volume" }).waitFor();
});

test("an image is deleted, unless a VM uses it", async () => {
  await node.importDisk("spare");
  await page.goto(`${origin}/images`);
  await confirm("Delete spare", "Delete");
  await page.getByRole("rowheader", { name: "spare" }).waitFor({ state: "detached" });
  await seeResult("The image spare is deleted.");
  assert.equal(await page.getByRole("button", { name: "Delete demo" }).count(), 0);
});

test("traces are found by the name of a step", async () => {
  await page.goto(`${origin}/traces`);
  await page.getByRole("link", { name: "blixard vm create" }).first().waitFor();
  await page.getByRole("searchbox").fill("StopVm");
  await page.getByRole("link", { name: "blixard vm create" }).first().waitFor({ state: "detached" });
  await page.getByRole("link", { name: "VmService/StopVm" }).click();
  await see("blixard ui");
});

test("several VMs are changed together, but not one that the filter hides", async () => {
  await page.goto(`${origin}/vms`);
  await page.getByLabel("Select all on this page").check();
  await page.getByRole("searchbox").fill("tier");
  await see("2 of 3");
  await press("Delete 2");
  await page.getByRole("dialog").getByText("blixard vm delete made web").waitFor();
  await page.keyboard.press("Escape");
  await page.getByLabel("Select web").press("Enter");
  await page.locator("button:focus", { hasText: "Start 1" }).press("Enter");
  await see("the cluster has accepted 1 of 1 request.");
  await page.getByRole("button", { name: "Stop 2" }).waitFor();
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

test("a service without VMs and a full quota are problems, also in another project, and lead to their pages", async () => {
  const inBlog = (command: string) => node.json([...command.split(" "), "--project", "blog"]);
  await node.json("project create blog --max-vms 2".split(" "));
  await inBlog("network create inner");
  for (const name of ["web", "web-2"])
    await inBlog(`vm create ${name} --image demo --network inner --label app=blog --memory 1TiB`);
  await inBlog("service create front --network inner --select app=blog --port 80");
  await page.goto(`${origin}/problems?project=default`);
  await see("Its quota for VMs is full: it has 2 of 2.");
  await see("VM web-2 waits for a node");
  await page.getByRole("link", { name: "Overview" }).click();
  await page
    .getByRole("row", { name: /^front project blog down/ })
    .getByRole("link", { name: "front", exact: true })
    .click();
  await see(/web gets no/);
  await page.getByRole("link", { name: "inner", exact: true }).waitFor();
  await page.getByRole("link", { name: "web", exact: true }).click();
  await page.getByRole("heading", { name: "No node is suitable" }).waitFor();
});

test("the first screen, an empty list and Find all lead to a service of another project", async () => {
  await node.json("route create posts --host blog.example.com --service front --project blog".split(" "));
  await page.goto(`${origin}/?project=default`);
  await page.getByRole("row", { name: /^front project blog down .*http:\/\/blog.example.com\// }).waitFor();
  await page.getByRole("link", { name: "Services" }).click();
  await page.getByRole("main").getByRole("link", { name: "blog" }).click();
  await page.getByRole("link", { name: "front" }).waitFor();
  await page.goto(`${origin}/?project=default`);
  await page.getByLabel("Find by name").fill("https://blog.example.com/post?id=1");
  await page.keyboard.press("Enter");
  await page
    .getByRole("row", { name: /^posts route blog/ })
    .getByRole("link")
    .click();
  await see(/get the status 503/);
});

test("a copied link shows the same VM to a colleague who has to log in first, although another project has its name", async () => {
  await page.goto(`${origin}/vms/web?project=blog`);
  const path = (await page.getByRole("link", { name: "Settings" }).getAttribute("href")) ?? "";
  assert.equal(path, "/vms/web/settings?project=blog");
  await using own = new AsyncDisposableStack();
  const link = await runConsole(node, own);
  const colleague = await own.use(await openProfile(browser)).newPage();
  await colleague.goto(new URL(path, link).href);
  await colleague.getByRole("heading", { name: "Open the link from your terminal" }).waitFor();
  await colleague.goto(link);
  await colleague.getByText("app=blog").waitFor();
});

test("an address without its project leads to the VM of that name", async () => {
  await page.goto(`${origin}/vms/cart`);
  await see("There is no VM cart in project default");
  await page.getByRole("link", { name: "store/cart" }).click();
  await page.getByRole("heading", { name: "cart", exact: true }).waitFor();
});

test("the list of traces names an apply", async () => {
  const file = `${node.directory}/applied.toml`;
  await writeFile(file, `[[vm]]\nname = "applied"\nimage = "demo"\n`);
  await node.json(["apply", "-f", file]);
  await page.goto(`${origin}/traces?q=applied`);
  assert.equal(await page.getByRole("rowheader").last().innerText(), "blixard apply");
});

test("a user of one project has an overview of it, no links to nodes, and reads when the login is revoked", async () => {
  const environment = { XDG_CONFIG_HOME: `${node.directory}/ada` };
  const created = await node.cli("cluster token create --role operator --project store".split(" "));
  const login = await runCli(["login", created.stdout.trim()], { environment });
  assert.equal(login.exitCode, 0, login.stderr);
  await using own = new AsyncDisposableStack();
  const link = await runConsole(node, own, environment);
  const visitor = await own.use(await openProfile(browser)).newPage();
  await visitor.goto(link);
  await visitor.getByRole("heading", { name: "Project store" }).waitFor();
  // Those of other projects stay hidden.
  await visitor.getByText("No problems.").waitFor();
  await visitor.getByRole("link", { name: "1 VM running" }).click();
  await visitor.getByRole("row", { name: /cart .*node-1/ }).waitFor();
  await waitFor("no link to a node", async () => (await visitor.locator("a[href^='/nodes']").count()) === 0);
  assert.equal(await visitor.getByRole("alert").count(), 0);
  await node.json(["access", "revoke", / as (\S+)/.exec(login.stdout + login.stderr)?.[1] ?? ""]);
  await visitor
    .getByRole("alert")
    .getByText(/was revoked/)
    .first()
    .waitFor();
});

test("the doctor checks the machine and the telemetry of every node", async () => {
  await using other = await TestNode.prepare({
    toml: TOML.replace("node-1", "node-2").replace(":0", `:${await freePort()}`),
  });
  await other.startDaemon(["--join", await node.invite()]);
  await page.goto(`${origin}/doctor`);
  await press("Run the checks");
  for (const [name, { dataDirectory }] of [
    ["node-1", node],
    ["node-2", other],
  ] as const) {
    const result = page.getByRole("region", { name });
    await result.getByText("All checks").click();
    await result.getByRole("row", { name: dataDirectory }).first().waitFor();
    await result
      .getByRole("row", { name: /cardinality/ })
      .first()
      .waitFor();
  }
});
