/** Does to a machine what `machine-state.ts` has decided. Results come back as inputs. */
import type { Duplex } from "node:stream";
import type { GuardianClient } from "#guardian/guardian-client.ts";
import type { GuestReport } from "#guardian/protocol.ts";
import { readSerialTail } from "#guardian/serial-log.ts";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import type { ReadinessSource } from "#model/vm/vm.ts";
import type { GuestInterfaces } from "#network/guest-interface.ts";
import type { Telemetry } from "#telemetry/port.ts";
import type { MachineEvents } from "../../machine-events.ts";
import type { VmFiles } from "#disks/qemu/confined-qemu-img.ts";
import type { AgentLink } from "../guest/agent-link.ts";
import { watchBootSector } from "../guest/boot-sector.ts";
import type { GuestPause } from "../guest/guest-pause.ts";
import { readReadiness, writeReadiness } from "../guest/guest-readiness.ts";
import { waitForPort, waitForPrivatePort } from "../guest/port-watch.ts";
import { waitForQemuGuestAgent } from "../guest/qemu-guest-agent.ts";
import type { VmDirectory } from "../host/vm-directory.ts";
import type { HypervisorLink } from "../monitor/hypervisor-link.ts";
import { loadState, settleRunState } from "../monitor/state-stream.ts";
import { nodeOfDisk } from "../plan/disk-arguments.ts";
import type { InstanceNote } from "../plan/instance-note.ts";
import { stateAddress } from "../plan/qemu-arguments.ts";
import { awaitGuest } from "../transfer/receive-guest.ts";
import type { MachineEnd } from "./machine-end.ts";
import {
  awaitsChannel,
  type MachineEffect,
  type MachineInput,
  type MachineState,
  planAdoption,
} from "./machine-state.ts";
import { query } from "../monitor/qmp-query.ts";
import type { MachineVolumes } from "#disks/qemu/machine-volumes.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";

/** All machines of a host have this in common. */
export interface MachineEnvironment {
  readonly host: VmFiles["host"];
  readonly privateNetworks?: GuestInterfaces | undefined;
  /** Resolves when there is a guardian. */
  readonly client: () => Promise<GuardianClient>;
  readonly clock: Clock;
  readonly telemetry: Telemetry;
  readonly logBytes?: number | undefined;
}

export interface MachineSecrets {
  readonly secrets: SecretValues | undefined;
  readonly secretMask: SecretMask;
}

export interface QemuMachineOptions extends MachineEnvironment, MachineSecrets {
  readonly report: GuestReport;
  readonly note: InstanceNote;
  readonly directory: VmDirectory;
  /** Called each time before the virtual CPUs run. */
  readonly beforeRunning: () => Promise<void>;
  /** Identifies requests of this daemon. */
  readonly session: string;
}

export interface MachineParts extends QemuMachineOptions, Pick<GuestReport, "vmId" | "instanceId"> {
  readonly link: HypervisorLink;
  readonly pause: GuestPause;
  readonly agent: AgentLink;
  readonly end: MachineEnd;
  readonly events: MachineEvents;
  /** Aborted when the guest has ended, or when the daemon stops. */
  readonly lifetime: AbortController;
  readonly tasks: Tasks;
  readonly openChannel: (name: string) => Promise<Duplex>;
  readonly state: () => MachineState;
  readonly dispatch: (input: MachineInput) => void;
  readonly warn: (message: string, error: unknown) => void;
}

/** Never waits: what takes time goes on in the background. */
export function performEffect(parts: MachineParts, effect: MachineEffect): void {
  const { instanceId, directory, agent, clock, lifetime } = parts;
  const inBackground = (work: Promise<unknown>, warning: string): void =>
    void parts.tasks.run({ name: "hypervisor", vmId: parts.vmId, warning, signal: lifetime.signal }, () => work);
  const awaitSign = (source: ReadinessSource, shown: Promise<void>): void =>
    inBackground(
      shown.then(() => parts.dispatch({ kind: "sign", source })),
      "could not ask whether the guest is ready",
    );
  switch (effect.kind) {
    case "report":
      return parts.events.push(effect.event);
    case "record": {
      const written = writeReadiness(directory.readiness, instanceId, effect.readiness);
      return inBackground(written, "could not record that the guest is ready");
    }
    case "greet_agent":
      return agent.greet();
    case "correct_clock":
      return agent.correctClock();
    case "watch_firmware":
      return inBackground(watchFirmware(parts), "could not check whether the guest boots");
    case "watch_port": {
      const { publishedPorts, readyPort, isInPrivateNetwork } = parts.note;
      if (isInPrivateNetwork && parts.privateNetworks !== undefined && readyPort !== undefined) {
        const watch = { vmId: parts.report.vmId, port: readyPort, clock };
        return awaitSign("port", waitForPrivatePort(parts.privateNetworks, watch, lifetime.signal));
      }
      const port = publishedPorts.find(({ guestPort, protocol }) => protocol === "tcp" && guestPort === readyPort);
      return port && awaitSign("port", waitForPort({ port, clock, execute: parts.link.execute }, lifetime.signal));
    }
    case "watch_qemu_agent":
      return awaitSign("qemu_agent", waitForQemuGuestAgent(parts, lifetime.signal));
    case "kill":
      return inBackground(parts.end.kill(effect.reason), "could not stop the guest");
    case "close": {
      const reason = effect.exit === undefined ? "the node stops" : "the guest has ended, or has left this node";
      if (effect.exit !== undefined) {
        parts.end.onExit(effect.exit);
        parts.events.push({ kind: "exited", exit: effect.exit, ...(effect.boot && { boot: effect.boot }) });
      }
      // Otherwise, the guest would end its commands only when the next daemon greets it.
      agent.restart(reason);
      lifetime.abort(new BlixardError("CANCELLED", reason));
      parts.pause.close();
      parts.link.disconnect();
      return parts.events.close();
    }
  }
}

/** The firmware hangs if there is nothing to boot. */
async function watchFirmware({ clock, link, directory, lifetime, dispatch }: MachineParts): Promise<void> {
  const readLastOutput = (): Promise<string> => readSerialTail(directory.root);
  const hangs = await watchBootSector({ clock, execute: link.execute, readLastOutput }, lifetime.signal);
  if (hangs) dispatch({ kind: "failed", reason: "not_bootable" });
}

/** Starts the virtual CPUs. */
export async function beginMachine(parts: MachineParts): Promise<void> {
  parts.dispatch({ kind: "beginning" });
  const { holdsNetwork = false, machine } = parts.note;
  // A guest may have been saved while its link was down.
  if (holdsNetwork || machine.plan.memory !== undefined) await setLink(parts, !holdsNetwork);
  await parts.pause.run();
  parts.dispatch({ kind: "begun" });
  await findOpenChannels(parts);
}

/** While the link is down, the guest sees no carrier, and QEMU drops all packets. */
export async function setLink({ note, link, lifetime }: MachineParts, isUp: boolean): Promise<void> {
  if (note.machine.plan.network === undefined || lifetime.signal.aborted) return;
  await link.execute("set_link", { name: "net0", up: isUp });
}

export async function adoptMachine(parts: MachineParts, volumes: MachineVolumes): Promise<void> {
  const { instanceId, directory, link, clock, lifetime } = parts;
  const known = await readReadiness(directory.readiness, instanceId);
  const activity = await settleRunState({ execute: link.execute, clock, signal: lifetime.signal });
  switch (planAdoption(parts.state(), activity, known)) {
    case "kill":
      return void (await parts.end.kill("start_failed"));
    case "begin":
      await assembleMachine(parts);
      return beginMachine(parts);
    case "watch":
      await volumes.refresh();
      parts.dispatch({ kind: "adopted", known });
      await findOpenChannels(parts);
      return parts.pause.adopt(activity);
  }
}

/** The guest may have opened channels while no daemon was connected. */
export async function findOpenChannels({ link, state, dispatch }: MachineParts): Promise<void> {
  if (!awaitsChannel(state())) return;
  const devices = await query(link.execute, "query-chardev");
  for (const { label, "frontend-open": isOpen } of devices) {
    if (isOpen) dispatch({ kind: "channel_opened", label });
  }
}

/** Sets the kernel command line and lets QEMU create the machine. An earlier daemon may have done this, or a part. */
export async function assembleMachine({ note, link: { execute }, clock, lifetime }: MachineParts): Promise<void> {
  const { kernelCommandLine: value, machine } = note;
  const saved = machine.plan.memory?.kind;
  if (value !== undefined && saved === undefined) {
    await execute("qom-set", { path: "/machine", property: "append", value });
  }
  await execute("x-exit-preconfig").catch((error: unknown) => {
    if (!/only before machine initialization/.test(toBlixardError(error).message)) throw error;
  });
  for (const { name, growToBytes: size } of machine.plan.disks) {
    if (size !== undefined) await execute("block_resize", { "node-name": nodeOfDisk(name), size });
  }
  if (saved === undefined) return;
  if (saved === "arriving") return awaitGuest(execute);
  const uri = stateAddress(machine.plan);
  await loadState({ execute, clock, signal: lifetime.signal, uri, hasMemoryFile: saved === "private" });
}

/** Returns whether the guest has confirmed it. Nothing confirms that it noticed its power button. */
export async function askToPowerOff({ pause, agent, link, lifetime }: MachineParts, timeoutMs: number) {
  await pause.resumeAnyway(timeoutMs);
  if (await agent.powerOff(timeoutMs)) return true;
  if (!lifetime.signal.aborted) await link.execute("system_powerdown");
  return false;
}
