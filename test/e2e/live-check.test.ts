/**
 * Compares all signals of a node with real guests to the registry, in both directions: each emitted signal must be
 * registered, and each registered one must be emitted or be in the table below with a reason.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { readRegistry, type Registry } from "../../scripts/generate/registry.ts";
import { prometheusLabelName, prometheusMetricName } from "#telemetry/exposition/prometheus-names.ts";
import { fullConfiguration, liveFully, placeVariables } from "#test/support/full-life.ts";
import { checkLive, registeredNames, type LiveCheck } from "#test/support/live-check.ts";
import { startOtlpReceiver, type OtlpReceiver } from "#test/support/otlp-receiver.ts";
import { TestNode } from "#test/support/test-node.ts";

interface Unseen {
  readonly why: string;
  /** These signals depend on the machine. All others in the table must never be emitted. */
  readonly varies?: boolean;
}

const overflow = { why: "needs a metric over its limit; src/telemetry/metrics has the tests" };
const lone = { why: "a lone member has no other leader; test/integration/etcd-signals.test.ts" };
const noPeers = { why: "a lone member has no peers; test/integration/voters.test.ts" };
const noMesh = { why: "a single node has no peers; src/peer/mesh-health.test.ts" };
const noPorts = { why: "needs a VM on another node; test/integration/port-forwarding.test.ts", varies: true };
const fabric = { why: "needs a private network on two nodes; test/integration/private-networks.test.ts" };
const migration = { why: "needs another node; test/simulation/migration.test.ts" };
const diskCopy = { why: "needs another node; test/simulation/disk-copy.test.ts" };
const nodeLoss = { why: "needs a node that is lost with its VMs; test/simulation/cluster.test.ts" };
const badAgent = { why: "needs a guest whose agent misbehaves; test/e2e/guest-channel.test.ts has one" };
const diskFault = { why: "needs a host's disk that is full; test/e2e/guest-states.test.ts has one" };
const programEnd = { why: "needs the program of a container image; test/e2e/container-image.test.ts" };
const inNetwork = { why: "needs a private network; test/integration/network-edge.test.ts" };
const onServers = { why: "needs a private network; test/integration/networks.test.ts" };
const backups = { why: "needs a backup target; test/e2e/backup.test.ts" };
const place = { why: "only in a container, or where the firmware says it; src/telemetry/resource", varies: true };
const ofGuests = { why: "needs a program in a guest; test/integration/guest-telemetry.test.ts", varies: true };
const guestFigures = {
  why: "only if a guest runs while the node measures; test/e2e/guest-telemetry.test.ts",
  varies: true,
};
const mistake = { why: "only when a program measures what is no number; src/telemetry/metrics has the tests" };

/** Registered signals that this test does not cause. */
const UNSEEN: Readonly<Record<string, Unseen>> = {
  "metric blixard.raft.apply.duration": { why: "etcd counts it from 3.6 on only", varies: true },
  "metric blixard.raft.peer.up": noPeers,
  "metric blixard.raft.peer.round_trip.duration": noPeers,
  "metric blixard.raft.peer.disconnects": noPeers,
  "attribute blixard.raft.peer.node_id": noPeers,
  "metric blixard.peer.latency": noMesh,
  "metric blixard.peer.clock.offset": noMesh,
  "attribute blixard.peer.node_id": noMesh,
  "metric blixard.peer.port.count": noPorts,
  "metric blixard.peer.port.connection.active": noPorts,
  "metric blixard.peer.port.connection.failures": noPorts,
  "metric blixard.peer.port.io": noPorts,
  "attribute blixard.peer.port.state": noPorts,
  "event blixard.vm.expired": { why: "needs a VM with a lifetime; test/e2e/guest-calls.test.ts" },
  "metric blixard.vm.cpu.throttled_time": { why: "only on hosts with cgroup v2", varies: true },
  "metric blixard.vm.filesystem.usage": { why: "needs a mounted disk; src/agent/usage has the tests", varies: true },
  "metric blixard.vm.network.drops": fabric,
  "metric blixard.network.rule.hits": fabric,
  "metric blixard.network.path.state": fabric,
  "metric blixard.network.synced": fabric,
  "metric blixard.network.update.failures": fabric,
  "attribute blixard.network.rule.name": fabric,
  "attribute blixard.network.path.state": fabric,
  "attribute blixard.network.drop_reason": fabric,
  "metric blixard.image.fetch.failures": { why: "needs other nodes; src/peer/chunk-fetcher.test.ts" },
  "metric blixard.network.program.up": inNetwork,
  "metric blixard.network.dns.queries": inNetwork,
  "metric blixard.network.dhcp.requests": inNetwork,
  "metric blixard.network.check.runs": inNetwork,
  "metric blixard.network.published.connections": inNetwork,
  "metric blixard.network.floating_address.held": inNetwork,
  "metric blixard.network.program.restarts": inNetwork,
  "attribute blixard.network.name": inNetwork,
  "attribute blixard.service.name": inNetwork,
  "attribute blixard.network.program": inNetwork,
  "attribute blixard.network.dns.result": inNetwork,
  "attribute blixard.network.dhcp.result": inNetwork,
  "attribute blixard.network.check.result": inNetwork,
  "attribute blixard.network.published.address": inNetwork,
  "attribute blixard.network.published.result": inNetwork,
  "metric blixard.network.service.member.count": onServers,
  "metric blixard.network.address.utilization": onServers,
  "attribute blixard.service.member.state": onServers,
  "metric blixard.backup.age": backups,
  "metric blixard.backup.overdue": backups,
  "metric blixard.backup.failed": backups,
  "metric blixard.backup.target.up": backups,
  "metric blixard.backup.job.duration": backups,
  "span backup.admit": backups,
  "span backup.schedule": backups,
  "span backup.job": backups,
  "span backup.transfer": backups,
  "span backup.hold": backups,
  "span backup.progress": backups,
  "event blixard.backup.ended": backups,
  "attribute blixard.backup.id": backups,
  "attribute blixard.backup.target": backups,
  "attribute blixard.backup.policy": backups,
  "attribute blixard.backup.job.id": backups,
  "attribute blixard.backup.job.kind": backups,
  "attribute blixard.backup.size": backups,
  "attribute blixard.backup.done_size": backups,
  "attribute blixard.backup.read_size": backups,
  "attribute blixard.backup.added_size": backups,
  "metric blixard.vm.telemetry.accepted": ofGuests,
  "metric blixard.vm.telemetry.dropped": ofGuests,
  "metric blixard.vm.telemetry.refused": ofGuests,
  "metric blixard.vm.telemetry.attributes.removed": ofGuests,
  "span vm.interruption": ofGuests,
  "attribute blixard.vm.interruption.kind": ofGuests,
  "attribute blixard.vm.interruption.duration": ofGuests,
  "attribute blixard.vm.interruption.summary": ofGuests,
  "metric blixard.telemetry.forwarded": guestFigures,
  "metric blixard.vm.load": guestFigures,
  "metric system.memory.linux.available": guestFigures,
  "metric system.filesystem.limit": guestFigures,
  "attribute blixard.vm.load_period": guestFigures,
  "span cli.fetch": { why: "only one command has it, and gives a busy node no time to take it", varies: true },
  "span node.lost": nodeLoss,
  "span vm.migrate": migration,
  "span vm.receive": migration,
  "span vm.migrate.disks": migration,
  "span vm.migrate.memory": migration,
  "span vm.migrate.pause": migration,
  "metric blixard.vm.migration.pause": migration,
  "span vm.copy": diskCopy,
  "metric blixard.volume.size": { why: "needs a volume; test/simulation/volumes.test.ts" },
  "metric blixard.volume.copy.missing": { why: "needs a volume; test/simulation/volumes.test.ts" },
  "metric blixard.vm.older_disks": { why: "needs another node; test/simulation/older-disks.test.ts" },
  "metric blixard.vm.disk.copy.missing": diskCopy,
  "event blixard.vm.disk_copy_complete": diskCopy,
  "event blixard.vm.disk_copy_ended": diskCopy,
  "event blixard.vm.disk_copy_scrubbed": diskCopy,
  "metric blixard.vm.disk.copy.differing": diskCopy,
  "attribute blixard.vm.sent_size": diskCopy,
  "attribute blixard.vm.target_node": migration,
  "attribute blixard.node.moved_vm_count": nodeLoss,
  "span vm.prepare": { why: "needs warm start or a template that does not fit; test/e2e/runtime-templates.test.ts" },
  "metric blixard.vm.disk.faults": diskFault,
  "span vm.await_disk": diskFault,
  "event blixard.vm.disk_fault": diskFault,
  "metric blixard.telemetry.spool.dropped": { why: "needs an outage that is longer than the spool" },
  "metric blixard.telemetry.scrape.rejected": { why: "needs a hostile scraper; src/telemetry/http has them" },
  "metric blixard.telemetry.series.overflows": overflow,
  "metric blixard.telemetry.tombstones.dropped": overflow,
  "metric blixard.telemetry.measurements.dropped": mistake,
  "event blixard.store.leader_changed": lone,
  "event blixard.telemetry.destination_state": { why: "said on stderr only: it must not go where the trouble is" },
  "event rpc.server.call.exception": { why: "what fails within a call is told by the span inside that failed first" },
  "entity container": place,
  "attribute container.id": place,
  "attribute host.type": place,
  "metric blixard.vm.channel.faults": badAgent,
  "attribute blixard.vm.channel.fault": badAgent,
  "attribute blixard.vm.disk_fault": diskFault,
  "attribute blixard.vm.exit_code": programEnd,
  "attribute blixard.vm.exit_signal": programEnd,
  "attribute blixard.store.member_id": lone,
  "attribute blixard.store.leader_id": lone,
  "attribute blixard.telemetry.attribute": { why: "names a log attribute that is not registered" },
  "attribute blixard.telemetry.rejection_reason": { why: "on blixard.telemetry.scrape.rejected" },
  "attribute blixard.telemetry.drop_reason": mistake,
  "attribute blixard.telemetry.item_count": { why: "needs a message that repeats too often; src/telemetry/logging" },
  "attribute db.response.status_code": {
    why: "only when the last of a call's attempts is answered with a failure; src/store/etcd/client/call-failure.test.ts",
    varies: true,
  },
  "attribute otel.metric.overflow": overflow,
  "metric blixard.store.watch.resumes": {
    why: "only when a watch breaks before the node notices that its member ended; test/integration/etcd-broken-connections.test.ts",
    varies: true,
  },
  "attribute blixard.volume.name": { why: "needs a volume; test/simulation/volumes.test.ts" },
};

const SCOPE_LABELS = ["otel_scope_name", "otel_scope_version", "otel_scope_schema_url"];
let receiver: OtlpReceiver;
let node: TestNode;
let registry: Registry;
let result: LiveCheck;
let page = "";

before(async () => {
  registry = await readRegistry(join(import.meta.dirname, "../../telemetry/registry"));
  receiver = await startOtlpReceiver();
  node = await TestNode.start({
    toml: fullConfiguration,
    environment: {
      ...placeVariables,
      OTEL_EXPORTER_OTLP_ENDPOINT: receiver.grpcEndpoint,
      // Each export contains all metrics, which are decoded and checked here.
      OTEL_METRIC_EXPORT_INTERVAL: "2000",
    },
  });
  ({ page } = await liveFully(node, receiver));
  result = checkLive(registry, receiver);
});
after(async () => {
  await node?.[Symbol.asyncDispose]();
  await receiver?.[Symbol.asyncDispose]();
});

describe("the signals of a node", () => {
  test("match the registry: instrument, unit, kind, attributes and values", () => {
    assert.deepEqual(
      result.findings.map(({ id, subject, message }) => `${id}: ${subject}: ${message}`),
      [],
    );
  });

  test("are on the metrics page with the names and labels of the registry", () => {
    const known = new Map(
      registry.metrics.map((metric) => [prometheusMetricName(metric).replace(/_(total|info)$/, ""), metric.attributes]),
    );
    const families = [...page.matchAll(/^# TYPE (\S+) /gm)].map(([, name = ""]) => name);
    assert.ok(families.length > 100);
    assert.deepEqual(
      families.filter((name) => !known.has(name) && name !== "target"),
      [],
    );
    for (const [, name = "", labels = ""] of page.matchAll(/^([a-z_0-9]+)\{((?:[^"}]|"(?:[^"\\]|\\.)*")*)\} /gm)) {
      const attributes = known.get(families.findLast((family) => name.startsWith(family)) ?? "");
      if (attributes === undefined) continue;
      const allowed = new Set([...attributes.map((one) => prometheusLabelName(one.name)), "le", ...SCOPE_LABELS]);
      const given = [...labels.matchAll(/([a-z_0-9]+)="(?:[^"\\]|\\.)*"/g)].map(([, label = ""]) => label);
      assert.deepEqual(
        given.filter((label) => !allowed.has(label)),
        [],
        name,
      );
    }
  });

  test("include everything that is registered, except what the table lists with a reason", () => {
    const missing = registeredNames(registry).filter((name) => !result.seen.has(name) && !(name in UNSEEN));
    assert.deepEqual(missing, []);
  });

  test("include nothing that the table lists", () => {
    const names = new Set(registeredNames(registry));
    const wrong = Object.keys(UNSEEN).filter(
      (name) => !names.has(name) || (UNSEEN[name]?.varies !== true && result.seen.has(name)),
    );
    assert.deepEqual(wrong, []);
  });
});
