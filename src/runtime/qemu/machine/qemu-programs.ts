/** Changes the programs of a running guest: its disks in QEMU, its output in the guardian, and its plan. */
import { mkdir } from "node:fs/promises";
import { dirname } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { MachineVolumes } from "#disks/qemu/machine-volumes.ts";
import { readVmDescription, withProgramsOf, writeVmDescription } from "#disks/qemu/vm-description.ts";
import { withStorageErrors } from "#disks/qemu/vm-disks.ts";
import { encodeSecrets } from "#guardian/protocol.ts";
import { hiddenValuesWithRuns, runsOfBoth, withRunsAsPrograms } from "../../guest-runs.ts";
import { describeProcessExit } from "../../guest/guest-events.ts";
import type { GuestDisk } from "../../guest/guest-layout.ts";
import { type FirstStage, planFirstStage } from "../../guest/plan-first-stage.ts";
import type { GuestPlan } from "../../guest/plan-format.ts";
import type { MachinePrograms, ProgramRequest, ProgramStatus } from "../../machine-programs.ts";
import type { ProgramState } from "../channel/guest-programs.ts";
import { listListening } from "../guest/listening-programs.ts";
import { vmDirectoryOf } from "../host/vm-directory.ts";
import { planGuestOf } from "../plan/guest-plan.ts";
import { imagesBesideRoot, serialOf } from "../plan/image-disks.ts";
import { attachFiles, attachImages } from "./attach-images.ts";
import type { MachineParts } from "./machine-effects.ts";
import { readProgramRequest, writeProgramRequest } from "./program-request-file.ts";

const STAGE_LOOK_MS = 200;

export function createQemuPrograms(parts: MachineParts, volumes: MachineVolumes): MachinePrograms {
  const { vmId, instanceId, note, directory, agent, clock } = parts;
  const attaching = { volumes, folder: directory.guest, user: parts.host.confinement.userOf(vmId) };
  /** The IDs are made when they are first needed, because each look at the programs needs them. */
  let known: { readonly request: ProgramRequest; ids?: ReadonlySet<string> } | undefined;

  async function load(): Promise<NonNullable<typeof known>> {
    const request = known?.request ?? (await readProgramRequest(directory, parts.secrets));
    return (known ??= { request });
  }

  const current = async (): Promise<ProgramRequest> => (await load()).request;

  async function remember(request: ProgramRequest): Promise<void> {
    await writeProgramRequest(directory, request);
    known = { request };
  }

  function planOf(request: ProgramRequest, filesDisk?: GuestDisk): GuestPlan {
    const { accelerator, imageSlots } = note.machine.saved;
    const disks = request.spec.disks
      .filter(({ name }) => note.disks.includes(name))
      .map((disk) => (disk.volume ? { ...disk, volume: { ...disk.volume, slot: volumes.slotOf(disk) } } : disk));
    const options = { accelerator, imageSlots, ...(filesDisk && { filesDisk }) };
    return planGuestOf({ ...request, spec: { ...request.spec, disks } }, options);
  }

  /** The secrets must be hidden, and the logs of runs be open, before any new program prints. */
  async function setOutput(request: ProgramRequest): Promise<void> {
    const { values, words } = hiddenValuesWithRuns(request);
    const diversions = (request.runs ?? []).map(({ program, request: { vmId: id } }) => ({
      ...{ program, vmId: id, logBytes: parts.logBytes },
      logDir: vmDirectoryOf(dirname(directory.root), id).root,
    }));
    for (const { logDir } of diversions)
      await withStorageErrors(async () => void (await mkdir(logDir, { recursive: true, mode: 0o700 })));
    agent.secretMask.add(values, words);
    const rules = { secrets: encodeSecrets(values), hiddenWords: words, diversions };
    await (await parts.client()).setOutput(instanceId, rules);
  }

  /** @throws BlixardError GUEST_REQUEST_FAILED if one of its programs fails */
  async function runStage({ plan, awaited }: FirstStage, { secrets }: ProgramRequest, signal: AbortSignal) {
    await agent.programs.apply(plan, secrets, signal);
    for (; ; await clock.delay(STAGE_LOOK_MS, signal)) {
      const states = (await agent.programs.list(signal)).filter(({ id }) => awaited.some((each) => each.id === id));
      const { name, exit } = states.find(({ phase }) => phase === "failed") ?? {};
      if (exit !== undefined)
        throw new BlixardError("GUEST_REQUEST_FAILED", `program ${name} ${describeProcessExit(exit)}`);
      if (states.filter(({ phase }) => phase === "completed").length === awaited.length) return;
    }
  }

  return {
    current,
    async prepare(request, signal) {
      const before = await current();
      const runs = runsOfBoth(before, request);
      await remember({ ...before, runs });
      await setOutput({ ...request, runs });
      const whole = withRunsAsPrograms(request);
      await attachImages(attaching, whole);
      const earlier = planOf(before);
      // Mounted files may be large, and the guest needs only those that it has not unpacked yet.
      const hasNewFiles = !unpackedBy(planOf(request)).isSubsetOf(unpackedBy(earlier));
      const plan = planOf(request, hasNewFiles ? await attachFiles(attaching, whole) : undefined);
      await agent.programs.prepare(plan, signal);
      const stage = planFirstStage(earlier, plan);
      if (stage !== undefined) await runStage(stage, whole, signal);
    },
    async apply(request, signal) {
      await remember({ ...request, runs: runsOfBoth(await current(), request) });
      const whole = withRunsAsPrograms(request);
      await agent.programs.apply(planOf(request), whole.secrets, signal);
      await volumes.keepImages(Array.from(imagesBesideRoot(whole).keys(), (digest) => serialOf("image", digest)));
      await setOutput(request);
      const description = await readVmDescription(directory.description);
      if (description !== undefined)
        await writeVmDescription(directory.description, withProgramsOf(description, request));
      await remember(request);
    },
    async list(signal) {
      const state = await load();
      const ids = (state.ids ??= new Set(planOf(state.request).programs.map(({ id }) => id)));
      return (await agent.programs.list(signal)).map((program) => statusOf(program, ids.has(program.id)));
    },
    listListening: (programs, signal) => listListening(agent, programs, signal),
  };
}

function unpackedBy({ prepare }: GuestPlan): ReadonlySet<string> {
  return new Set(prepare.flatMap(([verb, folder = ""]) => (verb === "unpack" ? [folder] : [])));
}

const statesOfPhases = {
  preparing: "starting",
  starting: "starting",
  ready: "ready",
  waiting: "waiting",
  completed: "ended",
  failed: "ended",
  stopped: "stopped",
} as const;

/** @param isCurrent otherwise, the phase is that of the process before */
function statusOf({ name, phase, exit, lackedMemory: outOfMemory }: ProgramState, isCurrent: boolean): ProgramStatus {
  if (!isCurrent) return { name, state: "starting" };
  const how = exit?.kind === "killed" ? { code: 0, signal: exit.signal } : exit && { code: exit.code, signal: 0 };
  return { name, state: statesOfPhases[phase], exit: how && { ...how, outOfMemory } };
}
