/**
 * Keeps wireguard-go, which takes the place of the kernel's WireGuard. It reads what anybody sends to its port, so it runs
 * in the jail. It has its socket on the host, where it opens a tun device of its own user. The daemon then moves the device.
 *
 * The daemon talks to the program itself. `wg` looks for it only in /var/run/wireguard, which AppArmor's profile denies.
 */
import { hash } from "node:crypto";
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { succeeds } from "#base/waiting.ts";
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import { listenAtPath } from "#process/child-listener.ts";
import { findTool } from "#process/find-tool.ts";
import { jailProgram, type JailRules } from "#process/jail/jail.ts";
import { fixedUser } from "#process/jail/user-ids.ts";
import { type KeptProgram, keepProgram, type ProgramVersion, type StartProcess } from "#process/keeper/kept-program.ts";
import {
  makeProgramDirectory,
  planProgramRules,
  removeProgram,
  stderrPathOf,
} from "#process/keeper/program-directory.ts";
import { askSocket } from "#process/ask-socket.ts";
import { planDeviceLink, planProgramChanges, WIREGUARD, type WireGuardSettings } from "../plan/plan-wireguard.ts";
import type { KeptNamespace } from "./kept-namespace.ts";
import type { TunnelsOptions } from "./tunnel-options.ts";

export interface WireGuardGo {
  /** Starts the program, or takes it over. @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED */
  configure(namespace: KeptNamespace, settings: WireGuardSettings): Promise<void>;
  /** Also ends the program of an earlier daemon. Idempotent. */
  remove(): Promise<void>;
  /** The program goes on. */
  release(): Promise<void>;
}

const PROGRAM = "wireguard-go";
const SOCKET_NAME = "socket";
const ANSWER_TIMEOUT_MS = 10_000;
/** A peer takes about 300 bytes. */
const MAXIMUM_ANSWER_BYTES = 4 * 2 ** 20;
const PORT_IN_USE = "errno=-98";

export const wireGuardDirOf = (runDir: string): string => join(runDir, "programs", "wireguard");

export function openWireGuardGo(options: TunnelsOptions): WireGuardGo {
  const { host, tools } = options;
  const dir = wireGuardDirOf(options.runDir);
  const user = fixedUser("wireGuard");
  /** Several nodes may run on one host. */
  const nameOnHost = `wg${hash("sha256", dir).slice(0, 12)}`;
  const removeFromHost = (): Promise<boolean> => succeeds(host.ip([`link delete dev ${nameOnHost}`]));
  let kept: KeptProgram | undefined;

  function startIn(processDir: string, start: StartProcess): Promise<unknown> {
    const rules: JailRules = {
      ...planProgramRules(user, dir),
      network: options.hostNamespacePath === undefined ? "host" : { namespacePath: options.hostNamespacePath },
      devices: ["net/tun"],
      ignoresMtuChanges: true,
      // It gets its socket as a descriptor, but ends unless this path exists.
      links: { [`/var/run/wireguard/${nameOnHost}.sock`]: "/dev/null" },
    };
    const program = jailProgram(findTool(PROGRAM, tools), rules, tools);
    const environment = { ...program.environment, WG_PROCESS_FOREGROUND: "1", WG_UAPI_FD: "3" };
    using opened = new DisposableStack();
    // It writes its errors to stdout.
    const stdout = opened.adopt(openSync(stderrPathOf(processDir), "a", 0o600), closeSync);
    return listenAtPath(join(processDir, SOCKET_NAME), (socket) =>
      start({ ...program, environment, args: [nameOnHost], stdout, extra: [socket] }),
    );
  }

  const versionOf = (namespace: KeptNamespace, settings: WireGuardSettings): ProgramVersion => ({
    // It cannot read the MTU of a device that has moved.
    version: `${namespace.id} ${settings.mtuBytes}`,
    async launch(start, { dir: processDir }) {
      // A new process cannot open the device of its predecessor, which is in another namespace.
      await Promise.all([removeFromHost(), succeeds(namespace.ip([`link delete dev ${WIREGUARD}`]))]);
      try {
        await host.ip([
          `tuntap add dev ${nameOnHost} mode tun user ${user.uid}`,
          `link set dev ${nameOnHost} mtu ${settings.mtuBytes}`,
        ]);
        await startIn(processDir, start);
        await host.ip([`link set dev ${nameOnHost} netns ${namespace.path} name ${WIREGUARD}`]);
      } catch (error) {
        await removeFromHost();
        throw error;
      }
      await applySettings(processDir, namespace, settings);
    },
  });

  function keep(first: ProgramVersion): KeptProgram {
    makeProgramDirectory(dir, user.gid);
    const restarts = options.metrics.bind(networkProgramRestarts, { "blixard.network.program": "wireguard" });
    return keepProgram({
      ...options,
      ...first,
      dir,
      title: PROGRAM,
      probe: (process, signal) => ask(process.dir, ["set=1"], signal),
      followsUpgradesOf: PROGRAM,
      stopGraceMs: 0,
      onRestart: () => restarts.add(1),
    });
  }

  return {
    async configure(namespace, settings) {
      const version = versionOf(namespace, settings);
      kept ??= keep(version);
      kept.update(version);
      const serving = (await kept.settled()) ? kept.serving() : undefined;
      if (serving === undefined)
        throw new BlixardError("NETWORK_UNAVAILABLE", kept.problem() ?? `${PROGRAM} does not run`);
      await applySettings(serving.dir, namespace, settings);
    },
    async remove() {
      await kept?.release();
      kept = undefined;
      await removeProgram(dir, 0);
    },
    release: async () => kept?.release(),
  };
}

/** Idempotent. */
async function applySettings(processDir: string, namespace: KeptNamespace, settings: WireGuardSettings): Promise<void> {
  await namespace.ip(planDeviceLink(settings));
  const changes = planProgramChanges(settings, await ask(processDir, ["get=1"]));
  const outcome = (await ask(processDir, ["set=1", ...changes])).at(-1);
  if (outcome === "errno=0") return;
  if (outcome !== PORT_IN_USE) throw new BlixardError("TOOL_FAILED", `${PROGRAM} has refused its settings`);
  throw new BlixardError("NETWORK_UNAVAILABLE", `another program uses UDP port ${settings.port}`, {
    hint: "Stop that program, or set network.tunnel_port.",
  });
}

/** Returns the lines of the answer. They may contain the private key, so no message has them. */
async function ask(
  processDir: string,
  lines: readonly string[],
  signal = AbortSignal.timeout(ANSWER_TIMEOUT_MS),
): Promise<readonly string[]> {
  const question = { text: `${lines.join("\n")}\n\n`, closesInput: true, maximumAnswerBytes: MAXIMUM_ANSWER_BYTES };
  return (await askSocket(PROGRAM, join(processDir, SOCKET_NAME), question, signal)).split("\n");
}
