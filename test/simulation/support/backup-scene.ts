/** Three simulated nodes with a backup target, and the requests that tests of backups make. */
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import { type BackupJob, BackupReferenceSchema } from "#gen/api/blixard/v1/backup_pb.ts";
import { backupPolicyKind } from "#kinds/backup-policy.ts";
import { backupTargetKind } from "#kinds/backup-target.ts";
import { hasEnded } from "#kinds/backup-view.ts";
import type { Kind } from "#kinds/kind.ts";
import type { VmSpecInput } from "#model/vm/vm-spec.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { ask, createSimulatedCluster } from "./cluster.ts";
import { createSimulatedTarget, TRANSFER_SECONDS } from "./simulated-backups.ts";
import type { SimulatedNode } from "./simulated-node.ts";

export const MINUTE_MS = 60_000;
export const sizeBytes = 2 ** 20;
export const withData = { disks: [{ name: "data", sizeBytes, kind: "persistent" }] };

export async function startBackups(
  context: TestContext,
  { seed = 1, target = createSimulatedTarget(), lostAnswers = 0 } = {},
) {
  const cluster = await createSimulatedCluster({ seed, nodes: 3, hasVolumes: true, backupTarget: target, lostAnswers });
  context.after(() => cluster.end());
  for (const member of cluster.members) member.start();
  await cluster.pass(5000);
  let requests = 0;
  const view = () => cluster.serving()?.cache.snapshot() ?? assert.fail("no node runs");
  const vm = (name: string) => view().findVm(name) ?? assert.fail(`there is no VM ${name}`);
  const memberOf = (nodeId = "") => cluster.members.find(({ id }) => id === nodeId) ?? assert.fail(nodeId);

  async function until(what: string, holds: () => unknown, limitMs = 5 * MINUTE_MS): Promise<void> {
    for (let passedMs = 0; !holds(); passedMs += 200) {
      const jobs = () => [
        ...view()
          .backups.activeJobs.values()
          .map(({ kind, message }) => `${kind}: ${message}`),
      ];
      if (passedMs > limitMs) assert.fail(`${what} did not happen (seed ${seed}). Jobs: ${jobs().join("; ")}`);
      await cluster.pass(200);
    }
  }

  /** With an operation ID of its own. */
  async function request<T>(work: (node: SimulatedNode, common: Common) => Promise<T>): Promise<T> {
    const common = { project: "default", operationId: `request-${requests++}`, signal: context.signal };
    let isDone = false;
    const answer = ask(cluster, (node) => work(node, common)).finally(() => (isDone = true));
    answer.catch(() => undefined);
    await until("an answer", () => isDone);
    return answer;
  }

  const add = (kind: Kind, name: string, spec: object) =>
    request(({ objects }, common) =>
      objects.create(kind, { ...common, name, spec: create(kind.specSchema, { ...spec }) }),
    );
  await add(backupTargetKind, "nas", { url: "/mnt/backups", noEncryption: true });
  const job = ({ id }: BackupJob) => view().backups.jobs.get(id) ?? assert.fail("the job is gone");
  const reference = (name: string) => create(BackupReferenceSchema, { name });
  return {
    ...{ cluster, target, view, vm, memberOf, until, request, add, job },
    leader: () => memberOf(view().leader(CONTROL_ROLE)?.nodeId),
    names: () => [...view().vmsByName("default")].map(({ intent }) => intent.name),
    async createVm(name: string, more: VmSpecInput = withData) {
      await request(({ admission }, common) =>
        admission.createVm({ ...common, name, spec: { image: "demo", ...more } }),
      );
      await until(`the start of ${name}`, () => vm(name).status.state === "running");
    },
    addPolicy: (spec: object) => add(backupPolicyKind, "often", { target: "nas", schedule: "* * * * *", ...spec }),
    backUp: (name: string) => request((node, common) => requestsOf(node).create({ ...common, vm: name, target: "" })),
    restore: (backup: string, name: string) =>
      request((node, common) =>
        requestsOf(node).restore({ ...common, backup: reference(backup), name, stopped: false, anywhere: false }),
      ),
    testBackup: (backup: string) =>
      request((node, common) => requestsOf(node).verify({ ...common, backup: reference(backup), boot: true })),
    halfDone: (begun: BackupJob) => until("half of the job", () => job(begun).doneBytes >= TRANSFER_SECONDS / 2 - 1),
    /** Resolves with the code of its failure, or "succeeded". */
    async result(begun: BackupJob): Promise<string> {
      await until(`the end of the ${begun.kind}`, () => hasEnded(job(begun)));
      return job(begun).failure?.detail?.code ?? "succeeded";
    },
  };
}

interface Common {
  readonly project: string;
  readonly operationId: string;
  readonly signal: AbortSignal;
}

export function requestsOf({ backups }: SimulatedNode) {
  return backups?.requests ?? assert.fail("the node has no backups");
}
