/** Compares the tables of a conversion with the output of `docker-compose config`. */
import { posix } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { objectName, prefixOf, programName } from "#cli/compose/translate/names.ts";
import type { Table } from "#cli/file/read-file.ts";
import type { VmDraft } from "#cli/vm/vm-draft.ts";
import { MAIN_PROGRAM, splitProgram } from "#model/program-names.ts";

const words = z.array(z.string()).nullish();
const serviceSchema = z.object({
  image: z.string().optional(),
  build: z.object({ context: z.string() }).optional(),
  deploy: z.object({ replicas: z.number().optional() }).optional(),
  command: words,
  entrypoint: words,
  environment: z.record(z.string(), z.string().nullable()).default({}),
  ports: z
    .array(
      z.object({
        host_ip: z.string().default("0.0.0.0"),
        published: z.string().default("0"),
        target: z.number(),
        protocol: z.string(),
      }),
    )
    .default([]),
  volumes: z.array(z.object({ target: z.string() })).default([]),
});
const projectSchema = z.object({ name: z.string(), services: z.record(z.string(), serviceSchema) });
type DockerProject = z.infer<typeof projectSchema>;

/** Undefined: Docker has refused the file, or it has no service. */
export function parseDockerProject(output: string): DockerProject | undefined {
  // The output is a Compose file again, so it has `$$` for each `$`.
  const project = output === "" ? undefined : projectSchema.parse(JSON.parse(output.replaceAll("$$", "$")));
  return Object.keys(project?.services ?? {}).length === 0 ? undefined : project;
}

/** @param notes of the conversion. A port or a mount may be missing if one of them says so. */
export function findDifferences(
  project: DockerProject,
  tables: readonly Table[],
  notes: readonly string[],
): readonly string[] {
  const isNoted = (pattern: RegExp): boolean => notes.some((note) => pattern.test(note));
  const differences: string[] = [];
  const compare = (what: string, ours: unknown, docker: unknown): void => {
    if (!isDeepStrictEqual(ours, docker))
      differences.push(`${what} is ${JSON.stringify(ours)}, and in Docker ${JSON.stringify(docker)}`);
  };
  for (const [name, docker] of Object.entries(project.services)) {
    const ours = findProgram(tables, prefixOf(project.name), name);
    if (ours === undefined) {
      // A VM has no place for a program that never runs.
      if (docker.deploy?.replicas !== 0) differences.push(`${name} is missing`);
      continue;
    }
    const image = tables.find(
      ({ format, declaration }) => format.kind === "image" && declaration.name === ours.image,
    )?.values;
    if (image?.["build"] === undefined)
      compare(`${name}.image`, withTag(String(image?.["source"])), withTag(`docker://${docker.image}`));
    if (docker.build !== undefined) compare(`${name}.build`, image?.["build"] !== undefined, true);
    compare(`${name}.command`, ours.command ?? [], docker.command ?? []);
    compare(
      `${name}.entrypoint`,
      ours.entrypoint ?? [],
      docker.entrypoint?.length === 0 ? [""] : (docker.entrypoint ?? []),
    );
    const variables = new Set(
      Object.entries(docker.environment).flatMap(([key, value]) => (value === null ? [] : `${key}=${value}`)),
    );
    compare(
      `${name}.environment`,
      [...ours.variables.difference(variables)],
      [...variables.difference(ours.variables)],
    );
    const paths = docker.volumes.map(({ target }) => posix.resolve("/", target));
    if (!isNoted(/time zone is left out|the mount is left out/))
      compare(
        `${name}.volumes`,
        paths.filter((path) => ours.paths.has(path)),
        paths,
      );
  }
  const ports = new Set(
    Object.values(project.services).flatMap((service) =>
      service.ports.map(({ host_ip: address, published, target, protocol }) =>
        portText(address.replace(/^::1$/, "127.0.0.1"), published.split("-", 1)[0] || "0", `${target}/${protocol}`),
      ),
    ),
  );
  const published = new Set(tables.flatMap(portsOf));
  const missing = isNoted(/the port is left out|nothing is published/) ? [] : [...ports.difference(published)];
  compare("ports", [...published.difference(ports)], missing);
  return differences;
}

function withTag(image: string): string {
  return image.replace(/:latest$/, "");
}

function portText(address: string, hostPort: string, target: string): string {
  return `${address}:${hostPort}:${target.replace(/\/tcp$/, "")}`;
}

function portsOf({ format, values }: Table): readonly string[] {
  const { publish = [], port = [] } = values as Partial<Record<string, readonly string[]>>;
  if (format.kind !== "service") return publish;
  return publish.map((text, index) => `${text.replace(/\/udp$/, "")}:${port[index]?.split(":")[1]}`);
}

function findProgram(tables: readonly Table[], prefix: string, service: string) {
  const machines = tables.filter(({ format }) => ["group", "vm", "job"].includes(format.kind));
  const own = machines.find(({ declaration }) => declaration.name === objectName(prefix, service));
  const name = own === undefined ? programName(service) : MAIN_PROGRAM;
  const draftOf = ({ values }: Table): VmDraft => values;
  const table = own ?? machines.find((each) => draftOf(each).programs?.some((program) => program.name === name));
  if (table === undefined) return undefined;
  const { environment = [], files = [], programs = [], ...main } = draftOf(table);
  const { image, command, entrypoint, volumes = [], tmpfs = [] } = programs.find((each) => each.name === name) ?? main;
  const ofProgram = (items: readonly string[]): readonly string[] =>
    items
      .map((item) => splitProgram({ programs }, item))
      .flatMap(({ program, item }) => (program === name ? item : []));
  const paths = [
    ...volumes.map((each) => each.split(":")[1]),
    ...tmpfs.map((each) => each.split(":")[0]),
    ...ofProgram(files.map(({ path }) => path)),
  ];
  return { image, command, entrypoint, variables: new Set(ofProgram(environment)), paths: new Set(paths) };
}
