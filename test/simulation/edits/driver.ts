/**
 * Applies Compose files to a simulated cluster of one node: with the real translation, API, planner, store and agent.
 * It stands in for the parts of the command that read the real machine, because those would make a seed unrepeatable.
 */
import assert from "node:assert/strict";
import { create, type DescService } from "@bufbuild/protobuf";
import { type Client, createClient } from "@connectrpc/connect";
import { BlixardError } from "#base/errors.ts";
import { convertCompose } from "#cli/compose/convert.ts";
import { listStoredVolumes } from "#cli/compose/stored-volumes.ts";
import { describeServices } from "#cli/compose/describe-services.ts";
import { loadProject } from "#cli/compose/read/load-project.ts";
import { Report } from "#cli/compose/read/value.ts";
import { selectServices } from "#cli/compose/select-services.ts";
import { messagesOf } from "#cli/commands/apply/send-files.ts";
import type { ConsentFields } from "#control/apply/consent.ts";
import { ApplyHeaderSchema, type ApplyResponse, ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { StackNameSource } from "#gen/api/blixard/v1/stack_pb.ts";
import { VolumeService } from "#gen/api/blixard/v1/volume_pb.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import { CONTAINER_WORKLOAD, WITH_PROGRAMS } from "#model/image/image.ts";
import { idOfNamedStack } from "#model/stack.ts";
import type { SimulatedGuest } from "#runtime/simulated/simulated-host.ts";
import { applyStateName } from "#view/apply-texts.ts";
import { translateRpcErrors } from "#wire/rpc-error.ts";
import { importRequests } from "../workload/object-operations.ts";
import { ADMIN, createSimulatedCluster, type SimulatedCluster } from "../world/cluster.ts";
import { type ComposeFile, IMAGES, STACK, toYaml } from "./compose-file.ts";

export interface Outcome {
  /** "refused", "unchanged", or the last state of the apply, such as "succeeded" or "went back". */
  readonly result: string;
  /** Has all that the user reads: problems with their hints, warnings, the failure and notes. */
  readonly text: string;
  /** The apply has succeeded before it was taken back. */
  readonly hasFailedLater?: boolean;
}

export type Driver = Awaited<ReturnType<typeof startDriver>>;

const CAPACITY = { vcpus: 64, memoryBytes: 2 ** 37, diskBytes: 2 ** 42 };
const STEP_MS = 200;
/** An apply that takes longer waits for something that never happens. */
const LIMIT_MS = 3 * 60_000;
/** Three crashes and the pauses between them take less. */
const CRASH_LOOP_MS = 30_000;
const imageVolumes = new Map(Object.entries(IMAGES).map(([name, folders]) => [`${STACK}-${name}`, folders]));

/** Nothing takes long on its node, because each simulated second costs processor time. */
export function createSmallCluster(seed: number): Promise<SimulatedCluster> {
  return createSimulatedCluster({ seed, nodes: 1, capacity: CAPACITY, hosts: { durationOf: () => 2 } });
}

/** Call it inside of `cluster.scheduler.run`. @param onBoot gets each guest when it has booted */
export async function startDriver(cluster: SimulatedCluster, onBoot: (guest: SimulatedGuest) => void) {
  const [machine = assert.fail("the cluster has a node")] = cluster.machines;
  const booted = new WeakSet<SimulatedGuest>();
  let hasLateFaults = false;

  function runPrograms(): void {
    for (const guest of machine.host.guests.values().toArray()) {
      if (guest.state !== "ready") continue;
      if (!booted.has(guest)) onBoot(guest);
      booted.add(guest);
      const { environment, labels } = guest.request.spec;
      const has = (fault: string): boolean => environment.some((text) => text.endsWith(`FAULT=${fault}`));
      if (has("at-once") || (hasLateFaults && has("later"))) guest.end("program_failed");
      else if (labels["job"] !== undefined) guest.end("completed");
    }
  }

  async function passUntil(isDone: () => boolean, limitMs = LIMIT_MS): Promise<boolean> {
    for (let passedMs = 0; !isDone(); passedMs += STEP_MS) {
      if (passedMs >= limitMs) return false;
      await cluster.clock.delay(STEP_MS);
      runPrograms();
    }
    return true;
  }

  function client<S extends DescService>(service: S): Client<S> {
    const transport = cluster.transportTo(machine.id, ADMIN);
    return createClient(service, {
      unary: (...call) => translateRpcErrors(() => transport.unary(...call)),
      stream: (...call) => translateRpcErrors(() => transport.stream(...call)),
    });
  }

  /** Guests also boot while the call waits for the leader. */
  async function follow(call: Promise<ApplyResponse>, awaitsCrashes: boolean): Promise<Outcome> {
    let isAnswered = false;
    const answer = call.finally(() => (isAnswered = true)).catch((error: unknown) => error);
    await passUntil(() => isAnswered);
    const response = await answer;
    if (response instanceof BlixardError && response.fault === "user")
      return { result: "refused", text: `${response.message}. ${response.hint}` };
    const { plan, apply: begun } = await call;
    const problems = plan?.problems.map(({ message, hint }) => `${message}. ${hint}`) ?? [];
    if (problems.length > 0) return { result: "refused", text: problems.join("\n") };
    if (begun === undefined) return { result: "unchanged", text: plan?.warnings.join("\n") ?? "" };
    const read = () => cluster.view().applies.get(begun.id)?.value.apply ?? begun;
    const awaitEnd = async () =>
      assert.ok(await passUntil(() => hasEnded(read())), `it does not end: ${read().progress}`);
    await awaitEnd();
    hasLateFaults = awaitsCrashes && read().isOnProbation;
    const hasFailedLater = hasLateFaults && (await passUntil(() => !read().isOnProbation, CRASH_LOOP_MS));
    hasLateFaults = false;
    await awaitEnd();
    const { failure, notes } = read();
    const text = [...(plan?.warnings ?? []), failure?.message ?? "", ...notes].filter(Boolean).join("\n");
    return { result: applyStateName(read()), text, hasFailedLater };
  }

  async function importImage(name: string): Promise<void> {
    if (cluster.view().images.has(name)) return;
    const [request = {}] = importRequests("app", "default");
    const declared = imageVolumes.get(name)?.join();
    const commandLine = `${CONTAINER_WORKLOAD} ${WITH_PROGRAMS}${declared ? ` declares=${declared}` : ""}`;
    Object.assign(request.message?.value ?? {}, { name, commandLine, appliedFrom: idOfNamedStack(STACK) });
    await client(ImageService).importImage(ReadableStream.from([request]));
  }

  async function translate(file: ComposeFile) {
    const source = { path: `/nowhere/${STACK}/compose.yaml`, text: toYaml(file) };
    const request = { files: [source], environment: {}, envFiles: [], profiles: [] } as const;
    const [stack] = (await client(ApplyService).listStacks({ name: STACK, withoutStatus: true })).stacks;
    const volumes = await listStoredVolumes(client(VolumeService), "");
    const conversion = convertCompose(request, { isPrinted: false, reachesLan: true, imageVolumes, stack, volumes });
    for (const { name, content } of conversion.file.tables.map(({ declaration }) => declaration)) {
      if (content.case === "image") await importImage(name).then(() => Object.assign(content.value, { disk: "" }));
      if (content.case === "object" && content.value.kind === "group")
        Object.assign(content.value.spec ?? {}, { canary: "0s" });
    }
    const services = file.services.map(({ name }) => name);
    const described = describeServices(loadProject(request, new Report()));
    return selectServices({ ...conversion, tables: conversion.file.tables }, described, { services });
  }

  machine.start();
  await passUntil(() => machine.daemon !== undefined && cluster.view().node(machine.id)?.alive === true);

  return {
    client,
    guests: (): readonly SimulatedGuest[] => machine.host.guests.values().toArray(),
    /** Does what `blixard apply --prune --wait` does, and also waits for the rollback after a late fault. */
    async apply(file: ComposeFile, consent: Partial<ConsentFields> = {}): Promise<Outcome> {
      const compose = { name: STACK, nameSource: StackNameSource.FILE };
      const fields = { name: "compose.yaml", set: STACK, compose, prune: true, restart: true, ...consent };
      const messages = messagesOf(await translate(file), create(ApplyHeaderSchema, fields));
      return follow(
        client(ApplyService).apply(messages),
        file.services.some(({ fault }) => fault === "later"),
      );
    },
    undo: (consent: Partial<ConsentFields> = {}): Promise<Outcome> =>
      follow(client(ApplyService).undoApply(consent), false),
  };
}
