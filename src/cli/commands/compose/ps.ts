/** `blixard compose ps`, `port` and `ls` */
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Stack, StackPort } from "#gen/api/blixard/v1/stack_pb.ts";
import { BlixardError, unlessThrown } from "#base/errors.ts";
import { ageText } from "#view/time.ts";
import { choiceOption, flag, option, repeated } from "../../command.ts";
import { printable } from "../../output/text.ts";
import { usageError } from "../../usage-error.ts";
import { wholeNumber } from "../../values.ts";
import { formatOption, renderRows } from "./format.ts";
import { findService, openStack } from "./open-stack.ts";
import { accepted, defineComposeCommand, indexOption, serviceArgument, servicesArgument } from "./options.ts";
import {
  exitCodeOfVm,
  isActive,
  isHealthy,
  isStoppedIn,
  type Replica,
  replicasOf,
  type ReplicaState,
  replicaStates,
  requireRunning,
} from "./replicas.ts";

const PS_FIELDS = [
  ...["ID", "Name", "Names", "Project", "Service", "Image", "State", "Status", "Health", "ExitCode"],
  ...["Ports", "Publishers", "Node"],
];
const PS_TABLE = "{{.Name}}\t{{.Image}}\t{{.Service}}\t{{.Node}}\t{{.Status}}\t{{.Ports}}";

export const composePs = defineComposeCommand({
  summary: "Lists the replicas of the services.",
  description: "A replica has the name of its VM, which `blixard vm` takes. That name is also its ID.",
  arguments: { service: servicesArgument },
  options: {
    all: flag("Also list those that are stopped or have ended.", { short: "a" }),
    quiet: flag("Print only the names.", { short: "q" }),
    services: flag("Print only the names of their services."),
    status: repeated("STATE", `List only those in this state: ${replicaStates.join(", ")}.`, parseState),
    filter: option("status=STATE", "The same as --status.", (text) => parseState(filterValue(text, "status"))),
    format: formatOption(PS_FIELDS),
    orphans: accepted(flag("Services that have left the file are always listed.")),
    noTrunc: accepted(flag("Names are never cut.")),
  },
  examples: {
    "See what runs": "blixard compose ps",
    "Read the health of a service in a script": "blixard compose ps --format '{{.Health}}' db",
  },
  readOnly: true,
  async run(context, { service: names }, options) {
    const { io, printer } = context;
    await using stack = await openStack(context, options, names);
    const states = [...options.status, ...(options.filter === undefined ? [] : [options.filter])];
    const replicas = stack.services
      .filter(({ name }) => names.length === 0 || names.includes(name))
      .toSorted((one, other) => (one.name < other.name ? -1 : 1))
      .flatMap(replicasOf)
      .filter((replica) => (states.length > 0 ? states.includes(replica.state) : options.all || isActive(replica)));
    if (options.quiet || options.services) {
      const words = replicas.map(({ name, service }) => printable(options.quiet ? name : service.name));
      return printer.lines([...new Set(words)]);
    }
    const rows = replicas.map((replica) => rowOf(stack.name, replica, io.now()));
    await printer.lines(renderRows(rows, options.format, PS_TABLE, printer.layout));
  },
});

function parseState(text: string): ReplicaState {
  return (
    replicaStates.find((state) => state === text) ?? usageError(`"${text}" is not one of ${replicaStates.join(", ")}`)
  );
}

function filterValue(text: string, key: string): string {
  if (text.startsWith(`${key}=`)) return text.slice(key.length + 1);
  return usageError(`"${text}" is not a filter of this command`, `Write ${key}=VALUE.`);
}

function rowOf(stack: string, replica: Replica, nowMs: number) {
  const { name, service, state, vm } = replica;
  const ports = portsOf(replica);
  const published = ports.map((port) => `${addressOf(port)}->${port.targetPort}/${port.protocol}`);
  return {
    ...{ ID: name, Name: name, Names: name, Project: stack, Service: service.name },
    Image: service.image === "" || service.image === "build" ? (service.status?.image ?? "") : service.image,
    State: state,
    Status: statusOf(replica, nowMs),
    Health: healthOf(replica),
    ExitCode: state === "running" ? 0 : exitCodeOf(replica),
    Ports: [...published, ...(state === "exited" ? [] : (service.status?.urls ?? []))].join(", "),
    Publishers: ports.map(({ hostAddress, targetPort, hostPort, protocol }) => ({
      ...{ URL: hostAddress, TargetPort: targetPort, PublishedPort: hostPort, Protocol: protocol },
    })),
    Node: vm?.status?.nodeId ?? "",
  };
}

/** The stack lists the ports of all replicas. One that a node has chosen belongs to a single replica. */
function portsOf({ service: { status }, state, vm }: Replica): readonly StackPort[] {
  const others = (status?.vms ?? []).flatMap((each) => (each === vm ? [] : (each.status?.publishedPorts ?? [])));
  const isOfOther = (port: StackPort): boolean => others.some(({ hostPort }) => hostPort === port.hostPort);
  return state === "exited" ? [] : (status?.ports ?? []).filter((port) => !isOfOther(port));
}

function exitCodeOf({ vm, service }: Replica): number {
  const { status } = service;
  if (vm !== undefined && isStoppedIn(vm, service)) return 0;
  return vm === undefined ? (status?.lastRun?.exitCode ?? (status?.state === "failed" ? 1 : 0)) : exitCodeOfVm(vm);
}

function healthOf(replica: Replica): string {
  const { service, state } = replica;
  if (state !== "running" || service.kind === "job") return "";
  return isHealthy(replica) ? "healthy" : service.status?.health === "unhealthy" ? "unhealthy" : "starting";
}

/** Scripts look for Docker's words, such as `Up` and `(healthy)`. The reason follows them. */
function statusOf(replica: Replica, nowMs: number): string {
  const { service, state, vm } = replica;
  const health = healthOf(replica).replace("starting", "health: starting");
  const words: Readonly<Record<ReplicaState, readonly string[]>> = {
    running: ["Up", ageText(vm?.status?.startTime, nowMs), health && `(${health})`],
    paused: ["Up", ageText(vm?.status?.startTime, nowMs), "(Paused)"],
    restarting: [`Restarting (${exitCodeOf(replica)})`],
    exited: [`Exited (${exitCodeOf(replica)})`],
    created: ["Created"],
    removing: ["Removing"],
    dead: ["Dead"],
  };
  const isWell = health === "healthy" || (state === "exited" && service.status?.state !== "failed");
  return [words[state].filter(Boolean).join(" "), isWell ? "" : service.status?.message].filter(Boolean).join(": ");
}

function addressOf({ hostAddress, hostPort }: StackPort): string {
  return `${hostAddress}:${hostPort}`;
}

export const composePort = defineComposeCommand({
  summary: "Prints the address at which a port of a service is published.",
  description: "The address 0.0.0.0 stands for those of the nodes. `blixard forward` brings a port to this machine.",
  arguments: {
    service: serviceArgument,
    port: { description: "The port at which the program listens (default: list all).", optional: true },
  },
  options: { protocol: choiceOption(["tcp", "udp"], "Protocol of the port (default: tcp)."), index: indexOption },
  examples: { "Find the port that the node has chosen": "blixard compose port web 80" },
  readOnly: true,
  async run(context, { service: name, port: text }, options) {
    const target = text === undefined ? undefined : wholeNumber(text);
    const { protocol = target === undefined ? undefined : "tcp" } = options;
    await using stack = await openStack(context, options, [name]);
    const ports = portsOf(requireRunning(findService(stack, name), options.index)[0]).filter(
      (port) => port.protocol === (protocol ?? port.protocol) && port.targetPort === (target ?? port.targetPort),
    );
    if (target === undefined)
      return context.printer.lines(ports.map((port) => `${port.targetPort}/${port.protocol} -> ${addressOf(port)}`));
    if (ports[0] !== undefined) return context.printer.lines([addressOf(ports[0])]);
    throw new BlixardError("OBJECT_NOT_FOUND", `service "${name}" does not publish the port ${target}/${protocol}`, {
      hint: "Add it to `ports`, or use `blixard forward`.",
    });
  },
});

export const composeLs = defineComposeCommand({
  summary: "Lists the stacks that come from Compose files.",
  options: {
    all: flag("Also list those in which nothing runs.", { short: "a" }),
    quiet: flag("Print only the names.", { short: "q" }),
    filter: repeated("name=PATTERN", "List only those whose name matches this regular expression.", parsePattern),
    format: choiceOption(["table", "json"], "Output format (default: table)."),
  },
  examples: { "See which stacks run": "blixard compose ls" },
  readOnly: true,
  async run({ node, printer }, _arguments, { all, quiet, filter, format }) {
    const { stacks } = await node.client(ApplyService).listStacks({});
    const rows = stacks
      .filter(({ isCompose, services }) => isCompose && (all || services.flatMap(replicasOf).some(isActive)))
      .filter(({ name }) => filter.length === 0 || filter.some((pattern) => pattern.test(name)))
      .map((stack) => ({ Name: stack.name, Status: countStates(stack), ConfigFiles: stack.origins[0]?.path ?? "" }));
    if (quiet) return printer.lines(rows.map(({ Name }) => printable(Name)));
    // Unlike `ps`, Compose prints one array here.
    if (format === "json") return printer.lines([JSON.stringify(rows)]);
    await printer.lines(renderRows(rows, undefined, "{{.Name}}\t{{.Status}}\t{{.ConfigFiles}}", printer.layout));
  },
});

function parsePattern(text: string): RegExp {
  const pattern = filterValue(text, "name");
  return unlessThrown(() => new RegExp(pattern)) ?? usageError(`"${pattern}" is not a regular expression`);
}

/** `exited(1), running(4)` */
function countStates({ services }: Stack): string {
  const states = Map.groupBy(services.flatMap(replicasOf), ({ state }) => state);
  return (
    Array.from(states, ([state, { length }]) => `${state}(${length})`)
      .toSorted()
      .join(", ") || "down"
  );
}
