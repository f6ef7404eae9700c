import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Cluster, MemberListResponseSchema, StatusResponseSchema } from "#gen/etcd/etcd/etcdserverpb/rpc_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { memberReportKey } from "#store/kv/keys.ts";
import { createStoreTables } from "#store/cache/store-tables.ts";
import { memberReportCodec } from "#store/records/codecs.ts";
import { createConsensusReader, type ConsensusReaderOptions } from "./consensus-reader.ts";

const { signal } = new AbortController();

test("while the store does not run, its status says why", async () => {
  const noAnswer = () => Promise.reject(new BlixardError("STORE_UNAVAILABLE", "the store does not answer"));
  let failure: BlixardError | undefined = new BlixardError("DISK_FULL", "there is no space left for /data/etcd");
  const reader = createConsensusReader({
    kind: "embedded",
    maintenance: { status: noAnswer },
    members: { list: noAnswer },
    consensus: undefined,
    choice: undefined,
    memberFailure: () => failure,
    nodeId: "node-1",
    view: () => assert.fail("nothing is shown"),
    clock: { now: () => 0, monotonicMs: () => 0 },
  } as unknown as ConsensusReaderOptions);
  await assert.rejects(reader.members(signal), { message: /does not run: there is no space left for \/data\/etcd/ });
  failure = undefined;
  await assert.rejects(reader.members(signal), { message: "the store does not answer" });
});

test("without a quorum, a server shows the present figures of its own member", async () => {
  const tables = createStoreTables(() => 0);
  const old = { version: "3.5", raftTerm: 5n, raftIndex: 1027n, raftAppliedIndex: 1027n, databaseSizeBytes: 1n };
  const value = memberReportCodec.encode({ nodeId: "node-1", memberId: "1", ...old, alarms: [], timeMs: 0 });
  tables.put({ key: memberReportKey("node-1"), value, createRevision: 1n, modRevision: 1n, leaseId: undefined });
  const answers = [
    // The store client looks for another member, finds none, and asks its own again.
    async (method: unknown) =>
      method === Cluster.method.memberList
        ? create(MemberListResponseSchema, { members: [{ ID: 1n, name: "node-1" }] })
        : create(StatusResponseSchema, { header: { memberId: 1n } }),
    () => Promise.reject(new BlixardError("STORE_UNAVAILABLE", "the store does not answer")),
  ];
  for (const unary of answers) {
    const reader = createConsensusReader({
      kind: "embedded",
      choice: { own: "its own member", connection: { endpoint: "another member", unary } },
      maintenance: { status: async () => ({ ...old, raftIndex: 1041n, alarms: [], leaderId: undefined }) },
      consensus: { members: async () => [{ id: "1", name: "node-1", own: true, connected: true, peerUrl: "" }] },
      memberFailure: () => undefined,
      nodeId: "node-1",
      view: () => tables.view,
      clock: { now: () => 90_000, monotonicMs: () => 90_000 },
    } as unknown as ConsensusReaderOptions);
    const [member] = await reader.members(signal);
    assert.deepEqual([member?.raftIndex, member?.reportTimeMs], [1041n, 90_000]);
  }
});

test("a server without its own member shows which others work, whatever their clocks say", async () => {
  let monotonicMs = 0;
  const tables = createStoreTables(() => monotonicMs);
  const report = (nodeId: string, memberId: string, timeMs: number): void => {
    const noFigures = { version: "3.5", raftTerm: 1n, raftIndex: 1n, raftAppliedIndex: 1n, databaseSizeBytes: 1n };
    const value = memberReportCodec.encode({ nodeId, memberId, ...noFigures, alarms: [], timeMs });
    tables.put({ key: memberReportKey(nodeId), value, createRevision: 1n, modRevision: 1n, leaseId: undefined });
  };
  const members = [1n, 2n, 3n].map((ID) => ({ ID, name: `node-${ID}`, peerURLs: [] }));
  const status = create(StatusResponseSchema, { header: { memberId: 2n }, leader: 2n });
  const connection = {
    endpoint: "the member of node-2",
    unary: async (method: unknown) =>
      method === Cluster.method.memberList ? create(MemberListResponseSchema, { members }) : status,
  };
  const reader = createConsensusReader({
    kind: "embedded",
    choice: { own: "its own member", connection },
    memberFailure: () => undefined,
    nodeId: "node-1",
    view: () => tables.view,
    clock: { now: () => 1_700_000_000_000, monotonicMs: () => monotonicMs },
  } as unknown as ConsensusReaderOptions);
  const healthy = async () =>
    (await reader.members(signal)).filter((member) => member.healthy).map(({ nodeId }) => nodeId);

  const hourMs = 3_600_000;
  report("node-2", "2", 1_700_000_000_000);
  report("node-3", "3", 1_700_000_000_000 - hourMs);
  assert.deepEqual(await healthy(), ["node-2", "node-3"], "the clock of node-3 is an hour behind");
  monotonicMs += 60_000;
  report("node-2", "2", 1_700_000_060_000);
  assert.deepEqual(await healthy(), ["node-2"], "node-3 does not report any more");
});
