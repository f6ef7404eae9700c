/**
 * Prints the output of several services, each line after the name of its service.
 *
 * Each service has the log of its group, job or VM, and its own cursor. That log spans releases and moves. A service can
 * also appear, or get another kind of object, so a follower reads the stack again in each round.
 */
import { setTimeout as delay } from "node:timers/promises";
import type { LogEntry } from "#gen/api/blixard/v1/log_pb.ts";
import type { StackService } from "#gen/api/blixard/v1/stack_pb.ts";
import { forEachConcurrently } from "#base/concurrency.ts";
import { errorCodes } from "#base/errors.ts";
import { withoutControls } from "#model/log/terminal-filter.ts";
import { MAIN_PROGRAM } from "#model/program-names.ts";
import { FOLLOW_INTERVAL_MS, type ReadPage, readTail, readToEnd } from "#view/log/log-pages.ts";
import { entryText, entryTimeMs } from "#view/log/log-texts.ts";
import { timestampText } from "#view/time.ts";
import { optionalTimeToMessage } from "#wire/common-codec.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { flag, type OptionValues } from "../../command.ts";
import { createPageReader } from "../../log/read-log.ts";
import { colouredStyle, plainStyle, type Style, type StyleName } from "../../output/style.ts";
import { printable } from "../../output/text.ts";
import { type OpenStack, readServices } from "./open-stack.ts";
import type { GlobalOptions } from "./options.ts";
import { runnerOf } from "./replicas.ts";

export const lineOptions = {
  timestamps: flag("Print the time of each line."),
  noColor: flag("Use no colours."),
  noLogPrefix: flag("Leave out the names of the services."),
};

export type LineOptions = OptionValues<typeof lineOptions> & GlobalOptions;

interface LogChoice {
  isChosen(service: string): boolean;
  readonly follows: boolean;
  /** It counts for each service that exists at the beginning. */
  readonly tail?: number | undefined;
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** Only the lines of this replica. */
  readonly vm?: string | undefined;
}

interface Source {
  readonly service: StackService;
  readonly readPage: ReadPage;
  /** Undefined: nothing was read yet. */
  cursor: Uint8Array | undefined;
  readonly tail: number | undefined;
}

interface Line {
  readonly service: StackService;
  readonly entry: LogEntry;
}

const COLOURS: readonly StyleName[] = ["cyan", "yellow", "green", "magenta", "blue"];
const CONCURRENT_READS = 8;
/** The lines of all services are sorted by their time, in parts of this size. */
const MAXIMUM_HELD_LINES = 20_000;

export type StackLog = ReturnType<typeof createStackLog>;

export function createStackLog(stack: OpenStack, options: LineOptions, choice: LogChoice) {
  const { context } = stack;
  const sources = new Map<string, Source>();
  const format = createLineFormat(options, styleOf(options, context.printer.style));
  let held: Line[] = [];
  let hasBegun = false;

  function open(service: StackService, program: string | undefined): Source {
    const name = choice.vm === undefined ? runnerOf(service) : `vm/${choice.vm}`;
    const [since, until] = [choice.sinceMs, choice.untilMs].map(optionalTimeToMessage);
    const filter = { since, until, origins: ["output"], program };
    const tail = hasBegun ? undefined : choice.tail;
    return { service, readPage: createPageReader(context, name, choice.follows, filter), cursor: undefined, tail };
  }

  async function flush(): Promise<void> {
    const lines = held.toSorted((one, other) => entryTimeMs(one.entry) - entryTimeMs(other.entry));
    held = [];
    await context.printer.lines(lines.flatMap(format.linesOf));
  }

  async function read(source: Source): Promise<void> {
    const { service, readPage, tail } = source;
    async function hold(entries: readonly LogEntry[]): Promise<void> {
      for (const entry of entries) held.push({ service, entry });
      if (held.length >= MAXIMUM_HELD_LINES) await flush();
    }
    if (source.cursor !== undefined || tail === undefined) {
      source.cursor = await readToEnd(readPage, source.cursor ?? new Uint8Array(), hold);
      return;
    }
    const last = await readTail(readPage, tail);
    source.cursor = last.cursor;
    await hold(last.entries);
  }

  /** Prints what these services have written since the last call. */
  async function print(services: readonly StackService[]): Promise<void> {
    const chosen = services.filter(({ name, kind }) => kind !== "" && choice.isChosen(name));
    format.add(chosen);
    const wanted = chosen.map((service) => {
      const key = [runnerOf(service), service.program, service.name].join(" ");
      return sources.getOrInsertComputed(key, () => open(service, service.program || MAIN_PROGRAM));
    });
    hasBegun = true;
    await forEachConcurrently(wanted, CONCURRENT_READS, (source) => read(source).catch(unlessAbsent));
    await flush();
  }

  return {
    print,
    /** @throws the reason of the signal */
    async follow(signal: AbortSignal): Promise<never> {
      for (let { services } = stack; ;) {
        await delay(FOLLOW_INTERVAL_MS, undefined, { signal });
        services = await readServices(stack, services);
        await print(services);
      }
    },
  };
}

/** The apply may not have created the object yet, or `down` has deleted it. */
function unlessAbsent(error: unknown): void {
  if (errorCodes[fromRpcError(error).code].grpc !== "NOT_FOUND") throw error;
}

function styleOf({ noColor, noAnsi, ansi }: LineOptions, usual: Style): Style {
  if (noColor || noAnsi || ansi === "never") return plainStyle;
  return ansi === "always" ? colouredStyle : usual;
}

function createLineFormat({ timestamps, noLogPrefix }: LineOptions, style: Style) {
  const colours = new Map<string, StyleName>();
  let width = 0;

  /** A replica of a group has the end of its VM's name, as in `web-v2-k3f9`. */
  function labelOf({ name, kind, object }: StackService, vmName: string): string {
    return printable(kind === "group" && vmName.startsWith(object) ? name + vmName.slice(object.length) : name);
  }

  return {
    /** The width is known before the first line, as far as the replicas are. */
    add(services: readonly StackService[]): void {
      for (const service of services) {
        colours.getOrInsert(service.name, COLOURS[colours.size % COLOURS.length] ?? "cyan");
        for (const { name } of [{ name: "" }, ...(service.status?.vms ?? [])])
          width = Math.max(width, labelOf(service, name).length);
      }
    },
    /** Every line has the prefix, so that a guest cannot pose as another service. */
    linesOf({ service, entry }: Line): readonly string[] {
      const label = labelOf(service, entry.vmName);
      width = Math.max(width, label.length);
      const prefix = noLogPrefix ? "" : style(colours.get(service.name) ?? "cyan", `${label.padEnd(width)}  | `);
      const time = timestamps ? `${timestampText(entry.time)} ` : "";
      const text = withoutControls(entryText({ ...entry, program: undefined }));
      return text.split(/[\r\n]/).map((line) => prefix + time + line);
    },
  };
}
