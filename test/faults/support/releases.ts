/** Starts good and bad releases of the service, and checks that the cluster judges them rightly. */
import assert from "node:assert/strict";
import { GroupService, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import type { TestCluster } from "#test/cluster/support/test-cluster.ts";
import { waitFor } from "#test/support/wait-for.ts";
import type { Outage, StartedRelease } from "./ended-guests.ts";
import type { Service } from "./service.ts";

const ENDED = new Set<ReleaseState>([ReleaseState.SUCCEEDED, ReleaseState.FAILED, ReleaseState.CANCELLED]);

export type Releases = ReturnType<typeof createReleases>;

/** A good release goes on during the next events. */
export function createReleases(cluster: TestCluster, service: Service, outages: readonly Outage[]) {
  const started: StartedRelease[] = [];
  const getGroup = () => cluster.machine(1).client(GroupService).getGroup({ project: "shop", name: "web" });

  /** Waits for the end of the last release, and checks it. */
  async function finish(): Promise<string> {
    const last = started.at(-1);
    if (last === undefined) return "";
    const { state, reason, message } = await waitFor(`the end of release ${last.version}`, async () => {
      const { assigned, status } = await getGroup();
      const release = assigned?.versions.find(({ number }) => number === last.version)?.release;
      const isAlone = status?.members.every(({ version }) => version === assigned?.goodVersion);
      return release !== undefined && ENDED.has(release.state) && isAlone === true && release;
    });
    // Nothing repeats a job whose node was lost, because it may have run.
    const hasLostJob = message.includes("unknown") && outages.some(({ endTimeMs }) => endTimeMs > last.startTimeMs);
    if (last.kind === "bad") assert.equal(reason, "more_errors", message);
    else if (!hasLostJob) assert.equal(state, ReleaseState.SUCCEEDED, message);
    return message;
  }

  /** Shows at once why a good release has failed. Otherwise, only the end of its members would show. */
  async function check(): Promise<void> {
    if ((await getGroup()).assigned?.versions[0]?.release?.state === ReleaseState.FAILED) await finish();
  }

  async function start(kind: StartedRelease["kind"]): Promise<string> {
    await finish();
    // The first version came with the service.
    const version = started.length + 2;
    started.push({ version, kind, startTimeMs: Date.now() });
    await service.apply(kind === "bad" ? "sql" : `none-${version}`);
    return `version ${version}`;
  }

  /** A release whose job is killed fails, as it should. */
  async function waitForJob(): Promise<void> {
    await waitFor("the job of the release to end", async () => {
      const { assigned } = await getGroup();
      return assigned?.versions[0]?.release?.state !== ReleaseState.PREPARING;
    });
  }

  return { started, start, finish, check, waitForJob };
}
