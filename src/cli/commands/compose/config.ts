/** `blixard compose config` and `version` */
import { writeFile } from "node:fs/promises";
import { choiceOption, flag, textOption } from "../../command.ts";
import { convertCompose } from "../../compose/convert.ts";
import { withDependencies } from "../../compose/read/dependencies.ts";
import { describeProject } from "../../compose/read/describe-project.ts";
import { mapServices, type Project } from "../../compose/read/load-project.ts";
import { entriesOf, textOf, textsOf } from "../../compose/read/value.ts";
import { printable } from "../../output/text.ts";
import { toYaml } from "../../output/printer.ts";
import { version } from "../../version.ts";
import { accepted, defineComposeCommand, refused, servicesArgument } from "./options.ts";
import { readProject } from "./read-project.ts";

const refusedHere = (placeholder?: string) =>
  refused(
    "only the resolved project and its names can be printed",
    "`docker compose config` has this option, and needs no Docker engine.",
    placeholder === undefined ? {} : { placeholder },
  );

export const composeConfig = defineComposeCommand({
  summary: "Checks the Compose files, and prints them as one.",
  description:
    "It needs no cluster. The output has the values of all variables, also of passwords. `blixard convert` prints what the files become here.",
  arguments: { service: servicesArgument },
  options: {
    quiet: flag("Only check the files.", { short: "q" }),
    format: choiceOption(["yaml", "json"], "Output format (default: yaml)."),
    output: textOption("FILE", "Write to this file.", { short: "o", complete: "file" }),
    services: flag("Print only the names of the services."),
    volumes: flag("Print only the names of the volumes."),
    networks: flag("Print only the names of the networks."),
    profiles: flag("Print only the names of the profiles."),
    images: flag("Print only the names of the images."),
    environment: flag("Print only the variables that the files can use."),
    noNormalize: accepted(flag("No defaults are added anyway.")),
    ...{ hash: refusedHere("SERVICE"), variables: refusedHere(), models: refusedHere() },
    ...{ noInterpolate: refusedHere(), noEnvResolution: refusedHere(), noPathResolution: refusedHere() },
    ...{ noConsistency: refusedHere(), resolveImageDigests: refusedHere(), lockImageDigests: refusedHere() },
  },
  examples: {
    "Check the files": "blixard compose config -q",
    "List the services of production": "blixard compose -f compose.yaml -f compose.prod.yaml config --services",
  },
  readOnly: true,
  async run(context, { service: names }, options) {
    const { io, printer } = context;
    const { project: whole, request } = await readProject(context, options, names);
    const project = names.length === 0 ? whole : withOnly(whole, withDependencies(whole, names));
    const list = (["services", "volumes", "networks", "profiles", "images", "environment"] as const).find(
      (name) => options[name],
    );
    if (list !== undefined) return printer.lines([...new Set(LISTS[list](project))].map(printable));
    await printer.warn(...convertCompose(request, { isPrinted: false, reachesLan: true }).notes);
    if (options.quiet) return;
    const model = describeProject(project);
    const text = options.format === "json" ? `${JSON.stringify(model, undefined, 2)}\n` : await toYaml(model);
    await (options.output === undefined ? io.stdout.write(text) : writeFile(options.output, text));
  },
});

function withOnly(project: Project, names: readonly string[]): Project {
  return {
    ...project,
    root: mapServices(project.root, (services) => services.filter(([name]) => names.includes(name))),
  };
}

const servicesOf = ({ root }: Project) => [...entriesOf(root, "services"), ...entriesOf(root, "jobs")];
const namesIn = (section: string) => (project: Project) => entriesOf(project.root, section).map(([name]) => name);

const LISTS = {
  services: namesIn("services"),
  volumes: namesIn("volumes"),
  networks: (project: Project) =>
    servicesOf(project).flatMap(([, service]) => {
      const own = entriesOf(service, "networks").map(([name]) => name);
      return own.length > 0 || textOf(service, "network_mode") !== "" ? own : ["default"];
    }),
  profiles: ({ allServices }: Project) =>
    [...allServices.values()].flatMap((service) => textsOf(service, "profiles")).toSorted(),
  images: (project: Project) =>
    servicesOf(project).map(([name, service]) => textOf(service, "image") || `${project.name}-${name}`),
  environment: ({ variables }: Project) =>
    Object.entries(variables)
      .map(([name, value]) => `${name}=${value}`)
      .toSorted(),
};

export const composeVersion = defineComposeCommand({
  summary: "Prints the version of Blixard.",
  options: {
    short: flag("Print only the number."),
    format: choiceOption(["pretty", "json"], "Output format (default: pretty).", { short: "f" }),
  },
  examples: { "Check in a script that the command exists": "blixard compose version --short" },
  readOnly: true,
  run: ({ printer }, _arguments, { short, format }) =>
    printer.lines([
      short ? version : format === "json" ? JSON.stringify({ version }) : `blixard compose version ${version}`,
    ]),
});
