// The terminal in a real browser, with a guest that is hostile. `real-guest.test.ts` has a real one.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser } from "playwright-core";
import type { ExecRequest } from "#gen/api/blixard/v1/guest_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { launchBrowser } from "./browser.ts";
import { findBarriers } from "./page-checks.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript } from "./shop-script.ts";

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

/** @param greeting what the guest writes first. Then it only listens */
async function openShell(greeting: Iterable<string>) {
  const guest = { typed: "", columns: 0 };
  const console = await openScriptedConsole(browser, {
    ...shopScript,
    async *Exec(requests: AsyncIterable<ExecRequest>) {
      for (const text of greeting) yield { event: { case: "stdout", value: Buffer.from(text) } };
      for await (const { message } of requests) {
        if (message.case === "stdin") guest.typed += Buffer.from(message.value).toString();
        if (message.case === "start") guest.columns = message.value.terminal?.columns ?? 0;
        if (message.case === "resize") guest.columns = message.value.columns;
      }
    },
  });
  await console.open("/vms/db/terminal");
  await console.page.getByRole("button", { name: "Open a shell" }).press("Enter");
  const frame = () => console.page.frames()[1] ?? assert.fail("there is no terminal");
  return { ...console, guest, frame, screen: console.page.frameLocator("iframe") };
}

test("the guest gets every key and the terminal's size, and the keyboard can leave", async () => {
  await using shell = await openShell(["ready $ "]);
  const { page, guest, screen } = shell;
  await screen.getByText("ready $").waitFor();
  await screen.locator("textarea:focus").waitFor({ state: "attached" });
  for (const key of ["l", "Tab", "Escape", "Control+c", "Control+]"]) await page.keyboard.press(key);
  await page.locator("button:focus", { hasText: "Close the terminal" }).waitFor();
  await waitFor("the keys", () => guest.typed === "l\t\u001B\u0003");
  // Rules about whole pages do not apply to a frame.
  const inFrame = await findBarriers(shell.frame(), { runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa"] });
  assert.deepEqual([...(await findBarriers(page)), ...inFrame], []);
  const wide = guest.columns;
  await page.setViewportSize({ width: 700, height: 800 });
  await waitFor("a smaller size", () => guest.columns > 40 && guest.columns < wide);

  await page.getByRole("link", { name: "Settings" }).click();
  await page.getByRole("link", { name: "Terminal" }).click();
  await screen.getByText("ready $").waitFor();
  assert.deepEqual(shell.errors, []);
});

test("escape sequences change no title, open no link and read nothing, and the terminal cannot reach the session", async () => {
  const [title, askTitle, askClipboard] = ["\u001B]0;other\u0007", "\u001B[21t", "\u001B]52;c;?\u0007"];
  const link = "\u001B]8;;http://127.0.0.1:9/\u0007a link\u001B]8;;\u0007";
  await using shell = await openShell([title, askTitle, askClipboard, link, "\r\n\u001B[38;2;255;0;0m<b>red</b>"]);
  const { page, guest, screen } = shell;
  await screen.getByText("<b>red</b>").waitFor();
  await screen.getByText("a link").click({ force: true });
  await page.keyboard.press("x");
  await waitFor("the key", () => guest.typed.includes("x"));
  assert.deepEqual([guest.typed, await page.title(), page.context().pages().length], ["x", "db · Blixard", 1]);
  assert.deepEqual(shell.errors, []);
  for (const secret of ["localStorage.length", "parent.localStorage.length"])
    await assert.rejects(shell.frame().evaluate(secret), /SecurityError/);
});

test("a flood of output is shown to its end, and the page stays usable", async () => {
  const flood = Array.from({ length: 64 }, () => `${"y".repeat(62)}\r\n`.repeat(1_024));
  await using shell = await openShell([...flood, "the end"]);
  await shell.screen.getByText("the end").waitFor();
  await shell.page.getByRole("button", { name: "Close the terminal" }).click();
  await shell.page.locator("iframe").waitFor({ state: "detached" });
});
