/**
 * Tests whether guests run with KVM by running one.
 *
 * On some hosts, `/dev/kvm` can be opened and QEMU starts, but guests do not run: with nested virtualization they may
 * hang, crash, or run a thousand times too slowly. So a ROM of half a KiB (`images/kvm-probe`) does what a kernel does,
 * and KVM is only used if it succeeds. `choose-accelerator.ts` decides when it runs. An image may still fail to boot.
 */
import { chmod, mkdtempDisposable, open, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { runCommand } from "#process/run.ts";
import type { Jail } from "#process/spawn.ts";
import { toStorageError } from "#process/storage-error.ts";
import { kvmProbeCode } from "./kvm-probe-rom.ts";
import type { RunProbe } from "./guardian-probes.ts";

export interface ProbeGuestOptions {
  /** The path must be absolute. */
  readonly qemuPath: string;
  /** Existing folder for the guest's ROM, which is removed afterwards. Users that run guests must have access to it. */
  readonly directory: string;
  readonly jail?: Jail;
  /** Default: as a child of this process, whose rights may differ from those of guests. */
  readonly run?: RunProbe;
  /** Default 5 s. */
  readonly timeoutMs?: number;
  readonly clock: Clock;
  readonly signal?: AbortSignal;
}

export interface KvmVerdict {
  readonly usable: boolean;
  /** Explains the verdict, for example "probe guest ran in 43 ms". */
  readonly reason: string;
  /**
   * `no_answer`: this says nothing about KVM, because the host may be busy. `missing`, `refused`: QEMU could not open the
   * device. `emulated`: the host only pretends to have KVM.
   */
  readonly problem?: "no_answer" | "missing" | "refused" | "emulated" | "broken";
}

/** Describes how the probe guest ended. */
export interface ProbeRun {
  readonly exitCode: number | undefined;
  /** Output on the debug console: one letter for each successful step. */
  readonly letters: string;
  /** It was killed after its timeout. */
  readonly timedOut: boolean;
  readonly stderr: string;
  readonly durationMs: number;
}

const TIMEOUT_MS = 5_000;
const EXIT_CODE = 85;
const LETTERS = "RPLIU";
const ROM_BYTES = 64 * 1024;
const RESET_VECTOR = 0xfff0;
/** The step that failed, by the number of letters. */
const steps = [
  "starting",
  "entering protected mode",
  "entering long mode",
  "waiting for a timer interrupt",
  "in user mode",
  "ending",
] as const;

export function judgeProbe({ letters, timedOut, exitCode, stderr, durationMs }: ProbeRun): KvmVerdict {
  if (exitCode === EXIT_CODE && letters === LETTERS) {
    return { usable: true, reason: `probe guest ran in ${Math.round(durationMs)} ms` };
  }
  const unusable = (problem: NonNullable<KvmVerdict["problem"]>, reason: string) => ({
    usable: false,
    problem,
    reason,
  });
  if (letters.endsWith("S")) {
    const reason = "the host emulates every instruction of a guest's kernel, slower than without KVM";
    return unusable("emulated", `/dev/kvm is there, but ${reason}`);
  }
  const step = (LETTERS.startsWith(letters) ? steps[letters.length] : undefined) ?? "writing nonsense";
  if (timedOut) return unusable("no_answer", `the probe guest of KVM did not get beyond ${step} in time`);
  const message = stderr.trim().split("\n").at(-1) ?? "";
  if (letters !== "" || exitCode === 0 || message === "") {
    return unusable("broken", `/dev/kvm is there, but the probe guest crashed while ${step}`);
  }
  if (/No such (?:file|device)/.test(message)) return unusable("missing", "/dev/kvm is missing");
  const refusal = /Permission denied|Operation not permitted/.exec(message)?.[0];
  if (refusal !== undefined) return unusable("refused", `guests may not open /dev/kvm: ${refusal}`);
  return unusable("broken", `QEMU cannot use KVM: ${message}`);
}

/**
 * Runs the probe guest and removes its files.
 * @throws BlixardError TOOL_MISSING, DATA_DIRECTORY_UNUSABLE; the signal's reason
 */
export async function runProbeGuest(accelerator: "kvm" | "tcg", options: ProbeGuestOptions): Promise<ProbeRun> {
  const { clock, jail, run, timeoutMs = TIMEOUT_MS, signal } = options;
  const refuse = (cause: unknown) => Promise.reject(toStorageError(cause, options.directory));
  await using folder = await mkdtempDisposable(join(options.directory, "kvm-probe-")).catch(refuse);
  const romPath = join(folder.path, "rom");
  await writeFile(romPath, createProbeRom()).catch(refuse);
  // The mode is independent of the umask, because QEMU may run as another user.
  await chmod(romPath, 0o644);
  await using file = await open(romPath);
  const program = { command: options.qemuPath, args: probeArgs(accelerator), jail, timeoutMs, signal };
  const startMs = clock.monotonicMs();
  const result = await (run?.({ ...program, files: [romPath] }) ?? runCommand({ ...program, extra: [file.fd] }));
  return {
    exitCode: result.code,
    letters: result.stdout,
    timedOut: result.timedOut,
    stderr: result.stderr,
    durationMs: clock.monotonicMs() - startMs,
  };
}

function probeArgs(accelerator: "kvm" | "tcg"): string[] {
  const cpu = accelerator === "kvm" ? "host" : "max";
  return [
    `-M microvm -accel ${accelerator} -cpu ${cpu} -m 16M -nodefaults -no-user-config -display none -no-reboot`,
    "-device isa-debug-exit,iobase=0xf4,iosize=1",
    "-chardev stdio,id=letters,signal=off -device isa-debugcon,iobase=0xe9,chardev=letters",
  ]
    .flatMap((line) => line.split(" "))
    .concat("-bios", "/proc/self/fd/3");
}

/** The code is at the beginning. The processor starts at the end, with a far jump to F000:0000. */
export function createProbeRom(): Uint8Array {
  const rom = new Uint8Array(ROM_BYTES);
  rom.set(Buffer.from(kvmProbeCode, "base64"));
  rom.set([0xea, 0x00, 0x00, 0x00, 0xf0], RESET_VECTOR);
  return rom;
}
