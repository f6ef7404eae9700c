/** Compares the tables of a conversion, or a cluster, with the output of `docker-compose config`. */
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
  scale: z.number().optional(),
  healthcheck: z.object({ test: words, disable: z.boolean().optional() }).optional(),
  depends_on: z.record(z.string(), z.object({ condition: z.string() })).default({}),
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
  volumes: z.array(z.object({ type: z.string(), source: z.string().optional(), target: z.string() })).default([]),
});
const projectSchema = z.object({ name: z.string(), services: z.record(z.string(), serviceSchema) });
export type DockerProject = z.infer<typeof projectSchema>;

/** Undefined: Docker has refused the file, or it has no service. */
export function parseDockerProject(output: string): DockerProject | undefined {
  // The output is a Compose file again, so it has `$$` for each `$`.
  const project = output === "" ? undefined : projectSchema.parse(JSON.parse(output.replaceAll("$$", "$")));
  return Object.keys(project?.services ?? {}).length === 0 ? undefined : project;
}

/** One service, as the tables of a conversion or a cluster have it. */
export interface Program {
  /** `docker://NAME`, or `build`. */
  readonly source: string;
  readonly command: readonly string[] | undefined;
  readonly entrypoint: readonly string[] | undefined;
  readonly variables: ReadonlySet<string>;
  /** It has a mount at each of these. */
  readonly paths: ReadonlySet<string>;
}

export interface Deployment {
  programOf(service: string): Program | undefined;
  /** See `portText`. */
  readonly ports: ReadonlySet<string>;
}

export function differenceOf(what: string, ours: unknown, docker: unknown): readonly string[] {
  const text = `${what} is ${JSON.stringify(ours)}, and in Docker ${JSON.stringify(docker)}`;
  return isDeepStrictEqual(ours, docker) ? [] : [text];
}

/** @param notes of the conversion. A port or a mount may be missing if one of them says so. */
export function findDifferences(
  project: DockerProject,
  deployment: Deployment,
  notes: readonly string[],
): readonly string[] {
  const isNoted = (pattern: RegExp): boolean => notes.some((note) => pattern.test(note));
  const differences: string[] = [];
  const compare = (what: string, ours: unknown, docker: unknown): void =>
    void differences.push(...differenceOf(what, ours, docker));
  for (const [name, docker] of Object.entries(project.services)) {
    const ours = deployment.programOf(name);
    if (ours === undefined) {
      // A VM has no place for a program that never runs.
      if (docker.deploy?.replicas !== 0) differences.push(`${name} is missing`);
      continue;
    }
    if (ours.source !== "build") compare(`${name}.image`, withTag(ours.source), withTag(`docker://${docker.image}`));
    if (docker.build !== undefined) compare(`${name}.build`, ours.source === "build", true);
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
    Object.entries(project.services)
      .filter(([name]) => deployment.programOf(name) !== undefined)
      .flatMap(([, service]) => service.ports)
      .map(({ host_ip: address, published, target, protocol }) =>
        portText(address.replace(/^::1$/, "127.0.0.1"), published.split("-", 1)[0] || "0", `${target}/${protocol}`),
      ),
  );
  const missing = isNoted(/the port is left out|nothing is published/) ? [] : [...ports.difference(deployment.ports)];
  compare("ports", [...deployment.ports.difference(ports)], missing);
  return differences;
}

export function deploymentOfTables({ name }: DockerProject, tables: readonly Table[]): Deployment {
  return {
    programOf: (service) => findProgram(tables, prefixOf(name), service),
    ports: new Set(tables.flatMap(portsOf)),
  };
}

function withTag(image: string): string {
  return image.replace(/:latest$/, "");
}

export function portText(address: string, hostPort: string, target: string): string {
  return `${address}:${hostPort}:${target.replace(/\/tcp$/, "")}`;
}

function portsOf({ format, values }: Table): readonly string[] {
  const { publish = [], port = [] } = values as Partial<Record<string, readonly string[]>>;
  if (format.kind !== "service") return publish;
  return publish.map((text, index) => `${text.replace(/\/udp$/, "")}:${port[index]?.split(":")[1]}`);
}

function findProgram(tables: readonly Table[], prefix: string, service: string): Program | undefined {
  const machines = tables.filter(({ format }) => ["group", "vm", "job"].includes(format.kind));
  const own = machines.find(({ declaration }) => declaration.name === objectName(prefix, service));
  const name = own === undefined ? programName(service) : MAIN_PROGRAM;
  const draftOf = ({ values }: Table): VmDraft => values;
  const table = own ?? machines.find((each) => draftOf(each).programs?.some((program) => program.name === name));
  if (table === undefined) return undefined;
  const program = programIn(draftOf(table), name);
  const image = tables.find(({ format, declaration }) => format.kind === "image" && declaration.name === program.image);
  return { ...program, source: image?.values["build"] === undefined ? String(image?.values["source"]) : "build" };
}

/** @param name that of the program in the VM */
export function programIn(
  vm: Pick<VmDraft, "image" | "command" | "entrypoint" | "environment" | "files" | "programs" | "volumes" | "tmpfs">,
  name: string,
) {
  const { environment = [], files = [], programs = [], ...main } = vm;
  const { image, command, entrypoint, volumes = [], tmpfs = [] } = programs.find((each) => each.name === name) ?? main;
  const ofProgram = (items: readonly string[]): readonly string[] =>
    items
      .map((item) => splitProgram({ programs }, item))
      .flatMap(({ program, item }) => (program === name ? item : []));
  const paths = [
    ...volumes.map((each) => each.split(":")[1] ?? ""),
    ...tmpfs.map((each) => each.split(":")[0] ?? ""),
    ...ofProgram(files.map(({ path }) => path)),
  ];
  return { image, command, entrypoint, volumes, variables: new Set(ofProgram(environment)), paths: new Set(paths) };
}
