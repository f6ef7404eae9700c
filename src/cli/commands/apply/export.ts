/** `blixard export` */
import { ApplyService, type Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { quote } from "#config/value-kinds.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { defineCommand, flag } from "../../command.ts";
import { writeValues } from "../../file/file-format.ts";
import { connectionOptions } from "../../node-options.ts";

export const exportCommand = defineCommand({
  summary: "Writes VMs and other objects as a file.",
  description:
    "The file has the images, templates, VMs and all other objects, without their defaults and without the data on disks. It has only the names of secrets. User data, mounted files, and variables that no file has had plainly, become references to variables and files, which must exist when it is applied.",
  options: {
    allProjects: flag("Write all projects in which you are an operator.", { short: "A" }),
    ...connectionOptions,
  },
  examples: { "Write a file that `blixard apply` can read": "blixard export > shop.toml" },
  readOnly: true,
  run: async ({ node, printer }, _arguments, { allProjects }) => {
    const declarations: Declaration[] = [];
    for await (const part of node.client(ApplyService).export({ allProjects })) {
      declarations.push(...part.declarations);
    }
    await printer.lines(fileLines(declarations));
    if (declarations.length === 0 && !allProjects) {
      await printer.note("This project has no objects. For others, add --project or --all-projects.");
    }
  },
});

/** @throws BlixardError VERSION_UNSUPPORTED */
function fileLines(declarations: readonly Declaration[]): readonly string[] {
  const projects = new Set(declarations.map(({ project }) => project));
  const [only] = projects.size === 1 ? projects : [];
  const head = only === undefined || only === DEFAULT_PROJECT ? [] : [`default_project = ${quote(only)}`, ""];
  const tables = declarations.map((each) => tableLines(only === undefined ? each : { ...each, project: "" }));
  return [...head, ...tables.flatMap((lines, index) => (index === 0 ? lines : ["", ...lines]))];
}

function tableLines(declaration: Declaration): readonly string[] {
  const written = writeValues(declaration);
  if (written === undefined) {
    throw new BlixardError("VERSION_UNSUPPORTED", `${declaration.name} is of a kind that this command does not know`, {
      hint: "Use the release of Blixard that the cluster has.",
    });
  }
  const { format, texts } = written;
  const isSaved = format.kind === "template" && !texts.has("image");
  return [
    ...(isSaved ? ["# It was saved from a running VM, which a file cannot repeat. It must exist."] : []),
    `[[${format.kind}]]`,
    ...texts.entries().map(([key, text]) => `${key} = ${text}`),
  ];
}
