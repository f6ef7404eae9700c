/** Renders blixard(1) from the commands of the CLI. The macros are those of groff_man(7). */
import type { Examples } from "#cli/command.ts";
import { topDescription, topExamples } from "#cli/overview.ts";
import { type CommandHelp, describeCommands } from "../generate/command-help.ts";

const FILES = {
  "/etc/blixard/blixard.toml": "The configuration of the node.",
  "/etc/blixard/environment": "Environment variables of the node, such as secrets that the configuration uses.",
  "/var/lib/blixard": "All data of the node: disks, images, keys and the store.",
  "/usr/share/doc/blixard": "Tutorials, guides and reference.",
  "/usr/share/blixard": "Prometheus rules, Grafana dashboards and configurations of the OpenTelemetry Collector.",
};

export async function renderManualPage(version: string, date: Date): Promise<string> {
  const { commonOptions, commands } = await describeCommands();
  return [
    `.TH BLIXARD 1 ${date.toISOString().slice(0, 10)} "Blixard ${version}" "User Commands"`,
    // Without justification and hyphenation, options can be searched for.
    ".ad l\n.nh",
    ".SH NAME\nblixard \\- run microVMs on one machine or on a cluster",
    ".SH SYNOPSIS\n.B blixard\n.I noun verb\n.RI [ options ]",
    ".SH DESCRIPTION",
    topDescription.split("\n\n").map(toRoff).join("\n.PP\n"),
    ".SH EXAMPLES",
    renderExamples(topExamples),
    ".SH COMMON OPTIONS\nEach command lists those that it takes.",
    ...commonOptions.map(renderItem),
    ".SH COMMANDS",
    ...commands.flatMap(renderCommand),
    ".SH FILES",
    ...Object.entries(FILES).map(renderItem),
    ".SH SEE ALSO\n.BR qemu\\-system\\-x86_64 (1),\n.BR systemctl (1)\n",
  ].join("\n");
}

function renderCommand({ name, text, usage, inputs, commonOptionNames, examples }: CommandHelp): string[] {
  return [
    `.SS blixard ${toRoff(name)}`,
    `\\fB${toRoff(usage)}\\fR\n.PP`,
    toRoff(text),
    ...inputs.map(renderItem),
    ...(commonOptionNames.length === 0 ? [] : [`.PP\nCommon options: ${toRoff(commonOptionNames.join(" "))}`]),
    renderExamples(examples),
  ];
}

function renderItem([term, meaning]: readonly [string, string]): string {
  return `.TP\n\\fB${toRoff(term)}\\fR\n${toRoff(meaning)}`;
}

function renderExamples(examples: Examples): string {
  const lines = Object.entries(examples).flatMap(([explanation, command]) => [`# ${explanation}`, command]);
  return [".PP\n.RS 4\n.EX", ...lines.map(escape), ".EE\n.RE"].join("\n");
}

/** Text between backticks becomes bold. */
function toRoff(text: string): string {
  return escape(text).replaceAll(/`([^`]+)`/g, "\\fB$1\\fR");
}

/** Hyphens and quotes stay ASCII, so that commands can be copied. A line that begins with a dot would be a request. */
function escape(text: string): string {
  return text
    .replaceAll("\\", "\\e")
    .replaceAll("-", "\\-")
    .replaceAll("'", "\\(aq")
    .replaceAll("…", "...")
    .replaceAll(/^\./gm, "\\&.");
}
