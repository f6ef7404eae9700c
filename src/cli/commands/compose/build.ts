/**
 * `blixard compose build` and `pull`. They change nothing in the cluster, because `up` sends what it needs. They find the
 * mistakes of a build or a registry before a deployment does.
 */
import { dirname, resolve } from "node:path";
import { messageOf } from "#base/errors.ts";
import { buildImage, requireInputs } from "../../build/build-image.ts";
import { missingBuilder, searchBuilder } from "../../build/find-builder.ts";
import { choiceOption, flag } from "../../command.ts";
import { convertCompose } from "../../compose/convert.ts";
import { declareImages } from "../../compose/translate/images.ts";
import { withDependencies } from "../../compose/read/dependencies.ts";
import { readServices } from "../../compose/translate/services.ts";
import type { CommandContext } from "../../context.ts";
import type { BuildSettings } from "../../file/file-build.ts";
import { withoutScheme } from "../../registry/image-name.ts";
import { findRegistryDigest } from "../../registry/pull-image.ts";
import { lookUpOptions } from "../apply/declared-sources.ts";
import { quietTranslation } from "./apply-services.ts";
import { accepted, defineComposeCommand, type GlobalOptions, refused, servicesArgument } from "./options.ts";
import { readProject } from "./read-project.ts";

const inFile = (key: string, placeholder?: string) =>
  refused(
    "`up` builds again with the settings of the file, and would drop this one",
    `Write it into \`build.${key}\`, where a variable of the shell can give its value.`,
    placeholder === undefined ? {} : { placeholder },
  );

const forBuilder = (placeholder?: string, short?: string) =>
  refused("the builder uses its own defaults, and the image goes only to the cluster", "Use `docker compose build`.", {
    ...(placeholder !== undefined && { placeholder }),
    ...(short !== undefined && { short }),
  });

export const composeBuild = defineComposeCommand({
  summary: "Builds the images of the services on this machine.",
  description: "`up` then finds their layers in the cache of the builder.",
  arguments: { service: servicesArgument },
  options: {
    noCache: flag("Build every step again."),
    pull: flag("Pull newer versions of the base images."),
    withDependencies: flag("Also build the services that the named ones depend on."),
    quiet: accepted(flag("The output of the builder goes to stderr.", { short: "q" })),
    forceRm: accepted(flag("It has no effect in Compose either.")),
    compress: accepted(flag("It has no effect in Compose either.")),
    ...{ buildArg: inFile("args", "NAME=VALUE"), ssh: inFile("ssh", "AGENT") },
    ...{ builder: forBuilder("NAME"), memory: forBuilder("SIZE", "m"), provenance: forBuilder("MODE") },
    ...{ sbom: forBuilder("MODE"), push: forBuilder(), check: forBuilder(), print: forBuilder() },
  },
  examples: { "Build with new base images": "blixard compose build --pull" },
  async run(context, { service }, options) {
    const { images, variables } = await readImages(context, options, service, options.withDependencies);
    const built = images.filter(({ table }) => table.values["build"] !== undefined);
    if (built.length === 0) return context.printer.warn("none of these services has `build`");
    const search = await searchBuilder(context);
    for (const { table, source } of built) {
      const own = table.values["build"] as BuildSettings;
      const settings = { ...own, ...(options.noCache && { noCache: true }), ...(options.pull && { pull: true }) };
      const build = {
        name: table.declaration.name,
        directory: dirname(resolve(table.file)),
        source: source.disk,
        settings,
        variables,
      };
      requireInputs(build);
      if (search.builder === undefined) throw missingBuilder(search, `image ${build.name} cannot be built`, "build");
      await buildImage(context, search.builder, build);
    }
  },
});

export const composePull = defineComposeCommand({
  summary: "Checks that the registries have the images of the services.",
  description:
    "It downloads nothing, because `up` asks the registries itself, and sends the layers that the cluster lacks.",
  arguments: { service: servicesArgument },
  options: {
    ignorePullFailures: flag("Only warn of an image that cannot be found."),
    ignoreBuildable: flag("Leave out the services that have `build`."),
    includeDeps: flag("Also check the services that the named ones depend on."),
    quiet: flag("Print only failures.", { short: "q" }),
    policy: accepted(choiceOption(["missing", "always"], "The registries are always asked.")),
  },
  examples: { "Check the images before a deployment": "blixard compose pull" },
  readOnly: true,
  async run(context, { service }, options) {
    const { printer } = context;
    for (const { table, source } of (await readImages(context, options, service, options.includeDeps)).images) {
      const isBuildable = table.values["build"] !== undefined;
      const isLocal = source.disk === "" || ["never", "build"].includes(String(table.values["pull_policy"]));
      if (isLocal || (isBuildable && options.ignoreBuildable)) continue;
      const name = withoutScheme(source.disk);
      try {
        const digest = await findRegistryDigest(source.disk, lookUpOptions(context, source));
        if (!options.quiet) await printer.note(`${name} is ${digest}.`);
      } catch (error) {
        if (context.signal.aborted || !(isBuildable || options.ignorePullFailures)) throw error;
        await printer.warn(`${name} cannot be pulled: ${messageOf(error)}`);
      }
    }
  },
});

async function readImages(
  context: CommandContext,
  options: GlobalOptions,
  named: readonly string[],
  includesDependencies: boolean,
) {
  const { project, request } = await readProject(context, options, named);
  const names = includesDependencies ? withDependencies(project, named) : named;
  const used = Array.from(declareImages(quietTranslation(project), readServices(quietTranslation(project))))
    .filter(([{ name }]) => named.length === 0 || names.includes(name))
    .map(([, image]) => image);
  const { tables, variables } = convertCompose(request, { isPrinted: false, reachesLan: false }).file;
  const images = tables.flatMap((table) => {
    const { content, name } = table.declaration;
    return content.case === "image" && used.includes(name) ? [{ table, source: content.value }] : [];
  });
  return { images, variables };
}
