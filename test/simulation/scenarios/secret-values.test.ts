/** The leader gives changed secrets to the objects that name them, and removes older values. */
import assert from "node:assert/strict";
import { ControlPlaneService } from "#gen/api/blixard/node/v1/control_plane_pb.ts";
import { MembershipService } from "#gen/api/blixard/node/v1/membership_pb.ts";
import { CertificateService } from "#gen/api/blixard/v1/certificate_pb.ts";
import { ClusterService } from "#gen/api/blixard/v1/cluster_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { RouteService } from "#gen/api/blixard/v1/route_pb.ts";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { certificateKind } from "#kinds/declared/certificate/certificate.ts";
import { projectKind } from "#kinds/declared/project.ts";
import { readSecretForVm } from "#kinds/declared/secret/secret.ts";
import { makeCertificate } from "#test/support/web-certificates.ts";
import { MINUTE_MS } from "./backup-steps.ts";
import { scenario } from "./scene.ts";

const ONE = { nodes: 1, servers: 1 };

scenario("an older value stays while a VM pins it, and then goes", ONE, async (scene) => {
  const [secrets, vms] = [scene.client(SecretService), scene.client(VmService)];
  const kept = () => [1, 2, 3].filter((version) => readSecretForVm(scene.cluster.view(), "default", "db", version));
  await scene.importImage("disk");
  await secrets.createSecret({ name: "db", spec: { value: "one" } });
  await scene.settle(vms.createVm({ name: "web", spec: { image: "disk", secrets: { PASSWORD: "db" } } }));
  for (const value of ["two", "three"]) await secrets.updateSecret({ name: "db", spec: { value } });
  await assert.rejects(secrets.deleteSecret({ name: "db" }), /is used by VM web/);
  await scene.pass(2 * MINUTE_MS);
  assert.deepEqual(kept(), [1, 3]);
  await vms.restartVm({ vm: "web" });
  await scene.pass(3 * MINUTE_MS);
  assert.deepEqual(kept(), [3]);
});

scenario(
  "a changed secret reaches a project, also after the key was replaced",
  { nodes: 3, servers: 2 },
  async (scene) => {
    const secrets = scene.client(SecretService);
    await secrets.createSecret({ name: "token", spec: { value: "one", purpose: "otlp-header" } });
    const otlpHeaders = ["team=shop", "authorization=Bearer ${secret:token}"];
    await scene.client(ProjectService).updateProject({ name: "default", spec: { otlpHeaders } });
    await scene.client(ClusterService).replaceClusterKey({});
    await scene.settle(secrets.updateSecret({ name: "token", spec: { value: "two" } }));
    const project = scene.cluster.view().object(projectKind, "default", "default");
    assert.deepEqual(project?.spec.otlpHeaders, ["team=shop", "authorization=Bearer two"]);

    const fetchAs = (nodeId: string) => scene.client(MembershipService, { kind: "node", nodeId }).fetchClusterKey({});
    await assert.rejects(fetchAs("node-3"), /node-3 is not a server/);
  },
);

scenario(
  "only the nodes that export a project's telemetry get its headers",
  { nodes: 3, servers: 1 },
  async (scene) => {
    const got = new Map<string, string>();
    const watching = new AbortController();
    const watches = scene.machines.map(async ({ id: nodeId }) => {
      const { watchObjects } = scene.client(ControlPlaneService, { kind: "node", nodeId });
      for await (const { objects } of watchObjects({}, { signal: watching.signal, timeoutMs: 0 }))
        for (const { kind, id, value } of objects)
          got.set(`${nodeId} ${kind} ${id}`, Buffer.from(value ?? []).toString());
    });
    const holdersOf = (text: string) =>
      [
        ...new Set([...got].filter(([, value]) => value.includes(text)).map(([key]) => key.replace(/ .*/, ""))),
      ].toSorted();
    const spec = { otlpEndpoint: "https://otlp.example.com", otlpHeaders: ["authorization=swordfish"] };
    const { first, second } = await scene.createCopiedVm();
    await scene.settle(scene.client(ProjectService).updateProject({ name: "default", spec }));
    assert.deepEqual(holdersOf("swordfish"), [first.id]);
    assert.equal([...got.keys()].filter((key) => key.includes(" exporting-project ")).length, 3);
    await scene.settle(scene.vms.migrateVm({ vm: "db", node: second.id }));
    assert.deepEqual(holdersOf("swordfish"), [second.id]);
    await scene.purge("db");
    assert.deepEqual(holdersOf("swordfish"), []);

    await scene.client(NetworkService).createNetwork({ name: "shop" });
    await scene
      .client(ServiceService)
      .createService({ name: "web", spec: { network: "shop", select: ["a=b"], ports: ["80"] } });
    await scene.settle(
      scene.client(RouteService).createRoute({ name: "web", spec: { host: "a.example.com", service: "web" } }),
    );
    assert.deepEqual(holdersOf("swordfish"), ["node-1", "node-2", "node-3"]);
    watching.abort();
    await Promise.allSettled(watches);
  },
);

scenario("a certificate keeps its key and warns until the chain of the new one arrives", ONE, async (scene) => {
  const [secrets, certificates] = [scene.client(SecretService), scene.client(CertificateService)];
  const names = ["shop.example.com"];
  const [first, second] = [await makeCertificate({ names }), await makeCertificate({ names })];
  const stored = () => scene.cluster.view().object(certificateKind, "default", "shop") ?? assert.fail("it is missing");
  await secrets.createSecret({ name: "key", spec: { value: first.keyPem, purpose: "tls-key" } });
  await certificates.createCertificate({ name: "shop", spec: { chain: first.chainPem, key: "${secret:key}" } });
  await scene.settle(secrets.updateSecret({ name: "key", spec: { value: second.keyPem } }));
  assert.equal(stored().assigned?.servedKey, first.keyPem);
  assert.match(certificateKind.warnings?.(stored()).join() ?? "", /It keeps version 1 of secret key/);
  await scene.settle(certificates.updateCertificate({ name: "shop", spec: { chain: second.chainPem } }));
  assert.deepEqual([stored().assigned?.servedKey, certificateKind.warnings?.(stored())], [second.keyPem, []]);
});
