import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { test } from "node:test";
import type { DescService } from "@bufbuild/protobuf";
import { Code, ConnectError, createClient, createRouterTransport } from "@connectrpc/connect";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { imageFetchFailures, imageFetchIo } from "#gen/telemetry/metrics.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import { createChunkFetcher } from "./chunk-fetcher.ts";
import type { PeerConnections } from "./peer-connections.ts";

const data = Buffer.from("a piece of an image");
const sha256 = hash("sha256", data);
const never = new AbortController().signal;

/** Nodes by address, and what each has to say about any piece. */
function fetchFrom(nodes: Readonly<Record<string, () => Uint8Array>>, former: readonly string[] = []) {
  const telemetry = createMemoryTelemetry();
  const transport = (address: string) =>
    createRouterTransport(({ service }) =>
      service(MachineService, { readChunk: () => ({ data: nodes[address]?.() ?? new Uint8Array() }) }),
    );
  const peers: PeerConnections = {
    transport,
    client: <S extends DescService>(service: S, address: string) => createClient(service, transport(address)),
    transferClient: () => assert.fail("another node can send the same piece"),
    openTunnel: () => assert.fail("pieces come by calls"),
    close: () => undefined,
  };
  const clock = { delay: () => Promise.resolve() };
  const holders = (): string[] => Object.keys(nodes).filter((address) => !former.includes(address));
  return { telemetry, fetch: createChunkFetcher({ peers, holders, formerHolders: () => former, clock, telemetry }) };
}

const gone = (): never => {
  throw new ConnectError("gone", Code.Unavailable);
};

test("a chunk is copied from a node that has an intact copy", async () => {
  const { fetch, telemetry } = fetchFrom({ "a:1": gone, "b:1": () => Buffer.from("other bytes"), "c:1": () => data });
  assert.deepEqual(Buffer.from(await fetch(sha256, never)), data);
  assert.equal(telemetry.value(imageFetchIo, {}), data.length);
});

test("if no node has an intact copy, the error contains each reason, and the failures are counted", async () => {
  const { fetch, telemetry } = fetchFrom({ "a:1": gone, "b:1": () => Buffer.from("other bytes") });
  const error = await fetch(sha256, never).catch((reason: unknown) => reason);
  assert.ok(error instanceof Error && error.cause instanceof Error);
  assert.match(error.cause.message, /a:1: /);
  assert.match(error.cause.message, /b:1 sent data that does not match/);
  for (const code of ["NODE_UNREACHABLE", "IMAGE_CORRUPT"]) {
    assert.ok((telemetry.value(imageFetchFailures, { "error.type": code }) ?? 0) > 0);
  }
});

test("a node that is only slow is not said to lack the image", async () => {
  const slow = (): never => {
    throw new ConnectError("the operation timed out", Code.DeadlineExceeded);
  };
  const damaged = () => Buffer.from("other bytes");
  await assert.rejects(fetchFrom({ "a:1": slow, "b:1": damaged }).fetch(sha256, never), {
    code: "NODE_UNREACHABLE",
    message: "a node that may have the image does not answer in time",
  });
  await assert.rejects(fetchFrom({ "b:1": damaged }).fetch(sha256, never), { code: "IMAGE_CORRUPT" });
});

test("a node that is starting is called again", async () => {
  let calls = 0;
  const { fetch } = fetchFrom({ "a:1": () => (calls++ < 3 ? gone() : data) });
  assert.deepEqual(Buffer.from(await fetch(sha256, never)), data);
});

test("a server that is still copying a new image is called again", async () => {
  let calls = 0;
  const missing = (): never => {
    throw new ConnectError("the chunk is missing", Code.DataLoss);
  };
  const { fetch } = fetchFrom({ "a:1": () => (calls++ < 3 ? missing() : data) });
  assert.deepEqual(Buffer.from(await fetch(sha256, never)), data);
});

test("an image that only a former server has is copied from there", async () => {
  const { fetch } = fetchFrom({ "a:1": gone, "b:1": () => data }, ["b:1"]);
  assert.deepEqual(Buffer.from(await fetch(sha256, never)), data);
});
