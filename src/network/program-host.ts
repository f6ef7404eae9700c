/** What the node gives to the programs that serve its guests. */
import type { Clock } from "#base/clock.ts";
import type { FindToolOptions } from "#process/find-tool.ts";
import type { JailUser } from "#process/jail/user-ids.ts";
import type { Telemetry } from "#telemetry/port.ts";

export interface ProgramHost extends Pick<Telemetry, "logger" | "metrics" | "tasks"> {
  readonly tools: FindToolOptions;
  /** Belongs to this node alone, and lasts as long as its guests. */
  readonly runDir: string;
  /** Tests use another folder than /etc. */
  readonly etcDir?: string;
  readonly clock: Clock;
}

/** The place of a program that serves one network. */
export interface ProgramPlace extends ProgramHost {
  /** It exists, and the user may read it. */
  readonly dir: string;
  readonly user: JailUser;
  /** The network's router. */
  readonly namespacePath: string;
  readonly namespaceId: string;
  onRestart(): void;
}
