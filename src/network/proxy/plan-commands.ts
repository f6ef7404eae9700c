/** The commands that bring a running process to a plan. What is new comes first, so no request falls into a gap. Pure. */
import { listLineOf } from "./plan-maps.ts";
import type { Part, ProxyPlan } from "./plan-proxy.ts";
import { CERTIFICATE_LIST, formatListener, parseFrontendName } from "./proxy-names.ts";

export interface ServerState {
  readonly address: string;
  readonly isEnabled: boolean;
}

/** What a process reports about itself. */
export interface ProcessState {
  /** Those that accept clients. */
  readonly frontends: readonly Pick<Part, "name" | "project">[];
  /** The servers of each service's backend, both by their names. */
  readonly backends: ReadonlyMap<string, ReadonlyMap<string, ServerState>>;
  /** It has only the maps that its frontends use. */
  readonly maps: ProxyPlan["maps"];
  /** Undefined: it accepts no clients with TLS. */
  readonly certificateFiles: readonly string[] | undefined;
}

/** @param isReplaced another process accepts the clients from now on */
export function planCommands(state: ProcessState, plan: ProxyPlan, isReplaced: boolean): readonly string[] {
  const changes = [planServers(state, plan), planEntries(state, plan), planCertificates(state, plan)];
  return [
    ...planClosing(state, plan, isReplaced),
    ...changes.flatMap(({ additions }) => additions),
    ...changes.toReversed().flatMap(({ removals }) => removals),
  ];
}

interface Changes {
  readonly additions: string[];
  readonly removals: string[];
}

/**
 * `shutdown` makes this process stop accepting, and close each HTTP connection after its next answer. HAProxy 3.0 keeps the
 * socket open even then. `disable` makes the socket refuse clients, in all processes that share it.
 */
function planClosing(state: ProcessState, plan: ProxyPlan, isReplaced: boolean): readonly string[] {
  const wanted = new Map(plan.frontends.map((frontend) => [formatListener(frontend), frontend]));
  return state.frontends.flatMap(({ name, project }) => {
    const listener = parseFrontendName(name);
    const planned = listener && wanted.get(formatListener(listener));
    // While a port's new project waits for a process, its clients must not reach the VMs of the old one.
    const misleads = !isReplaced && name.startsWith("tcp:") && planned?.project !== project;
    const isUnwanted = listener !== undefined && (planned === undefined || misleads);
    return [
      ...(isUnwanted ? [`disable frontend ${name}`] : []),
      ...(isUnwanted || isReplaced ? [`shutdown frontend ${name}`] : []),
    ];
  });
}

/** A server that has left is not deleted. It finishes its requests, and keeps its counters. */
function planServers(state: ProcessState, plan: ProxyPlan): Changes {
  const { additions, removals }: Changes = { additions: [], removals: [] };
  const planned = new Map(plan.backends.map(({ name, servers }) => [name, servers]));
  for (const [backend, servers] of state.backends) {
    const others = new Map(servers);
    for (const { name, address, definition, isChecked } of planned.get(backend) ?? []) {
      const [found, server] = [servers.get(name), `${backend}/${name}`];
      others.delete(name);
      if (found === undefined) additions.push(`add server ${server} ${definition}`);
      else if (found.address !== address) additions.push(`set server ${server} addr ${address}`);
      if (found?.isEnabled !== true)
        additions.push(...(isChecked ? [`enable health ${server}`] : []), `enable server ${server}`);
    }
    for (const [name, { isEnabled }] of others) if (isEnabled) removals.push(`disable server ${backend}/${name}`);
  }
  return { additions, removals };
}

function planEntries(state: ProcessState, plan: ProxyPlan): Changes {
  const { additions, removals }: Changes = { additions: [], removals: [] };
  for (const [map, wanted] of plan.maps) {
    const found = state.maps.get(map);
    if (found === undefined) continue;
    for (const [key, value] of wanted) {
      if (found.get(key) !== value) additions.push(`${found.has(key) ? "set" : "add"} map ${map} ${key} ${value}`);
    }
    for (const key of found.keys()) if (!wanted.has(key)) removals.push(`del map ${map} ${key}`);
  }
  return { additions, removals };
}

function planCertificates({ certificateFiles }: ProcessState, { certificates }: ProxyPlan): Changes {
  if (certificateFiles === undefined) return { additions: [], removals: [] };
  const [found, wanted] = [new Set(certificateFiles), new Set(certificates.map(({ fileName }) => fileName))];
  return {
    additions: certificates
      .filter(({ fileName }) => !found.has(fileName))
      .flatMap((certificate) => [
        `new ssl cert ${certificate.fileName}`,
        `set ssl cert ${certificate.fileName} <<\n${certificate.pem}`,
        `commit ssl cert ${certificate.fileName}`,
        `add ssl crt-list ${CERTIFICATE_LIST} <<\n${listLineOf(certificate)}`,
      ]),
    removals: [...found.difference(wanted)].flatMap((file) => [
      `del ssl crt-list ${CERTIFICATE_LIST} ${file}`,
      `del ssl cert ${file}`,
    ]),
  };
}
