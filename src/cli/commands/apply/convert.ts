/** `blixard convert` */
import { anyText, defineCommand, repeated } from "../../command.ts";
import { convertCompose } from "../../compose/convert.ts";
import { composeOptions, expandComposeFiles } from "../../compose/find-files.ts";
import { readComposeFiles, readFilesLine } from "../../compose/read-files.ts";

const WITHOUT_IMAGES =
  "No image was read. If that of a group declares a VOLUME, an apply of the Compose file adds a volume, which this output lacks.";

export const convert = defineCommand({
  summary: "Prints the TOML that a Compose file stands for.",
  description:
    "It needs no cluster, no registry and no builder. `apply` and `diff` read Compose files themselves, and make the same objects, except that volumes which exist keep their names. Paths in the output begin in the folder of the first file, so save it there. Variables from .env and from the shell stay references. Notes go to the standard error.",
  options: {
    file: repeated(
      "PATH",
      "A Compose file, its folder, or `-` for standard input. Later files override earlier ones (default: those of COMPOSE_FILE, or else the Compose file of this folder and its override file).",
      anyText,
      { short: "f", complete: "file" },
    ),
    ...composeOptions,
  },
  examples: {
    "See what a Compose file becomes": "blixard convert -f compose.yaml",
    "Continue with TOML": "blixard convert -f compose.yaml -f compose.prod.yaml > shop.toml",
  },
  readOnly: true,
  run: async (context, _arguments, options) => {
    const found = expandComposeFiles(options, context.io.environment);
    const request = await readComposeFiles(context, { ...options, ...found });
    const { toml, notes, paths, file: parsed } = convertCompose(request, { isPrinted: true, reachesLan: true });
    const hasGroups = parsed.tables.some(({ format }) => format.kind === "group");
    await context.printer.note(readFilesLine(paths));
    await context.printer.warn(...notes);
    if (hasGroups) await context.printer.note(WITHOUT_IMAGES);
    await context.io.stdout.write(toml);
  },
});
