/** `blixard export` */
import { ApplyService, type Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { defineCommand, flag } from "../../command.ts";
import { writeFile } from "../../file/write-file.ts";
import { connectionOptions } from "../../node-options.ts";
import { printable } from "../../output/text.ts";

export const exportCommand = defineCommand({
  description:
    "The file has the images, templates, VMs and all other objects, without their defaults and without the data on disks. In place of secrets, it has references to variables and files, which must exist when it is applied.",
  arguments: {},
  options: {
    allProjects: flag("Write all projects in which you are an operator.", { short: "A" }),
    ...connectionOptions,
  },
  examples: [{ command: "blixard export > shop.toml", explanation: "Write a file that `blixard apply` can read" }],
  readOnly: true,
  run: async ({ node, io, printer, signal }, _arguments, { allProjects }) => {
    const declarations: Declaration[] = [];
    for await (const part of (await node.client(ApplyService)).export({ allProjects }, { signal })) {
      declarations.push(...part.declarations);
    }
    const lines = writeFile(declarations);
    await printer.lines(lines);
    for (const path of findOutsideFiles(lines)) {
      const warning = `if you apply this export, it sends your file ${path} to a VM. The user who applied that VM chose the path.`;
      await io.stderr.write(`warning: ${printable(warning)}\n`);
    }
    if (declarations.length === 0 && !allProjects) {
      await io.stderr.write("This project has no objects. For others, add --project or --all-projects.\n");
    }
  },
});

/** Any operator of the project can choose the references, and so ask for the files of an admin. */
function findOutsideFiles(lines: readonly string[]): ReadonlySet<string> {
  const paths = lines.flatMap((line) => [...line.matchAll(/(?<!\$)\$\{file:([^}]*)\}/g)].map(([, path = ""]) => path));
  // The file may be in the home directory, whose hidden folders have keys.
  return new Set(paths.filter((path) => /^[/~]|(^|\/)\.(?!\/)/.test(path)));
}
