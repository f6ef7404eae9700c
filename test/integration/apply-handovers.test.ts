/** A handover is one transaction, which another request overtakes here. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createApplyScene } from "#test/support/apply-scene.ts";

const file = (name: string, path: string) =>
  `[[service]]\nname = "${name}"\nnetwork = "shop"\nselect = "app=web"\nport = 80\npublish = 8080\n` +
  `[[route]]\nname = "${name}"\nhost = "shop.test"\npath = "${path}"\nservice = "${name}"\n`;

for (const [what, line, reason] of [
  ["uses what it deletes", "route create late --host late.test --service old", /used by route late/],
  ["takes what it needs", "route create late --host shop.test --path /new --service other", /used by route late/],
] as const) {
  test(`nothing of a handover is stored if somebody ${what}`, async (context) => {
    const { api, apply, succeed } = await createApplyScene(context);
    const run = (text: string) => succeed(...text.split(" "));
    await run("network create shop");
    await run("service create other --network shop --select app=web --port 80");
    await apply(`set = "shop"\n${file("old", "/old")}`);
    let overtaking: Promise<string> | undefined;
    const transact = api.store.transact.bind(api.store);
    context.mock.method(api.store, "transact", async (...request: Parameters<typeof transact>) => {
      if (request[0].success.some((each) => each.kind === "delete" && each.key.includes("/objects/")))
        await (overtaking ??= run(line));
      return transact(...request);
    });
    assert.match((await apply(`set = "shop"\n${file("new", "/new")}`, "--prune")).errors, reason);
    assert.match(await succeed("service", "list"), /^old .*127.0.0.1:8080/m);
    assert.match(await succeed("route", "list"), /^old .*0 of 0/m);
  });
}
