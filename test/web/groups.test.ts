// Groups and their releases in a real browser, with a node whose answers are known.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { create } from "@bufbuild/protobuf";
import type { Browser } from "playwright-core";
import { VmOwnerSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { launchBrowser } from "./browser.ts";
import { FAILED_TRACE_ID, shopGroup } from "./group-script.ts";
import { failedRelease } from "./problem-script.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript, shopVm, watchOf } from "./shop-script.ts";

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

test("a failed release is a problem, from which links lead to its evidence and to a failed request", async () => {
  const { assigned, status } = shopGroup;
  const failed = {
    ...shopGroup,
    assigned: { ...assigned, versions: assigned.versions.slice(1) },
    status: { ...status, unreleased: ["image"] },
  };
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    GetGroup: () => failed,
    ListGroups: () => ({ items: [failed] }),
  });
  const { page } = console;
  await console.open("/");
  await page.getByRole("heading", { name: failedRelease.title }).getByRole("link").click();
  await page.getByText("The group went back to version 6.").waitFor();
  await page.getByRole("region", { name: "Cause" }).getByText("The price is missing.").waitFor();
  await page.getByText("Image: shop-6 → shop-7").first().waitFor();
  await page.getByRole("row", { name: "routes, for version 7 200 41 (20.5%)" }).waitFor();
  await page.getByRole("link", { name: `trace ${FAILED_TRACE_ID.slice(-8)}` }).click();
  await page.waitForURL(new RegExp(`/traces/${FAILED_TRACE_ID}`));
  assert.deepEqual(console.errors, []);
});

test("the charts of the group and of a member mark releases and scalings", async () => {
  const member = {
    ...shopVm("web-v6-a7c1"),
    owner: create(VmOwnerSchema, { kind: "group", id: "id-web", name: "web", version: 6 }),
  };
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    WatchVms: (request: never) => watchOf([member], request),
  });
  const marks = console.page.getByRole("list", { name: "Events on the charts" });
  for (const path of ["/groups/web", `/vms/${member.name}`]) {
    await console.open(path);
    await marks.getByText("version 7 of web failed").waitFor();
    assert.match(await marks.innerText(), /web was scaled from 2 to 3/, path);
    assert.doesNotMatch(await marks.innerText(), /version 6/, `${path}: it is outside the range`);
  }
  await console.page.getByRole("link", { name: "web", exact: true }).click();
  await console.page.waitForURL(/\/groups\/web/);
});

test("the buttons send what their questions have named", async () => {
  const requests: object[] = [];
  const record = (request: object): object => (requests.push(request), {});
  await using console = await openScriptedConsole(browser, {
    ...shopScript,
    ScaleGroup: record,
    PromoteGroup: record,
    UndoGroup: record,
  });
  const { page } = console;
  const dialog = page.getByRole("dialog");
  async function confirm(name: string, count?: string): Promise<object | undefined> {
    await page.getByRole("button", { name }).click();
    if (count !== undefined) await dialog.getByLabel("Members").fill(count);
    await dialog.getByRole("button", { name }).click();
    await dialog.waitFor({ state: "hidden" });
    await page.getByRole("status", { name: "Result" }).getByRole("button", { name: "Dismiss" }).click();
    return requests.pop();
  }

  await console.open("/groups/web");
  assert.partialDeepStrictEqual(await confirm("Scale", "5"), { name: "id-web", count: 5 });
  assert.partialDeepStrictEqual(await confirm("Promote"), {
    $typeName: "blixard.v1.PromoteGroupRequest",
    generation: 9,
  });
  assert.partialDeepStrictEqual(await confirm("Undo"), { toVersion: 6, generation: 9 });
  await page.getByRole("link", { name: "Version 5" }).click();
  assert.partialDeepStrictEqual(await confirm("Return to this version"), { toVersion: 5 });
});
