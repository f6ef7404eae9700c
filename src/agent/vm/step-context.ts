/** Each step of a VM's plan works on this context: the VM, as its supervisor holds it, and the ports of the node. */
import { BlixardError } from "#base/errors.ts";
import type { VmExit } from "#model/vm/vm-exit.ts";
import { unlessAborted } from "#base/waiting.ts";
import type { Machine, MachineEvent } from "#runtime/runtime.ts";
import type { VmCopies } from "#disks/node/vm-copies.ts";
import type { GuestOffer } from "./guest-offer.ts";
import type { VmEnvironment } from "./vm-environment.ts";
import type { VmImage } from "./vm-image.ts";
import type { VmObservation } from "../state/vm-observation.ts";
import type { VmSignals } from "./vm-signals.ts";
import type { VmLife } from "./vm-status.ts";
import type { HeldSecrets } from "../secret/held-secrets.ts";

/** The state of a VM. What happens during a step also changes it, so read it when you need it. */
export interface SupervisedVm {
  readonly life: VmLife;
  readonly machine: Machine | undefined;
  /** Another node has described the guest that it will send in this offer. */
  readonly offer: GuestOffer | undefined;
  /** Aborted when the supervisor stops. It then no longer waits for the step. */
  readonly stopped: AbortSignal;
  readonly copies: VmCopies;
  observe(observed: VmObservation): void;
  attach(machine: Machine): void;
  onMachineEvent(from: Machine, event: MachineEvent): void;
  machineEnded(machine: Machine, exit: VmExit): void;
}

export interface StepContext {
  readonly vm: SupervisedVm;
  readonly environment: VmEnvironment;
  readonly signals: VmSignals;
  readonly image: VmImage;
  readonly secrets: HeldSecrets;
}

/** Use this in steps that are only planned while there is a machine. */
export function machineOf({ machine }: SupervisedVm): Machine {
  if (machine !== undefined) return machine;
  throw new BlixardError("INTERNAL", "the VM has no machine");
}

/** @throws the reason of `stopped`; errors of `work` */
export function unlessStopped<T>({ stopped }: SupervisedVm, work: Promise<T>): Promise<T> {
  return unlessAborted(work, stopped);
}
