/** Writes declarations as a file. Pure. */
import { BlixardError } from "#base/errors.ts";
import { quote } from "#config/value-kinds.ts";
import type { Declaration } from "#gen/api/blixard/v1/apply_pb.ts";
import { DEFAULT_PROJECT } from "#model/project.ts";
import { writeValues } from "./file-format.ts";

/** @throws BlixardError VERSION_UNSUPPORTED */
export function writeFile(declarations: readonly Declaration[]): readonly string[] {
  const projects = new Set(declarations.map(({ project }) => project));
  const [only] = projects.size === 1 ? projects : [];
  const head = only === undefined || only === DEFAULT_PROJECT ? [] : [`default_project = ${quote(only)}`, ""];
  const tables = declarations.map((each) => writeTable(only === undefined ? each : { ...each, project: "" }));
  return [...head, ...tables.flatMap((lines, index) => (index === 0 ? lines : ["", ...lines]))];
}

function writeTable(declaration: Declaration): readonly string[] {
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
