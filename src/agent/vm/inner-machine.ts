/** Presents one run in the guest of another VM as a machine, so that its inner VM has an ordinary supervisor. */
import type { Clock } from "#base/clock.ts";
import { BlixardError } from "#base/errors.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import type { GuestChannel } from "#runtime/guest-channel.ts";
import type { GuestRun } from "#runtime/machine-programs.ts";
import type { Machine, MachineEvent } from "#runtime/runtime.ts";

export interface InnerMachineParts {
  readonly run: GuestRun;
  readonly outer: Machine;
  readonly events: AsyncIterable<MachineEvent>;
  /** Ends the program with its stop signal. */
  readonly stop: () => Promise<VmExit>;
  readonly clock: Clock;
}

const nothing = (): Promise<undefined> => Promise.resolve(undefined);

export function createInnerMachine({ run, outer, events, stop, clock }: InnerMachineParts): Machine {
  const { instanceId, startTimeMs, request } = run;
  const { runsIn } = request.spec;
  const notOwn = (): BlixardError =>
    new BlixardError("VM_STATE_CONFLICT", `VM ${request.vmName} has no guest of its own`, {
      hint: `It is a program in VM ${runsIn}.`,
    });
  const refuse = (): Promise<never> => Promise.reject(notOwn());
  const startMonotonicMs = clock.monotonicMs() - Math.max(0, clock.now() - startTimeMs);
  return {
    ...{ vmId: request.vmId, instanceId, startTimeMs, events, pid: undefined, publishedPorts: [] },
    uptimeMs: () => clock.monotonicMs() - startMonotonicMs,
    mustReport: true,
    readinessSoFar: "guest",
    guest: channelOf(outer.guest, run.program, refuse),
    shutdown: async () => ({ forced: false, exit: await stop() }),
    kill: async (cause) => ({ ...(await stop()), cause }),
    // The lease of the outer VM holds for all its programs.
    ...{ freeze: undefined, setLease: nothing, thaw: nothing },
    setLimits: async ({ cpuLimit }) => (cpuLimit === undefined ? undefined : `only that of VM ${runsIn} holds`),
    usage: async () => ({ cpuSeconds: { user: 0, system: 0 }, memoryResidentBytes: 0, disks: [] }),
    hindrance: () => outer.hindrance(),
    ...{ deletePreviousRoots: nothing, resume: nothing, pause: refuse, console: refuse, ssh: refuse },
    migration: {
      get state(): never {
        throw notOwn();
      },
      ...{ hasDisks: () => false, send: refuse, openArrival: refuse, arrive: refuse, publishPorts: refuse },
    },
    diskCopy: {
      ...{ atRest: nothing, end: nothing, wasBegun: async () => false, isFilled: async () => false },
      ...{ begin: refuse, beginNext: refuse, keep: refuse, keepNext: refuse },
      ...{ prepare: refuse, takeOver: refuse, scrub: refuse },
    },
  };
}

/** Commands and files are those of the program. Figures and telemetry belong to the outer VM. */
function channelOf(outer: GuestChannel, program: string, refuse: () => Promise<never>): GuestChannel {
  const missing = (): Promise<never> =>
    Promise.reject(new BlixardError("GUEST_AGENT_MISSING", "the agent of the outer VM reports that"));
  return {
    ...{ bootId: undefined, clockOffsetMs: 0, hasSentTelemetry: false, secretMask: outer.secretMask },
    run: (command, signal) => (command.isOutsideContainer ? refuse() : outer.run({ ...command, program }, signal)),
    files: (user) => outer.files(user, program),
    acceptTelemetry: () => undefined,
    probe: (probe, signal) => outer.probe(probe, signal),
    connectPort: (port, signal) => outer.connectPort(port, signal),
    ...{ listListeners: nothing, figures: missing, measureDisks: async () => [], freezeFileSystems: refuse },
  };
}
