/** A VM has one network, so a project has one too. Its rules keep apart the services that share no network of the file. */
import { unlessThrown } from "#base/errors.ts";
import { OUTSIDE } from "#model/network/network-texts.ts";
import { NETWORK_LABEL_PREFIX, SERVICE_LABEL } from "#model/compose-labels.ts";
import { MAXIMUM_ALIASES, vmFields } from "#model/vm/vm-fields.ts";
import { networkOwnerOf } from "../read/dependencies.ts";
import { entriesOf, flagOf, itemsOf, textOf, textsOf, type Value, valueAt } from "../read/value.ts";
import type { Machine } from "./machines.ts";
import { externalNameOf } from "./mounts.ts";
import { objectName } from "./names.ts";
import type { Service } from "./services.ts";
import type { Table } from "./tables.ts";
import type { Translation } from "./translation.ts";

/** Source: RFC 1918. */
const LAN_RANGES = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];
const DEFAULT_NETWORK = "default";

/** Returns the names that the file has for them. */
export function networksOf({ project, report }: Translation, { value }: Service): readonly string[] {
  const mode = valueAt(value, "network_mode");
  if (textOf(mode) === "none" || networkOwnerOf(value) !== undefined) return [];
  if (mode !== undefined && /^(?:host$|container:)/.test(textOf(mode))) {
    const advice = "Remove the key and publish the program's ports, or keep this service on Docker.";
    report.refuse(mode, `a VM cannot use the network of the host or of a container. ${advice}`);
  }
  const own = entriesOf(value, "networks");
  for (const [name, origin] of own) {
    if (name !== DEFAULT_NETWORK && valueAt(project.root, "networks", name) === undefined)
      report.refuse(origin, `there is no network "${name}". Add it to the top-level "networks".`);
  }
  return own.length === 0 ? [DEFAULT_NETWORK] : own.map(([name]) => name);
}

/** Docker publishes no port of a service that has only internal networks, and gives it no way out. */
export function isSealed({ project }: Translation, networks: readonly string[]): boolean {
  return networks.every((name) => flagOf(project.root, "networks", name, "internal") === true);
}

export interface Member {
  readonly machine: Machine;
  readonly table: Table;
  readonly networks: readonly string[];
  /** It has a published port or a route. */
  readonly hasClients: boolean;
}

export function declareNetwork(translation: Translation, members: readonly Member[]): void {
  const { project, prefix, report, options } = translation;
  const connected = members.filter(({ networks }) => networks.length > 0);
  if (connected.length === 0) return;
  const table = translation.declare("network", prefix, valueAt(project.root, "networks") ?? project.root);
  const sealed = connected.filter(({ networks }) => isSealed(translation, networks));
  const settings = valueAt(translation.settings, "network");
  if (sealed.length < connected.length && flagOf(settings, "egress") !== false) {
    table.set("egress", true);
    if (options.reachesLan && valueAt(settings, "egress_ranges") === undefined) table.set("egress_ranges", LAN_RANGES);
    for (const { machine } of sealed)
      report.note(
        machine.services[0].value,
        "it can open connections to the outside, because the other services can, and all are in one network",
      );
  }
  translation.passOn("network", table, entriesOf(settings));
  const names = [...new Set(connected.flatMap(({ networks }) => networks))];
  for (const [name, network] of entriesOf(project.root, "networks")) {
    if (names.includes(name) && externalNameOf(network, name) !== undefined)
      report.note(network, "only the services of this file are in it. Others reach them by published ports or routes.");
  }
  const meets = (one: Member, other: Member): boolean => one.networks.some((name) => other.networks.includes(name));
  if (!connected.every((one) => connected.every((other) => meets(one, other))))
    declareRules(translation, connected, names);
}

function declareRules(translation: Translation, members: readonly Member[], networks: readonly string[]): void {
  const { project, prefix } = translation;
  const declare = (name: string, origin: Value, from: string, to: string): void => {
    const table = translation.declare("rule", name, origin, to);
    for (const [key, item] of Object.entries({ network: prefix, from, to })) table.set(key, item);
  };
  const skipped = findSkipped(translation, members);
  const current = new Set(networks.map((name) => objectName(name)));
  const former = new Set([...skipped.values()].flat()).difference(current);
  for (const name of [...networks, ...former]) {
    for (const { table } of members.filter((member) => member.networks.includes(name)))
      table.set("labels", new Map([[labelOf(name), "true"]]));
    const origin = valueAt(project.root, "networks", name) ?? project.root;
    declare(objectName(prefix, name), origin, selectorOf(name), selectorOf(name));
  }
  for (const member of members) {
    const {
      name,
      services: [main],
    } = member.machine;
    const own = `${SERVICE_LABEL}=${name}`;
    const present = skipped.get(member);
    // A VM that no rule names is open to all, and its first rule would close it.
    const isClosed = present !== undefined && present.length > 0;
    if (member.hasClients) declare(`${name}-clients`, main.value, OUTSIDE, own);
    // The apply leaves out what is attributed to a skipped service.
    if (member.hasClients && !isClosed) translation.attribute(main.name, "rule", `${name}-clients`);
    // A skipped service lacks the labels of its new networks until it is applied, so rules stand in for them.
    for (const network of member.networks.filter((each) => present?.includes(objectName(each)) === false)) {
      declare(objectName(name, "to", network), main.value, own, selectorOf(network));
      if (isClosed) declare(objectName(name, "from", network), main.value, selectorOf(network), own);
    }
  }
}

function labelOf(network: string): string {
  return `${NETWORK_LABEL_PREFIX}${objectName(network)}`;
}

function selectorOf(network: string): string {
  return `${labelOf(network)}=true`;
}

/** Returns the members that exist and are not applied now, each with the networks that it is in. */
function findSkipped({ options }: Translation, members: readonly Member[]): ReadonlyMap<Member, readonly string[]> {
  const { stack, appliedServices } = options;
  if (stack === undefined || appliedServices === undefined) return new Map();
  return new Map(
    members.flatMap((member) => {
      const { name, services } = member.machine;
      const existing = stack.services.find(({ kind, object }) => kind !== "" && object === name);
      const isApplied = services.some((service) => appliedServices.includes(service.name));
      return existing === undefined || isApplied ? [] : [[member, existing.networks] as const];
    }),
  );
}

function isAlias(name: string): boolean {
  return unlessThrown(() => vmFields.aliases.parse([name], "")) !== undefined;
}

/** Returns every name by which Docker would find one of the machine's services. */
export function aliasesOf(
  { report, project, prefix }: Translation,
  machine: Machine,
  all: readonly Service[],
): readonly string[] {
  const links = all.flatMap(({ value }) => textsOf(value, "links")).map((link) => link.split(":"));
  const aliases = machine.services.flatMap(({ name, value }) => {
    const own = [
      name,
      textOf(value, "container_name"),
      textOf(value, "hostname"),
      ...entriesOf(value, "networks").flatMap(([, network]) => textsOf(network, "aliases")),
      ...links.flatMap(([target, alias = ""]) => (target === name ? alias : [])),
    ].filter(Boolean);
    const valid = own.filter(isAlias);
    if (valid.length < own.length) report.note(value, "one of its names is left out, because DNS does not allow it");
    return valid.map((alias) => alias.toLowerCase());
  });
  const named = [...new Set(aliases)].filter((alias) => alias !== machine.name);
  // Compose names a container after its project, unless the file gives a name. Few files use these, so they yield to others.
  const taken = new Set([...named, ...all.map(({ name }) => objectName(prefix, name))]);
  const containers = machine.services
    .filter(({ value }) => textOf(value, "container_name") === "")
    .map(({ name }) => `${project.name}-${name}-1`.toLowerCase())
    .filter((alias) => isAlias(alias) && !taken.has(alias));
  return [...named, ...containers.slice(0, Math.max(0, MAXIMUM_ALIASES - named.length))];
}

export function extraHostsOf({ report }: Translation, services: readonly Service[]): readonly string[] {
  const hosts = services.flatMap(({ value }) => itemsOf(value, "extra_hosts"));
  const { gateways = [], others = [] } = Object.groupBy(hosts, (host) =>
    textOf(host).endsWith("=host-gateway") ? "gateways" : "others",
  );
  for (const host of gateways)
    report.note(
      host,
      "host-gateway is left out, because a VM can move between nodes. Give the address of the machine.",
    );
  return [...new Set(others.map((host) => textOf(host)))];
}

/**
 * The name of a group leads only to members that are ready. A program that calls itself by that name, as in its check or
 * in the list of its peers, would never become ready. Inside a guest, its host name always means the guest itself.
 */
export function hostnameOf({ report }: Translation, { name, value }: Service, isGroup: boolean): string | undefined {
  const given = valueAt(value, "hostname");
  const texts = [
    ...entriesOf(value, "environment").map(([, variable]) => textOf(variable)),
    ...[...textsOf(value, "command"), ...textsOf(value, "entrypoint"), ...textsOf(value, "healthcheck", "test")],
  ];
  const address = new RegExp(`(?://|@)${RegExp.escape(name)}(?![\\w.-])|(?<![\\w.-])${RegExp.escape(name)}:\\d`);
  const wanted = textOf(given) || (isGroup && texts.some((text) => address.test(text)) ? name : "");
  const hostname = unlessThrown(() => vmFields.hostname.parse(wanted.toLowerCase(), ""));
  if (given !== undefined && hostname === undefined)
    report.note(given, "others can use this name, but it is not a valid host name for the guest");
  return hostname;
}
