/** A real node orders from Pebble, which validates the name at the node's proxy. */
import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { freePort } from "#test/support/free-port.ts";
import {
  acmeSection,
  answerRateLimited,
  certificateWhen,
  preparePebble,
  startPebbleFront,
} from "#test/support/pebble.ts";
import { TestNode } from "#test/support/test-node.ts";
import { timeFromMessage } from "#wire/common-codec.ts";

/** It is longer than the node's own first pause. */
const RETRY_AFTER_SECONDS = 7;

test("a node orders when ACME is on, waits for a rate limit, and renews on request", async (context) => {
  if (!hasRoot(context)) return;
  const port = await freePort();
  await using pebble = await preparePebble({ challenges: { address: "127.0.0.1", port } });
  await pebble.start();
  using front = await startPebbleFront(pebble);
  await using node = await TestNode.start({ environment: { BLIXARD_NETWORK__HTTP_LISTEN: `127.0.0.1:${port}` } });
  await node.json(["certificate", "create", "shop", "--host", "shop.example.com", "--host", "www.example.com"]);
  await certificateWhen(node, "to wait for the terms", ({ obstacle }) => obstacle.includes("acme.agree_to_terms"));

  let limitedAtMs = Infinity;
  front.onOrder = (response) => {
    limitedAtMs = Date.now();
    front.onOrder = undefined;
    answerRateLimited(response, String(RETRY_AFTER_SECONDS));
  };
  await node.endDaemon();
  await appendFile(node.configFile, acmeSection({ ...pebble, directoryUrl: front.directoryUrl }));
  await node.startDaemon();
  const first = await certificateWhen(node, "to be issued", ({ served }) => served !== undefined);
  assert.deepEqual(first.served?.names, ["shop.example.com", "www.example.com"]);
  assert.ok(timeFromMessage(first.served.receiveTime) >= limitedAtMs + RETRY_AFTER_SECONDS * 1000);
  assert.match(node.output, /rateLimited: too many new orders/);

  await node.json(["certificate", "renew", "shop"]);
  await certificateWhen(node, "to be renewed", ({ served }) => served?.fingerprint !== first.served?.fingerprint);
  assert.doesNotMatch(node.output, /PRIVATE KEY/);
});
