/** The HAProxy that runs the health checks. It is apart from the proxy, which must not get past the networks' rules. */
import { hash } from "node:crypto";
import { BlixardError } from "#base/errors.ts";
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import type { UserIds } from "#process/jail/user-ids.ts";
import { keepProgram, type KeptProgram, type ProgramVersion } from "#process/keeper/kept-program.ts";
import { makeProgramDirectory, removeProgram } from "#process/keeper/program-directory.ts";
import type { Metrics } from "#telemetry/port.ts";
import { probeHaproxy, readHaproxyVersion, runtimeSocketOf, startHaproxy } from "../haproxy/haproxy-program.ts";
import { askHaproxy, readStatistics, type StatisticsRow } from "../haproxy/runtime-socket.ts";
import type { NetworkHost } from "../host/network-tools.ts";
import type { EdgeAccess, EdgeLinks } from "../links/edge-links.ts";
import {
  CHECKER_DESCRIPTORS,
  type CheckRun,
  planAddServer,
  planCheckerConfiguration,
  planDeleteServer,
  serverOf,
} from "./plan-checks.ts";

export interface Checker {
  /**
   * Makes it run exactly these checks. Returns the statistics of those that it ran before, by `serverOf`.
   * @throws BlixardError TOOL_MISSING, TOOL_FAILED
   */
  sync(runs: readonly CheckRun[]): Promise<ReadonlyMap<string, StatisticsRow>>;
  /** Ends it, also if an earlier daemon has started it. */
  remove(): Promise<void>;
  /** It goes on. */
  release(): Promise<void>;
}

export interface CheckerOptions extends Pick<NetworkHost, "tools" | "clock" | "logger" | "tasks"> {
  readonly dir: string;
  readonly users: UserIds;
  readonly links: EdgeLinks;
  readonly metrics: Metrics;
}

/** The arguments of `show stat` for all servers, without their backends. */
const ALL_SERVERS = "-1 4 -1";

export function createChecker(options: CheckerOptions): Checker {
  const { dir, users, links, tools } = options;
  const configuration = planCheckerConfiguration();
  let kept: KeptProgram | undefined;

  function keep({ namespacePath, namespaceId }: EdgeAccess): KeptProgram {
    const user = users.userOf(dir);
    const rules = { network: { namespacePath }, limits: [`--nofile=${CHECKER_DESCRIPTORS}`] };
    const version: ProgramVersion = {
      version: hash("sha256", [namespaceId, readHaproxyVersion(tools), configuration].join()),
      launch: (start, launch) => startHaproxy(start, { dir: launch.dir, configuration, user, rules, tools }),
    };
    const restarts = options.metrics.bind(networkProgramRestarts, { "blixard.network.program": "checker" });
    makeProgramDirectory(dir, user.gid);
    return keepProgram({
      ...options,
      ...version,
      title: "the checker",
      probe: probeHaproxy,
      followsUpgradesOf: "haproxy",
      stopGraceMs: 0,
      onRestart: () => restarts.add(1),
    });
  }

  return {
    async sync(runs) {
      const access = await links.hold(
        "checker",
        runs.map(({ check }) => check.networkId),
      );
      kept ??= keep(access);
      await kept.settled();
      const process = kept.serving();
      if (process === undefined) throw new BlixardError("TOOL_FAILED", kept.problem() ?? "the checker has ended");
      return syncServers(runtimeSocketOf(process), runs, access);
    },
    async remove() {
      await kept?.release();
      kept = undefined;
      await removeProgram(dir, 0);
      await links.release("checker");
    },
    release: async () => kept?.release(),
  };
}

async function syncServers(
  socket: string,
  runs: readonly CheckRun[],
  { sources }: EdgeAccess,
): ReturnType<Checker["sync"]> {
  const wanted = new Map(runs.map((run) => [serverOf(run), run]));
  const found = new Map<string, StatisticsRow>();
  for (const row of await readStatistics(socket, ALL_SERVERS)) {
    const server = `${row["pxname"]}/${row["svname"]}`;
    // A server in another state was not added completely.
    if (wanted.has(server) && /^(?:UP|DOWN)/.test(row["status"] ?? "")) found.set(server, row);
    else await askHaproxy(socket, planDeleteServer(server));
  }
  for (const [server, run] of wanted) {
    const source = sources.get(run.check.networkId)?.check;
    if (found.has(server) || source === undefined) continue;
    const answer = await askHaproxy(socket, planAddServer(run, source));
    if (!answer.includes("New server registered"))
      throw new BlixardError("TOOL_FAILED", `HAProxy refuses a check: ${answer.slice(0, 200)}`);
  }
  return found;
}
