/** Steps for stories about the group `web`, whose members are behind a service with a check. */
import assert from "node:assert/strict";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { GroupService, type GroupSpecSchema, ReleaseState } from "#gen/api/blixard/v1/group_pb.ts";
import { NetworkService } from "#gen/api/blixard/v1/network_pb.ts";
import { ServiceService } from "#gen/api/blixard/v1/service_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { assignedOf, isInProgress } from "#kinds/declared/group/versions.ts";
import type { Vm } from "#model/vm/vm.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { serves } from "../checker/release-checker.ts";
import type { Spec } from "../workload/vm-operations.ts";
import { ailingGuests, type Program } from "../world/programs.ts";
import { runPrograms } from "../world/run-programs.ts";
import { type Scene, TRACED } from "./scene.ts";

type Settings = Omit<MessageInitShape<typeof GroupSpecSchema>, "$typeName" | "vm">;

const name = "web";

/** Resolves when the first release has ended. */
export async function startWeb(scene: Scene, settings: Settings = {}, vm: Spec = {}): Promise<Web> {
  runPrograms(scene.cluster);
  await scene.client(NetworkService).createNetwork({ name: "shop" });
  const service = { network: "shop", select: ["group=web"], ports: ["80"], check: "http:/healthz" };
  await scene.client(ServiceService).createService({ name, spec: service });
  const network = { kind: { case: "private", value: { network: "shop" } } } as const;
  const web = new Web(scene);
  const usual = { count: 3, canary: { seconds: 60n }, deadline: { seconds: 60n } };
  const spec = { ...usual, ...settings, vm: { image: "small", commandLine: "program=good", network, ...vm } };
  await web.groups.createGroup({ name, spec });
  await web.untilEnded();
  web.fewestServing = Infinity;
  return web;
}

/** The guest fails its liveness check, and when the cluster knows that, also the checks of its services. */
export async function hang(scene: Scene, vm: string): Promise<void> {
  const { id, nodeId } = await scene.vm(vm);
  const guest = scene.machine(nodeId).host.guests.get(id) ?? assert.fail(`${vm} has no guest`);
  guest.isHung = true;
  await scene.until("a failed probe", () => scene.cluster.view().vm(id)?.status.liveness?.state === "failing");
  ailingGuests.add(guest);
}

class Web {
  readonly groups;
  /** These are the extremes since the first release has ended. */
  fewestServing = Infinity;
  mostMembers = 0;
  readonly #scene: Scene;
  readonly #versionsByVm = new Map<string, number | undefined>();

  constructor(scene: Scene) {
    this.#scene = scene;
    this.groups = scene.client(GroupService);
    scene.cluster.observers.add({
      onStoreChanged: () => {
        const members = this.members();
        this.fewestServing = Math.min(this.fewestServing, members.filter(serves).length);
        this.mostMembers = Math.max(this.mostMembers, members.length);
        for (const { intent } of members) this.#versionsByVm.set(intent.id, intent.owner?.version);
      },
    });
  }

  get assigned() {
    return assignedOf(this.#scene.cluster.view().object(groupKind, "default", name) ?? {});
  }

  get newest() {
    return this.assigned.versions[0]?.release;
  }

  get leader() {
    return this.#scene.machine(this.#scene.cluster.view().leader(CONTROL_ROLE)?.nodeId);
  }

  /** Leaves out the deleted members whose records wait for a lost node. */
  members(version?: number): readonly Vm[] {
    const isGone = ({ intent, status }: Vm): boolean => intent.desiredState === "deleted" && status.state === "lost";
    const all = [...this.#scene.cluster.view().vms()].filter((vm) => vm.intent.owner?.name === name && !isGone(vm));
    return all.filter(({ intent }) => version === undefined || intent.owner?.version === version);
  }

  member(version: number) {
    const { intent, placement } = this.members(version)[0] ?? assert.fail(`version ${version} has no member`);
    return { name: intent.name, node: placement?.nodeId ?? "" };
  }

  /** So many members have ever had the version. */
  reachOf(version: number): number {
    return [...this.#versionsByVm.values()].filter((each) => each === version).length;
  }

  /** Returns the number of members on each node that has some. */
  spread(): readonly number[] {
    return [...Map.groupBy(this.members(), ({ placement }) => placement?.nodeId).values()].map(({ length }) => length);
  }

  async update(spec: Settings & { readonly vm?: Spec }): Promise<void> {
    await this.groups.updateGroup({ name, spec }, TRACED);
  }

  release(program: Program, vm: Spec = {}): Promise<void> {
    return this.update({ vm: { commandLine: `program=${program} after=${this.assigned.versions[0]?.number}`, ...vm } });
  }

  /** The guests of the present members fail their checks until the result is called. */
  ail(version?: number): () => void {
    const ids = this.members(version).map(({ intent }) => intent.id);
    const guests = this.#scene.machines.flatMap(({ host }) => ids.flatMap((id) => host.guests.get(id) ?? []));
    for (const guest of guests) ailingGuests.add(guest);
    return () => guests.forEach((guest) => void ailingGuests.delete(guest));
  }

  async untilServing(version: number, count: number): Promise<void> {
    const isReached = () => this.members(version).filter(serves).length >= count;
    await this.#scene.until(`${count} members of version ${version}`, isReached);
  }

  async untilEnded() {
    await this.#scene.until("the end of the release", () => !isInProgress(this.assigned.versions[0]));
    return this.newest ?? assert.fail();
  }

  /** Waits until the group has exactly these members, and they serve. */
  async untilOnly(version: number, count = this.assigned.count): Promise<void> {
    const isSettled = () => this.members().length === count && this.members(version).filter(serves).length === count;
    await this.#scene.until(`only ${count} members of version ${version}`, isSettled);
  }

  async expectSuccess(): Promise<void> {
    const { state, message } = await this.untilEnded();
    assert.equal(state, ReleaseState.SUCCEEDED, message);
  }

  async expectFailure(expectedReason: string, expectedMessage: RegExp): Promise<void> {
    const { state, reason, message } = await this.untilEnded();
    assert.match(message, expectedMessage);
    assert.deepEqual([state, reason], [ReleaseState.FAILED, expectedReason]);
  }
}

/** A further program of the guest fails so many times, and the guest starts it again. */
export async function failWorker(scene: Scene, vm: string, times: number): Promise<void> {
  const { id, nodeId } = await scene.vm(vm);
  const guest = scene.machine(nodeId).host.guests.get(id) ?? assert.fail(`${vm} has no guest`);
  const failure = "worker ended with exit code 1";
  for (let count = 0; count < times; count++) guest.notify({ message: `Program ${failure}.`, failure });
  await scene.pass(1000);
}
