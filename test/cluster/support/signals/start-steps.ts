/**
 * The first steps create what the others use.
 *
 *   db    on node-2, in the network `shop`, behind the service `data`, with a copy of its disk on node-1
 *   web   on node-3, with a published port, and a backup each minute
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { KEY_TEXT } from "#test/support/archive-scene.ts";
import { findTool } from "#process/find-tool.ts";
import { newTargetFolder } from "#test/support/backup-root.ts";
import { imageTools } from "#test/support/image-files.ts";
import { importDemoImage } from "#test/support/demo-image.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import type { SignalScene, SignalStep } from "./signal-scene.ts";

export const startSteps: readonly SignalStep[] = [
  createVms,
  scheduleBackups,
  publishService,
  routeRequests,
  failNetworkUpdate,
  watchPeers,
  orderCertificate,
  sendPing,
];

async function createVms({ cluster, watch, blixard, vmWhen }: SignalScene): Promise<void> {
  await importDemoImage(cluster.machine(1).node);
  await blixard("network create shop");
  const small = "--image demo --memory 128MiB";
  await blixard("node cordon node-1");
  await blixard(`vm create web ${small} --publish 8080:80 --label app=web --constraint machine!=node-2`);
  await vmWhen("web", "to be placed", ({ status }) => status?.nodeId === "node-3");
  await blixard("node cordon node-3");
  const disk = "--disk name=data,size=16MiB,persistent --disk-copies 2";
  await blixard(`vm create db ${small} ${disk} --network shop --label app=db`);
  // No node may take its copy yet.
  await watch.expect(["metric blixard.vm.disk.copy.missing"]);
  await vmWhen("db", "to be placed", ({ status }) => status?.nodeId === "node-2");
  await blixard("node uncordon node-1");
  for (const name of ["db", "web"]) await vmWhen(name, "to run", ({ status }) => status?.state === VmState.RUNNING);
}

/** The policy waits for the next full minute, so a later step expects its signals. */
async function scheduleBackups({ cluster, blixard }: SignalScene): Promise<void> {
  const { directory } = cluster.machine(1).node;
  await writeFile(join(directory, "key"), KEY_TEXT);
  await blixard("backup target create nas", newTargetFolder(), "--key-file", join(directory, "key"));
  await blixard("backup policy create often --select app=web --target nas --schedule", "* * * * *");
}

async function publishService({ watch, blixard }: SignalScene): Promise<void> {
  await blixard("network update shop --egress");
  await blixard("network allow shop --from outside --to app=db --port 80");
  await blixard("service create data --network shop --select app=db --port 81:80 --check tcp --address 10.77.0.100");
  await blixard("service create echo --network shop --select app=db --port 7/udp --address 10.77.0.100");
  await watch.expect([
    "metric blixard.network.synced",
    "metric blixard.network.update.failures",
    "metric blixard.network.path.state",
    "metric blixard.network.rule.hits",
    "metric blixard.network.address.utilization",
    "metric blixard.network.service.member.count",
    "metric blixard.network.program.up",
    "metric blixard.network.program.restarts",
    "metric blixard.network.dns.queries",
    "metric blixard.network.dns.answers",
    "metric blixard.network.forwarder.drops",
    "metric blixard.network.dhcp.requests",
    "metric blixard.network.dhcp.answers",
    "metric blixard.network.checks",
    "metric blixard.network.published.connections",
    "metric blixard.network.floating_address.held",
    "metric blixard.vm.network.drops",
  ]);
}

async function routeRequests({ cluster, watch, blixard }: SignalScene): Promise<void> {
  await blixard("service create site --network shop --select app=db --port 80 --publish 8081");
  await blixard("route create site --host site.test --service site --sampling 100%");
  const script =
    'http.get("http://127.0.0.1", { headers: { host: "site.test" } }, (answer) => answer.resume()).on("error", () => {})';
  const metrics = ["requests", "request.active", "retries", "io", "unrouted_requests", "record.drops"];
  const ofPorts = ["connections", "connection.active", "connection.failures"];
  await watch.expect(
    ["span http.server", ...[...metrics, ...ofPorts].map((name) => `metric blixard.edge.${name}`)],
    () => cluster.network.run(1, process.execPath, "-e", script),
  );
}

/** Only the warning of a failed task names its subject. */
async function failNetworkUpdate({ cluster, watch, blixard }: SignalScene): Promise<void> {
  const nft = findTool("nft", imageTools.tools);
  // The rules for egress may be renewed meanwhile, which then fails too.
  cluster.machine(2).node.watch.expectError(/EGRESS_UNPROTECTED/);
  await cluster.network.run(2, "mount", "--bind", "/bin/false", nft);
  await blixard("network allow shop --from outside --to app=db --port 81");
  await watch.expect(["attribute blixard.task.subject"]);
  await cluster.network.run(2, "umount", "--lazy", nft);
}

/** Nodes report these by themselves. */
function watchPeers({ watch }: SignalScene): Promise<void> {
  return watch.expect([
    "metric blixard.raft.peer.up",
    "metric blixard.raft.peer.round_trip.duration",
    "metric blixard.raft.peer.disconnects",
    "metric blixard.peer.latency",
    "metric blixard.peer.clock.offset",
    "entity container",
    "attribute container.id",
    "attribute host.type",
  ]);
}

/** The order fails, because nothing listens at the address of the ACME server. */
async function orderCertificate({ cluster, watch, blixard }: SignalScene): Promise<void> {
  const { chainPem, keyPem } = await makeCertificate({ names: ["given.example.com"] });
  const path = join(cluster.machine(1).node.directory, "given.pem");
  await writeFile(path, chainPem + keyPem);
  await blixard("certificate create given --chain-file", path, "--key-file", path);
  await blixard("certificate create ordered --host ordered.example.com");
  await watch.expect([
    "metric blixard.certificate.expiration.timestamp",
    "metric blixard.certificate.lifetime",
    "metric blixard.certificate.order.failing",
    "metric blixard.certificate.orders",
    "span certificate.order",
    "span acme.step",
  ]);
  await blixard("certificate delete ordered");
}

/** The ping goes to the node's own metrics page, or fails. Either is an attempt. */
async function sendPing({ cluster, watch, blixard }: SignalScene): Promise<void> {
  const { metrics } = await cluster.machine(1).node.endpoints();
  await blixard("notifier create alive --format ping --reach nodes", metrics);
  await watch.expect(["metric blixard.notifier.attempts"]);
  await blixard("notifier delete alive");
}
