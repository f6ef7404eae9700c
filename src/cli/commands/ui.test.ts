import assert from "node:assert/strict";
import { test } from "node:test";
import { fakeVm } from "#test/support/fake-vm.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { runCli } from "../run-cli.ts";

test("the web console changes VMs as the user, in a trace of its own, and ends with Ctrl-C", async () => {
  const vms = { stopVm: () => ({ vm: fakeVm() }) };
  await using node = await FakeNode.start({ vms });
  const shown = Promise.withResolvers<string>();
  const io = new FakeCliIo({
    environment: node.environment,
    onOutput: (text) => shown.resolve(/http:\S+/.exec(text)?.[0] ?? ""),
  });
  const ended = runCli(["ui", "--port", "0"], io);
  using _ = { [Symbol.dispose]: () => io.interrupt() };
  const { origin, hash } = new URL(await shown.promise);
  const page = await fetch(origin);
  assert.match(await page.text(), /<title>Blixard<\/title>/);

  const begun = await fetch(`${origin}/session`, {
    method: "POST",
    headers: { origin, authorization: `Bearer ${hash.slice(1)}` },
  });
  const { key } = (await begun.json()) as { key: string };
  const stopped = await fetch(`${origin}/api/blixard.v1.VmService/StopVm`, {
    method: "POST",
    headers: { origin, authorization: `Bearer ${key}`, "content-type": "application/json" },
    body: JSON.stringify({ vm: "web" }),
  });
  assert.match(await stopped.text(), /"name":"web"/);

  await waitFor("the spans of the click", () => node.spans.length === 2);
  const [call, click] = node.spans;
  assert.deepEqual([click?.name, click?.parentSpanId], ["blixard ui", ""]);
  assert.deepEqual([call?.name, call?.parentSpanId], ["blixard.v1.VmService/StopVm", click?.spanId]);
  const traceparent = node.calls.find(({ method }) => method.endsWith("/StopVm"))?.headers.get("traceparent");
  assert.equal(traceparent?.split("-")[2], call?.spanId);

  io.interrupt();
  assert.equal(await ended, 0, io.errors);
});
