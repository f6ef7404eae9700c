// Finding a service and its problems in a real browser, with a node whose answers are known.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Browser } from "playwright-core";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { launchBrowser } from "./browser.ts";
import { settle } from "./page-checks.ts";
import { failedRelease, listingOf, lostNode } from "./problem-script.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript } from "./shop-script.ts";

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

test("the first screen has every service with its health, URL and last release, also on a phone", async () => {
  await using console = await openScriptedConsole(browser, shopScript);
  const { page } = console;
  await console.open("/");
  const rows = page.getByRole("region", { name: "Services" }).locator("tbody tr");
  await rows.first().waitFor();
  for (const width of [1280, 390]) {
    await page.setViewportSize({ width, height: 800 });
    const [down = "", failed = "", healthy = ""] = await rows.allInnerTexts();
    assert.match(down, /^checkout\s+down\s+0 of 2 VMs serve/);
    assert.match(failed, /^web\s+has a problem.*https:\/\/shop.example.com\/.*Version 7 of web\s+failed/s);
    assert.match(healthy, /^db\s+healthy.*only inside its network/s);
  }
  assert.equal(
    await page.getByRole("link", { name: "shop.example.com" }).getAttribute("href"),
    "https://shop.example.com/",
  );
});

test("the timeline of a service numbers its failover, its release and its problem as the charts do", async () => {
  await using console = await openScriptedConsole(browser, shopScript);
  const { page } = console;
  await console.open("/services/web");
  const events = page.getByRole("list", { name: "Events" });
  for (const [mark, text] of [
    "moved web-2 from node-3",
    "version 7 of web was requested",
    failedRelease.title,
  ].entries())
    await events.locator(`[data-mark="${mark + 1}"]`, { hasText: text }).waitFor();
  assert.doesNotMatch(await events.innerText(), /began to serve/);
  await page.getByLabel("Also show when VMs joined").check();
  await events.getByText("web-2 began to serve").waitFor();
  await events.getByRole("link", { name: "Show problem" }).click();
  await page.getByRole("link", { name: "blixard group history web 7" }).click();
  await page.getByRole("heading", { name: "Version 7 of web", exact: true }).waitFor();
});

test("the link of a message still says what happened when its problem has ended", async () => {
  await using console = await openScriptedConsole(browser, shopScript);
  await console.open(lostNode.path);
  const earlier = console.page.getByRole("region", { name: "Earlier problems" });
  await earlier.getByText(lostNode.response).waitFor();
  await earlier.getByRole("link", { name: "Show trace" }).click();
  await console.page.waitForURL(new RegExp(`/traces/${lostNode.traceId}`));
});

test("an operator of one project can silence its problems, but not those of the cluster", async () => {
  const requests: object[] = [];
  const { endTime: _, ...stillLost } = lostNode;
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    GetCaller: () => ({ user: "ada", grants: { role: CallerRole.VIEWER, projects: { default: CallerRole.OPERATOR } } }),
    ListProblems: listingOf([failedRelease, stillLost]),
    CreateSilence: (request: object) => (requests.push(request), {}),
  });
  const { page } = console;
  await console.open("/problems");
  await settle(page);
  // A second button would make this fail.
  await page.getByRole("button", { name: /^Silence/ }).click();
  await page.getByLabel("Reason").fill("fix follows");
  await page.getByRole("combobox", { name: "For" }).selectOption("8 hours");
  await page.getByText(`blixard silence ${failedRelease.id} --for 8h --reason 'fix follows'`).waitFor();
  await page.getByRole("dialog").getByRole("button", { name: "Silence" }).click();
  await page.getByRole("status", { name: "Result" }).getByText("is silenced for 8 hours").waitFor();
  assert.partialDeepStrictEqual(requests, [
    { target: failedRelease.id, reason: "fix follows", duration: { seconds: 28_800n } },
  ]);
});
