import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, createClient, createRouterTransport, type ServiceImpl } from "@connectrpc/connect";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { checkKeys } from "./check-keys.ts";
import type { PeerConnections } from "./peer-connections.ts";

const kinds: Record<string, Partial<ServiceImpl<typeof MembershipService>>> = {
  working: { checkKeys: () => ({ grants: [{}, { role: CallerRole.ADMIN }], accessRevision: 7n }) },
  down: { checkKeys: () => Promise.reject(new ConnectError("refused", Code.Unavailable)) },
  silent: { checkKeys: () => new Promise(() => undefined) },
};

function askServers(current: string, ...others: string[]) {
  const client: PeerConnections["client"] = (service, kind) =>
    createClient(
      service,
      createRouterTransport((router) => router.service(MembershipService, kinds[kind] ?? {})),
    );
  const servers = { current, all: [current, ...others] };
  const keys = [
    { identity: { kind: "node", nodeId: "node-3" }, fingerprint: "a" },
    { identity: { kind: "user", name: "ada" }, fingerprint: "b" },
  ] as const;
  return checkKeys({ peers: { client }, servers, clock: createSystemClock() }, keys, new AbortController().signal);
}

test("another server checks the keys if the current one cannot", async () => {
  for (const current of ["down", "silent"]) {
    assert.deepEqual(await askServers(current, "working"), {
      roles: [undefined, { role: "admin" }],
      accessRevision: 7n,
    });
  }
});

test("no key is accepted if no server answers", async () => {
  assert.equal(await askServers("down"), undefined);
});
