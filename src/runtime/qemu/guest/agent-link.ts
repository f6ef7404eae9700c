/**
 * Connects a machine with Blixard's agent in its guest, and decides what each session begins with:
 *
 *   a guest from a template   renew its identity ─► send its secrets ─► run the command after the renewal ─► report
 *   any other guest           thaw, correct the clock, send its secrets if it boots, wait until it is ready ─► report
 *
 * Then it accepts connections for telemetry. The programs of a guest from a template only run after the renewal.
 *
 * Programs in a guest are frozen while it is saved. They continue only after the agent has renewed the guest's
 * identity. Otherwise two guests could use the same random numbers. A guest whose agent cannot do this cannot become a
 * template.
 */
import { randomUUID } from "node:crypto";
import type { Duplex } from "node:stream";
import type { Clock } from "#base/clock.ts";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import type { Tasks } from "#base/tasks.ts";
import { succeeds } from "#base/waiting.ts";
import type { SecretMask } from "#model/secret/secret-mask.ts";
import type { SecretValues } from "#model/secret/vm-secrets.ts";
import { gracePeriodOf } from "#model/vm/guest-timeouts.ts";
import type { GuestChannel, GuestFigures } from "../../guest-channel.ts";
import type { GuestNotice } from "../../guest/guest-events.ts";
import type { GuestBoot, MachineConsole } from "../../runtime.ts";
import type { AgentSession, ChannelFault } from "../channel/agent-port.ts";
import { unavailable, withoutAgent } from "../channel/channel-errors.ts";
import { type OpenStream, requireSuccess, runCommand } from "../channel/guest-commands.ts";
import { acceptConnections, connectPort } from "../channel/guest-connections.ts";
import { createGuestFiles } from "../channel/guest-files.ts";
import { followNotices } from "../channel/guest-notices.ts";
import { probePort } from "../channel/guest-probe.ts";
import { createGuestPrograms, type GuestPrograms } from "../channel/guest-programs.ts";
import { parseDiskUse, parseFigures, parseReady, parseStatus } from "../channel/guest-reports.ts";
import { sendSecrets } from "../channel/guest-secrets.ts";
import { connectSsh } from "../channel/guest-ssh.ts";
import type { InstanceMachine, InstanceNote } from "../plan/instance-note.ts";
import { followFailingCheck, listListeners } from "./failing-check.ts";
import { GuestAgent } from "./guest-agent.ts";
import { createGuestClock, type GuestClock } from "./guest-clock.ts";
import { describeContinuation, renewalRequest } from "./guest-identity.ts";

export interface AgentLinkOptions {
  readonly vmId: string;
  readonly note: InstanceNote;
  readonly secrets?: SecretValues | undefined;
  readonly secretMask: SecretMask;
  /** The highest possible uptime. */
  readonly ageSeconds: () => number;
  readonly clock: Clock;
  readonly tasks: Tasks;
  readonly readiness: { readonly isReady: boolean };
  /** Time at which the virtual CPUs started. Unix time in ms. */
  readonly beginTimeMs: () => number;
  /** The guest cannot answer. */
  readonly isHalted: () => boolean;
  /** The agent says that the guest is ready. A guest from a template has its own identity then. */
  readonly onReport: (boot: GuestBoot | undefined) => void;
  /** Users can log in. */
  readonly onSsh: () => void;
  /** The guest has its secrets, or has refused them. */
  readonly onSecrets: (areAccepted: boolean) => void;
  /** The agent refused the new identity. */
  readonly onRenewalFailed: (error: unknown) => void;
  readonly onFault: (fault: ChannelFault) => void;
  /** The guest says why it is not ready yet. */
  readonly onCheckFailure: (message: string) => void;
  /** The users of the VM see this warning. */
  readonly onWarning: (message: string) => void;
  /** Something has happened in the guest that its users should know, such as a kill for lack of memory. */
  readonly onNotice: (notice: GuestNotice) => void;
  /** This warning goes to the log of the node. */
  readonly warn: (message: string, error: unknown) => void;
}

// An agent answers quickly. The guest gets the remaining time to shut down.
const ANSWER_MS = 2_000;
const FIGURES_TIMEOUT_MS = 2_000;
// First, the guest writes everything to its disk.
const FREEZE_TIMEOUT_MS = 120_000;
// Without KVM, the first answer costs a guest from a template almost as much CPU time as its start, because QEMU must
// translate the agent's code again. The starts of other VMs come first.
const FIRST_FIGURES_SECONDS = 10;
/** If a renewal takes longer, the time in it was old when the guest read it. */
const EXACT_RENEWAL_MS = 100;

export class AgentLink implements GuestChannel {
  bootId: string | undefined;
  hasSentTelemetry = false;
  readonly secretMask: SecretMask;
  readonly programs: GuestPrograms;
  readonly #options: AgentLinkOptions;
  readonly #agent: GuestAgent;
  readonly #clock: GuestClock;
  readonly #renewed = Promise.withResolvers<void>();
  #listener: ((connection: Duplex) => void) | undefined;
  /** The session in which the guest's identity is known. */
  #identified: AgentSession | undefined;
  #isGreeted = false;
  #hasSentSecrets = false;
  /** Its programs are frozen, and the agent may be blocked. */
  #isFrozen = false;

  constructor(options: AgentLinkOptions) {
    const { note, clock } = options;
    this.#options = options;
    this.secretMask = options.secretMask;
    this.#agent = new GuestAgent({
      clock,
      isExpected: note.expectsAgent,
      isBusy: () => this.#isFrozen || options.isHalted(),
      onSession: (session) => this.#inBackground(() => this.#begin(session)),
      onFault: options.onFault,
    });
    this.programs = createGuestPrograms(this.#open, clock);
    this.#clock = createGuestClock(async (...words) => ask(this.#requireSession(), ...words), clock);
  }

  /** Resolves when the first attempt to renew the identity of a guest from a template has ended. */
  get renewed(): Promise<void> {
    return this.#renewed.promise;
  }

  /** Nothing is sent before `greet`: the guest may not have arrived yet. */
  connect(stream: Duplex): void {
    this.#agent.connect(stream);
    this.restart("the node has lost its guardian");
  }

  /** Begins the first session. The virtual CPUs must have started. */
  greet(): void {
    this.#isGreeted = true;
    this.restart("the node has begun another session");
  }

  /** Ends the session, and with it all commands. The next one begins when the agent answers. */
  restart(why: string): void {
    if (this.#isGreeted) this.#agent.port?.greet(why);
  }

  /** See `AgentPort.hold`. */
  readonly hold = async (): Promise<void> => this.#agent.port?.hold();

  release(): void {
    this.#agent.port?.release();
  }

  /** The clock of a halted guest stops. Without a session, the next one corrects it. */
  correctClock(): void {
    this.#keepClock(this.#clock.correct);
  }

  #keepClock(work: () => Promise<void>): void {
    const session = this.#agent.port?.session;
    if (session === undefined || !this.#isAllowed) return;
    work().catch((error: unknown) => {
      if (!session.signal.aborted) this.#options.warn("could not correct the guest's clock", error);
    });
  }

  /** Returns whether the guest has accepted the request. */
  async powerOff(timeoutMs: number): Promise<boolean> {
    const { expectsAgent, machine, gracePeriodMs = Infinity } = this.#options.note;
    if (!expectsAgent) return false;
    const graceSeconds = (Math.min(gracePeriodMs, gracePeriodOf(timeoutMs, machine.saved.accelerator)) / 1000).toFixed(
      1,
    );
    if (await succeeds(this.#agent.ask(["power-off", graceSeconds], Math.min(ANSWER_MS, timeoutMs)))) return true;
    // An agent that starts later reads it too.
    if (this.#agent.port?.session === undefined) this.#agent.port?.sendPowerOff();
    return false;
  }

  /** Freezes all programs of the guest, so that it can be saved as a template. @throws as `GuestChannel` */
  async freeze(): Promise<void> {
    this.#isFrozen = true;
    try {
      await this.#agent.ask(["freeze"], FREEZE_TIMEOUT_MS);
    } catch (cause) {
      // A slow agent may still do it.
      this.#inBackground(() => this.thaw());
      if (!(cause instanceof BlixardError) || cause.code !== "GUEST_REQUEST_FAILED") throw cause;
      throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest's programs cannot be frozen", {
        cause,
        hint: "A template needs an image with Blixard's agent, or with cloud-init and systemd.",
      });
    }
  }

  async thaw(): Promise<void> {
    this.#isFrozen = false;
    await this.#agent.ask(["thaw"], FREEZE_TIMEOUT_MS);
  }

  /** It also works with `--guest-agent no`, because the guest checks its users' keys. */
  async ssh(signal: AbortSignal): Promise<MachineConsole> {
    if (this.#options.note.hasSsh) return connectSsh(this.#agent.open, signal);
    throw new BlixardError("GUEST_CHANNEL_UNAVAILABLE", "the guest was created without ssh", {
      hint: "Use `blixard vm console NAME`. For ssh, use an image with cloud-init and an SSH server, and create the VM with --ssh-key.",
    });
  }

  // --- GuestChannel

  get clockOffsetMs(): number {
    return this.#clock.offsetMs;
  }

  readonly run: GuestChannel["run"] = (command, signal) => runCommand(this.#open, command, signal);

  readonly files: GuestChannel["files"] = (user, program) => createGuestFiles(this.#open, user, program);

  readonly probe: GuestChannel["probe"] = (probe, signal) => probePort(this.#open, probe, this.#options.clock, signal);

  readonly connectPort: GuestChannel["connectPort"] = (port, signal) => connectPort(this.#open, port, signal);

  readonly listListeners: GuestChannel["listListeners"] = (signal) => listListeners(this.#open, signal);

  acceptTelemetry(listener: (connection: Duplex) => void): void {
    const isFirst = this.#listener === undefined;
    this.#listener = listener;
    if (isFirst) this.#accept();
  }

  async figures(signal: AbortSignal): Promise<GuestFigures> {
    const { note, clock, isHalted, ageSeconds } = this.#options;
    if (!this.#isAllowed) throw withoutAgent();
    if (isHalted()) throw unavailable("the guest is halted");
    if (this.#origin === "private" && ageSeconds() < FIRST_FIGURES_SECONDS)
      throw unavailable("the guest has just begun");
    const askedMs = clock.monotonicMs();
    const answer = await this.#agent.ask(["figures"], FIGURES_TIMEOUT_MS, signal);
    const { timeMs, figures } = parseFigures(answer, note.memoryBytes);
    this.#clock.measure(timeMs, askedMs);
    this.#keepClock(this.#clock.removeDrift);
    return figures;
  }

  readonly measureDisks: GuestChannel["measureDisks"] = async (signal) => {
    if (!this.#isAllowed) throw withoutAgent();
    if (this.#options.isHalted()) throw unavailable("the guest is halted");
    return parseDiskUse(await this.#agent.ask(["measure-disks"], FIGURES_TIMEOUT_MS, signal));
  };

  readonly freezeFileSystems: GuestChannel["freezeFileSystems"] = async (timeoutMs, signal) => {
    if (!this.#isAllowed) throw withoutAgent();
    return this.#agent.freezeFileSystems(timeoutMs, signal);
  };

  readonly #open: OpenStream = async (request, signal) => {
    if (!this.#isAllowed) throw withoutAgent();
    return this.#agent.open(request, signal);
  };

  // --- Sessions

  /** The user has not said `--guest-agent no`, and something may have started the agent. */
  get #isAllowed(): boolean {
    return this.#options.note.expectsAgent || this.#options.note.mayReport;
  }

  get #origin() {
    return this.#options.note.machine.plan.memory?.kind;
  }

  #requireSession(): AgentSession {
    const session = this.#agent.port?.session;
    if (session === undefined) throw unavailable("the guest's agent does not answer");
    return session;
  }

  #bootTimes(): Pick<GuestBoot, "hypervisorStartTimeMs" | "receivedTimeMs"> {
    return { hypervisorStartTimeMs: this.#options.beginTimeMs(), receivedTimeMs: this.#options.clock.now() };
  }

  /** The next session repeats any step that this one leaves undone. */
  async #begin(session: AgentSession): Promise<void> {
    const { note, readiness, onSsh, onRenewalFailed, warn } = this.#options;
    const isRenewal = this.#origin === "private" && !readiness.isReady;
    try {
      if (isRenewal) return await this.#renew(session, note.machine);
      if (note.hasSsh && !note.expectsAgent && !readiness.isReady) {
        const waiting = session.open({ kind: "request", words: ["hook", "await-ssh"] });
        requireSuccess(waiting, "the guest's wait for ssh").then(onSsh, () => undefined);
      }
      if (!this.#isAllowed) return;
      await this.#identify(session);
      if (!readiness.isReady && (await this.#sendSecrets(session))) await this.#awaitReadiness(session);
    } catch (error) {
      if (session.signal.aborted) return;
      if (isRenewal) onRenewalFailed(error);
      else warn("the guest's agent has sent an invalid answer", error);
    }
  }

  async #identify(session: AgentSession): Promise<void> {
    // An earlier daemon may have ended while it saved the guest.
    if (!this.#isFrozen) this.#inBackground(() => ask(session, "thaw"), session.signal);
    this.correctClock();
    const { bootId, hasSentTelemetry } = parseStatus(await ask(session, "status"));
    this.hasSentTelemetry ||= hasSentTelemetry;
    this.#setIdentity(session, bootId);
  }

  async #awaitReadiness(session: AgentSession): Promise<void> {
    const { note, ageSeconds, onReport } = this.#options;
    this.#inBackground(() => followFailingCheck(session, this.secretMask, this.#options), session.signal);
    const ready = parseReady(await ask(session, "await-ready"), ageSeconds());
    const times = this.#bootTimes();
    const hasBooted = this.#origin === undefined;
    onReport(hasBooted ? { ...ready, ...times } : describeContinuation(ready.bootId, note.machine, times));
  }

  async #renew(session: AgentSession, machine: InstanceMachine): Promise<void> {
    const { clock, onReport } = this.#options;
    const newBootId = randomUUID();
    const askedMs = clock.monotonicMs();
    this.#isFrozen = true;
    const [bootId] = await ask(session, ...renewalRequest(machine.plan, newBootId, clock.now())).finally(() => {
      this.#isFrozen = false;
      this.#renewed.resolve();
    });
    // A guest that an earlier daemon has renewed says which ID it got then.
    this.#setIdentity(session, bootId === undefined ? newBootId : parseStatus([bootId, "0"]).bootId);
    if (clock.monotonicMs() - askedMs > EXACT_RENEWAL_MS) this.correctClock();
    if (!(await this.#sendSecrets(session))) return;
    await this.#runRenewCommand(session);
    onReport(describeContinuation(this.bootId ?? newBootId, machine, this.#bootTimes()));
  }

  /** Returns whether the guest has all that it needs. One that comes from another host has them in its memory. */
  async #sendSecrets(session: AgentSession): Promise<boolean> {
    const { secrets, onSecrets } = this.#options;
    if (secrets === undefined || this.#hasSentSecrets || this.#origin === "arriving") return true;
    const areAccepted = await succeeds(this.#deliverSecrets(session, secrets));
    session.signal.throwIfAborted();
    this.#hasSentSecrets = areAccepted;
    onSecrets(areAccepted);
    return areAccepted;
  }

  /** Only the guest can say whether it follows a plan, because an image with its own kernel has its own runtime. */
  async #deliverSecrets(session: AgentSession, secrets: SecretValues): Promise<void> {
    const { secretPlaces } = this.#options.note;
    const { programs } = this;
    if (secretPlaces === undefined || !(await succeeds(ask(session, "programs")))) return sendSecrets(session, secrets);
    try {
      await programs.sendSecrets(secretPlaces, secrets, session.signal);
    } catch (error) {
      if (!session.signal.aborted)
        this.#options.onWarning(`The guest refuses a secret: ${toBlixardError(error).message}.`);
      throw error;
    }
    if (this.#origin === "private") await programs.restartForSecrets(secrets, session.signal);
  }

  /** The guest works even if the command fails, so that is only a warning. The boot timeout limits its time. */
  async #runRenewCommand(session: AgentSession): Promise<void> {
    const { note, onWarning } = this.#options;
    if (note.renewCommand === "") return;
    try {
      await requireSuccess(
        session.open({ kind: "request", words: ["hook", "after-renewal", note.renewCommand] }),
        "it",
      );
    } catch (error) {
      session.signal.throwIfAborted();
      onWarning(`The renew command has failed: ${toBlixardError(error).message}. The serial log has its output.`);
    }
  }

  #setIdentity(session: AgentSession, bootId: string): void {
    this.bootId = bootId;
    this.#identified = session;
    const { clock, note, onNotice } = this.#options;
    this.#inBackground(() => followNotices(session, { clock, memoryBytes: note.memoryBytes }, onNotice));
    this.#accept();
  }

  #accept(): void {
    if (this.#identified === undefined || this.#listener === undefined) return;
    const accept = (connection: Duplex): void => {
      this.hasSentTelemetry = true;
      this.#listener?.(connection);
    };
    const session = this.#identified;
    this.#inBackground(() => acceptConnections(session, accept, this.#options.clock));
  }

  #inBackground(work: () => Promise<unknown>, signal?: AbortSignal): void {
    this.#options.tasks.run({ name: "guest_agent", vmId: this.#options.vmId, signal }, work);
  }
}

/** It has no timeout of its own: the session ends if the agent is silent. */
async function ask(session: AgentSession, ...words: readonly string[]): Promise<readonly string[]> {
  return session.open({ kind: "request", words }).result;
}
