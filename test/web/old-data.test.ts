// The web console in a real browser, with a node that has no quorum or does not answer, and with a session that ends.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { BlixardError } from "#base/errors.ts";
import { writeDataTime } from "#wire/data-time.ts";
import { launchBrowser } from "./browser.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript } from "./shop-script.ts";

const HOUR_MS = 3_600_000;

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

test("every page says that its data is old", async () => {
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    ListProjects(_request, header) {
      writeDataTime(header, Date.now() - 2.5 * HOUR_MS);
      return {};
    },
  });
  const { page } = console;
  await console.open("/");
  const notice = page.getByRole("alert").getByText("Its data is from 2 h ago, and changes fail.");
  await notice.waitFor();
  await page.getByRole("link", { name: "VMs", exact: true }).click();
  await page.getByRole("link", { name: "reports" }).waitFor();
  await notice.waitFor();
});

test("a tab whose session has ended shows no data, and continues when a new link is opened in another one", async () => {
  let nowMs = Date.now();
  await using console = await openScriptedConsole(browser, shopScript, () => nowMs);
  const { page } = console;
  await console.open("/vms");
  const vm = page.getByRole("link", { name: "reports" });
  await vm.waitFor();
  nowMs += 7 * 24 * HOUR_MS;
  await page.getByRole("heading", { name: "Open the link from your terminal" }).waitFor();
  assert.equal(await vm.count(), 0);
  await (await page.context().newPage()).goto(console.nextLink());
  await vm.waitFor();
});

test("nobody reads that all is well when the node does not answer any more", async () => {
  let isUp = true;
  const answer = (): object => {
    if (isUp) return {};
    throw new BlixardError("NODE_UNREACHABLE", "the node does not answer");
  };
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    ListProblems: () => ({}),
    ListNodes: answer,
    ListProjects: answer,
  });
  const { page } = console;
  await console.open("/");
  const fine = page.getByText("No problems.");
  await fine.waitFor();
  isUp = false;
  await page.getByRole("alert").getByText("the node does not answer").first().waitFor();
  await fine.waitFor({ state: "detached" });
  await page.getByRole("row", { name: /^db unknown last known: healthy/ }).waitFor();
  assert.deepEqual(console.errors, []);
});
