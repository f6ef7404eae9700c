/**
 * Reads what a cluster has, without what differs between any two clusters: IDs, times, and the names of volumes
 * and images. The digest says which image a program has.
 */
import assert from "node:assert/strict";
import { toJson } from "@bufbuild/protobuf";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { allKinds } from "#kinds/all-kinds.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, targetOf } from "#kinds/declared/group/versions.ts";
import { jobKind, settingsOf } from "#kinds/declared/job/job.ts";
import { volumeKind } from "#kinds/declared/volume.ts";
import { readGivenVm } from "#kinds/vm-settings.ts";
import { keyOfVolume, SERVICE_LABEL } from "#model/compose-labels.ts";
import { isBeingDeleted, wantedSettings } from "#model/vm/vm-intent.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import type { StoreView } from "#store/cache/store-view.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import { STACK } from "./compose-file.ts";
import type { Driver } from "./driver.ts";

/** Has plain data for each subject, such as `route shop-site1-test` or `guests of shop-web1`. */
export type ClusterState = ReadonlyMap<string, unknown>;

type Entry = readonly [string, unknown];

/** A VM can have the name of a volume, so the text around it must show which one is meant. */
const VOLUME_NAME = /(?<="volume |\/\.volumes\/)[\w-]+|[\w-]+(?=:\/)/g;
/** An apply that has succeeded may leave guests that are about to end or to start. They need less than this. */
const SETTLE_MS = 20_000;

export async function settle(view: () => StoreView, driver: Driver): Promise<void> {
  const isBusy = (): boolean =>
    view()
      .vms()
      .some(({ intent, status }) =>
        isBeingDeleted(intent)
          ? intent.isDeletionComplete !== true && status.state !== "stopped"
          : status.state !== "running" && status.state !== "stopped",
      ) ||
    view()
      .objects(groupKind)
      .some((group) => view().vmsOwnedBy(group.metadata.id).length !== assignedOf(group).count) ||
    driver.guests().some(({ state }) => state !== "ready");
  assert.ok(await driver.passUntil(() => !isBusy(), SETTLE_MS), "the VMs do not settle after the apply");
}

export async function readState(cluster: SimulatedCluster, driver: Driver): Promise<ClusterState> {
  await settle(() => cluster.view(), driver);
  const { stacks } = await driver.client(ApplyService).listStacks({});
  const services = stacks.flatMap((stack) => stack.services).filter(({ kind }) => kind !== "");
  const view = cluster.view();
  const entries = [
    ...objectsOf(view),
    ...guestsOf(view, driver.guests()),
    ...services.map(({ name, kind, object, program, targetPorts, status }): Entry => {
      const { state, urls, ports = [] } = status ?? {};
      // The node chooses the other ports.
      const fixed = ports.filter(({ hostPort }) => hostPort < 20_000);
      // The state of a job is that of its last run, and runs are data.
      const now = kind === jobKind.name ? "" : state;
      return [`listed ${name}`, { kind, object, program, targetPorts, state: now, urls, ports: fixed }];
    }),
  ];
  const keys = new Map(view.objects(volumeKind).map(({ metadata }) => [metadata.name, keyOfVolume(metadata)]));
  const text = JSON.stringify(entries, (key, value: unknown) =>
    key === "image" ? undefined : typeof value === "bigint" ? Number(value) : value,
  );
  const withKeys = text.replaceAll(VOLUME_NAME, (name) => keys.get(name) ?? name);
  // Volumes are sorted by their names.
  return new Map(
    JSON.parse(withKeys, (key, value: unknown) => (key === "volumes" ? (value as string[]).toSorted() : value)),
  );
}

function* objectsOf(view: StoreView): Iterable<Entry> {
  for (const kind of allKinds) {
    for (const { metadata, spec } of view.objects(kind)) {
      // A deleted secret keeps its value for a while, under a name that no file can use.
      if (kind.name === "secret" && !metadata.name.startsWith(STACK)) continue;
      const labels = kind.name === volumeKind.name ? {} : metadata.labels;
      const after = metadata.valueSources?.after;
      yield [`${kind.name} ${metadata.name}`, { labels, after, spec: toJson(kind.specSchema, spec) }];
    }
  }
  // Members and runs get the settings that the cluster has derived from the spec.
  for (const group of view.objects(groupKind)) {
    const { vm, imageDigest } = targetOf(group) ?? {};
    const count = group.spec.max > 0 ? "by load" : assignedOf(group).count;
    yield [`members of ${group.metadata.name}`, { count, imageDigest, vm: readGivenVm(vm) }];
  }
  for (const job of view.objects(jobKind)) {
    const { vm, imageDigest } = settingsOf(job);
    yield [`runs of ${job.metadata.name}`, { imageDigest, vm: readGivenVm(vm) }];
  }
  for (const { intent } of view.vms()) {
    const { spec, imageDigest, imageDiskBytes } = wantedSettings(intent);
    const { desiredState, valueSources } = intent;
    // A stopped VM gets its pending settings when it starts.
    const pending = intent.pending !== undefined && desiredState !== "stopped";
    if (intent.owner !== undefined || isBeingDeleted(intent)) continue;
    yield [
      `vm ${intent.name}`,
      { spec, pending, desiredState, imageDigest, imageDiskBytes, after: valueSources?.after },
    ];
  }
}

/** A guest has these from its boot or its last plan. It follows some changes without either, so those are read from its VM. */
function guestsOf(view: StoreView, guests: readonly SimulatedGuest[]): Iterable<Entry> {
  const byWorkload = Map.groupBy(guests, ({ request }) => request.spec.labels[SERVICE_LABEL]);
  return byWorkload.entries().map(([name, own]): Entry => {
    const described = own.map(({ vmId, request: { spec, secrets, image } }) => {
      const { labels, aliases, network, cpuLimit, diskIops } = view.vm(vmId)?.intent.spec ?? spec;
      const { environment, command, entrypoint, programs, readyCommand, memoryBytes, vcpus, user, tmpfs } = spec;
      const booted = { environment, command, entrypoint, programs, readyCommand, memoryBytes, vcpus, user, tmpfs };
      return {
        ...booted,
        labels,
        aliases,
        network,
        cpuLimit,
        diskIops,
        secrets,
        imageDigest: (image.programImages?.get("") ?? image).digest,
      };
    });
    return [`guests of ${name}`, [...new Map(described.map((each) => [JSON.stringify(each), each])).values()]];
  });
}
