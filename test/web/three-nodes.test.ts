// The web console in a real browser, on three real nodes with simulated guests: a lost node, no quorum, and their return.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Page } from "playwright-core";
import { type TestCluster, withCluster } from "#test/cluster/support/test-cluster.ts";
import { launchBrowser, openProfile } from "./browser.ts";
import { collectErrors } from "./page-checks.ts";
import { runConsole } from "./run-console.ts";

test("the console follows a failed release, a lost node and a lost quorum, and still explains them afterwards", (context) =>
  withCluster(context, { nodes: 3, driver: "simulated" }, async (cluster) => {
    await createShop(cluster);
    await using resources = new AsyncDisposableStack();
    const link = await runConsole(cluster.machine(1).node, resources);
    const browser = await launchBrowser();
    resources.defer(() => browser.close());
    const page = await (await openProfile(browser)).newPage();
    const errors = collectErrors(page);
    await page.goto(link);

    await serviceRow(
      page,
      /^web project shop healthy .*http:\/\/shop.example.com\/ Version 1 of web succeeded/,
    ).waitFor();
    await serviceRow(page, /^cache project shop healthy .* VM cache succeeded/).waitFor();
    await failRelease(cluster, page);
    await loseNode(cluster, page);
    await loseQuorum(cluster, page);
    await comeBack(cluster, page);
    assert.deepEqual(errors, []);
  }));

function inShop(cluster: TestCluster, command: string): Promise<unknown> {
  return cluster.machine(1).node.json([...command.split(" "), "--project", "shop"]);
}

function serviceRow(page: Page, name: RegExp) {
  return page.getByRole("region", { name: "Services" }).getByRole("row", { name });
}

function openPage(page: Page, name: string): Promise<void> {
  return page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name, exact: true }).click();
}

/** The VM `cache` is on node-3, and may start elsewhere. */
async function createShop(cluster: TestCluster): Promise<void> {
  const { node } = cluster.machine(1);
  await node.importDisk("demo");
  await node.json(["image", "share", "demo"]);
  await node.json(["project", "create", "shop"]);
  await inShop(cluster, "network create inner");
  const vm = "--image demo --network inner";
  for (const id of ["node-1", "node-2"]) await node.json(["node", "cordon", id]);
  await inShop(cluster, `vm create cache ${vm} --root ephemeral --label app=cache --wait`);
  for (const id of ["node-1", "node-2"]) await node.json(["node", "uncordon", id]);
  await inShop(cluster, `group create web ${vm} --count 3 --wait`);
  await inShop(cluster, "service create cache --network inner --select app=cache --port 6379");
  await inShop(cluster, "service create web --network inner --select group=web --port 80");
  await inShop(cluster, "route create shop --host shop.example.com --service web");
}

async function failRelease(cluster: TestCluster, page: Page): Promise<void> {
  await inShop(cluster, "group update web --memory 2TiB --deadline 1s");
  await serviceRow(page, /^web project shop has a problem .* Version 2 of web failed/).waitFor();
  await page
    .getByRole("heading", { name: /release of version 2/ })
    .getByRole("link")
    .click();
  await page.getByText(/The release has failed: .* The group went back to version 1/).waitFor();
  await openPage(page, "Overview");
}

async function loseNode(cluster: TestCluster, page: Page): Promise<void> {
  await cluster.machine(3).crash();
  await page.getByRole("link", { name: "node-3 is down", exact: true }).waitFor();
  await page.getByRole("region", { name: "Nodes" }).getByText("tolerates no further loss").waitFor();
  await serviceRow(page, /^cache project shop healthy/)
    .getByRole("link", { name: "cache", exact: true })
    .click();
  const failover = page.getByRole("listitem").filter({ hasText: "moved cache from node-3" });
  await failover.getByRole("link", { name: "Show trace" }).click();
  await page.getByText("vm.start").first().waitFor();

  await openPage(page, "Problems");
  await page.getByRole("button", { name: "Silence node-3 is down" }).click();
  await page.getByLabel("Reason").fill("a new power supply");
  await page.keyboard.press("Enter");
  await page.getByRole("region", { name: "Silenced" }).getByText("a new power supply").waitFor();
  await page.getByRole("button", { name: "End the silence node-3 is down" }).click();
  await page.getByRole("region", { name: "Silenced" }).waitFor({ state: "detached" });
}

async function loseQuorum(cluster: TestCluster, page: Page): Promise<void> {
  await cluster.machine(2).crash();
  await page.getByRole("heading", { name: "The cluster has lost its quorum" }).waitFor();
  await openPage(page, "Overview");
  // A page that is opened only now must work too.
  await page.reload();
  await page
    .getByRole("alert")
    .getByText(/Its data is from .*, and changes fail/)
    .waitFor();
  await serviceRow(page, /^cache project shop unknown last known: healthy/).waitFor();
  await page.getByRole("link", { name: "The cluster has lost its quorum" }).click();
  await page.getByRole("region", { name: "Members" }).waitFor();

  await openPage(page, "Groups");
  await page.getByRole("link", { name: "web", exact: true }).click();
  await page.getByRole("button", { name: "Restart" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Restart" }).click();
  await dialog.getByRole("alert").waitFor();
  await dialog.getByRole("button", { name: "Cancel" }).click();
}

async function comeBack(cluster: TestCluster, page: Page): Promise<void> {
  await Promise.all([2, 3].map((number) => cluster.machine(number).start()));
  await cluster.waitForVoters();
  await cluster.machine(1).node.endDaemon();
  await cluster.machine(1).start();

  await openPage(page, "Problems");
  const ended = page.getByRole("region", { name: "Ended" });
  await ended.getByRole("link", { name: "node-3 is down", exact: true }).click();
  await page.getByText("node-3 stopped answering").first().waitFor();
  await page.getByRole("region", { name: "Earlier problems" }).getByText("node-3 is down").waitFor();
  await openPage(page, "Overview");
  await serviceRow(page, /^web project shop (?!unknown)/)
    .getByRole("link", { name: "web", exact: true })
    .click();
  const events = page.getByRole("list", { name: "Events" });
  for (const text of ["version 2 of web failed", /release of version 2/, /stopped serving on node-3/])
    await events.getByText(text).first().waitFor();
}
