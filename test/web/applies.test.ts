// Applies in a real browser, with a node whose answers are known.

import assert from "node:assert/strict";
import { test } from "node:test";
import { launchBrowser } from "./browser.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript } from "./shop-script.ts";

test("the last good apply can be undone, and one that has failed shows its cause and its way back", async () => {
  await using browser = await launchBrowser();
  const requests: object[] = [];
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    UndoApply: (request: object) => (requests.push(request), {}),
  });
  const { page } = console;
  await console.open("/applies");
  await page.getByRole("button", { name: "Undo" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: "Undo" }).click();
  await dialog.waitFor({ state: "hidden" });
  assert.partialDeepStrictEqual(requests, [{ id: "a61f90c3d2" }]);

  await page.getByRole("link", { name: "shop.toml" }).first().click();
  await page.getByRole("row", { name: "group web update, on the way back" }).waitFor();
  await page.getByText("version 7 ended on worker-v7-a7c1").waitFor();
  assert.deepEqual(console.errors, []);
});

test("a stack shows its services by the names of the file, and leads to what runs them", async () => {
  await using browser = await launchBrowser();
  await using console = await openScriptedConsole(browser, shopScript);
  const { page } = console;
  await console.open("/stacks");
  await page.getByText("1 running, 1 restarting, 1 absent").waitFor();
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await page.getByRole("row", { name: /web running .*2 of 2 .*8080 → 80/ }).waitFor();
  assert.match((await page.getByRole("link", { name: "VM db" }).getAttribute("href")) ?? "", /^\/vms\/db/);
  assert.deepEqual(console.errors, []);
});
