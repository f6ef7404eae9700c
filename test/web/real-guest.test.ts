// The web console in a real browser, with a new node and a real guest.

import assert from "node:assert/strict";
import { test } from "node:test";
import { TestNode } from "#test/support/test-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { launchBrowser, openProfile } from "./browser.ts";
import { collectErrors } from "./page-checks.ts";
import { runConsole } from "./run-console.ts";

test("a new user creates the first VM in the browser, works in its shell and on its serial console, and saves it as a template", async () => {
  await using node = await TestNode.start();
  await using browser = await launchBrowser();
  // The console ends first, while a terminal is open.
  await using resources = new AsyncDisposableStack();
  const page = await (await openProfile(browser)).newPage();
  const errors = collectErrors(page);
  const screen = page.frameLocator("iframe");
  const press = (name: string) => page.getByRole("button", { name, exact: true }).click();
  async function type(line: string, expected: string | RegExp): Promise<void> {
    await screen.locator("textarea:focus").waitFor({ state: "attached" });
    await page.keyboard.type(`${line}\n`);
    await screen.getByText(expected).first().waitFor();
  }

  await page.goto(await runConsole(node, resources));
  await page.getByRole("link", { name: "Create the first one" }).click();
  await page.getByLabel("Name", { exact: true }).fill("web");
  await press("Create");
  await page.getByText("the guest reported that it is ready").first().waitFor();
  await page.getByRole("slider", { name: "CPU over time" }).waitFor();

  await page.getByRole("link", { name: "Terminal" }).click();
  await press("Open a shell");
  await type("echo $((6 * 7)) $TERM $(hostname) $(stty size)", /^42 xterm-256color web \d\d 1\d\d/);
  await page.keyboard.type("exit 3\n");
  await page.getByText("The shell has ended with exit code 3.").waitFor();

  await press("Open a shell");
  await type("sleep 12345 & echo begun $?", "begun 0");
  const sleeps = async () => (await node.cli(["vm", "exec", "web", "--", "ps"])).stdout.includes("sleep 12345");
  assert.ok(await sleeps());
  await press("Close the terminal");
  await waitFor("the end of what the shell has started", async () => !(await sleeps()));

  await press("Open the serial console");
  await type("echo $((7 * 8))", /^56/);

  await page.getByRole("link", { name: "Storage" }).click();
  await press("Save as a template");
  await page.getByLabel("Name of the template").fill("warm");
  await press("Save");
  await page.getByRole("link", { name: "Create a VM from warm" }).waitFor();
  assert.deepEqual(errors, []);
});
