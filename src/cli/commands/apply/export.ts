/** `blixard export` */
import { ApplyService, type Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { defineCommand, flag } from "../../command.ts";
import { writeFile } from "../../file/write-file.ts";
import { connectionOptions } from "../../node-options.ts";

export const exportCommand = defineCommand({
  description:
    "The file has the images, templates, VMs and all other objects, without their defaults and without the data on disks. In place of secrets, it has references to variables and files, which must exist when it is applied.",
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
    await printer.lines(writeFile(declarations));
    if (declarations.length === 0 && !allProjects) {
      await io.stderr.write("This project has no objects. For others, add --project or --all-projects.\n");
    }
  },
});
