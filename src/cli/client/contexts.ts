/**
 * The clusters that the user has logged in to, each with its certificate:
 *
 *   ~/.config/blixard/current-context      the name of the one that commands call
 *   ~/.config/blixard/contexts/<name>/     context.json, user.pem, user-authorities.pem
 *   ~/.config/blixard/projects/<name>      the project that commands use in this context
 *
 * `local` always exists: it is the node on this machine.
 */
import { readFileSync } from "node:fs";
import { mkdir, readdir, rm, writeFile } from "node:fs/promises";
import { isAbsolute, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { systemCodeOf, unlessMissing } from "#base/system-error.ts";
import { type Environment, homeDirectory } from "#config/paths.ts";
import { replaceLinkedFile } from "#process/durable-file.ts";
import {
  readIntactTrustMaterial,
  trustFilesIn,
  type TrustMaterial,
  writeTrustMaterial,
} from "#trust/trust-material.ts";
import { usageError } from "../usage-error.ts";

export const LOCAL_CONTEXT = "local";

export interface ClusterContext {
  readonly name: string;
  readonly clusterId: string;
  readonly clusterName: string;
  readonly userName: string;
  /** `host:port` of each server. The first one that responds is used. */
  readonly servers: readonly string[];
  /** The address that the user gave. Default: the first of `servers`. */
  readonly loginServer?: string;
  /** Fingerprints of the keys of removed servers. */
  readonly refusedKeys?: readonly string[];
}

/** The files of a context together are smaller than this. */
const CONTEXT_BYTES = 64 * 1024;

const NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/;

export function parseContextName(text: string): string {
  if (NAME.test(text)) return text;
  return usageError(
    `"${text.slice(0, 80)}" is not a name for a context`,
    "Use 1 to 63 lower-case letters, digits, '.', '_' and '-', starting with a letter or a digit.",
  );
}

export function openContextFiles(environment: Environment) {
  const directory = configDirectory(environment);
  const currentFile = join(directory, "current-context");
  const directoryOf = (name: string): string => join(directory, "contexts", name);
  const projectFileOf = (name: string): string => join(directory, "projects", name);

  /** @throws BlixardError CONTEXT_NOT_FOUND */
  async function read(name: string): Promise<ClusterContext> {
    const text = NAME.test(name) ? readOptional(join(directoryOf(name), "context.json")) : undefined;
    const context = text === undefined ? undefined : parseContext(name, text);
    if (context !== undefined) return context;
    throw new BlixardError("CONTEXT_NOT_FOUND", `there is no context ${name}`, {
      hint: "`blixard context list` shows all contexts; `blixard login TOKEN@HOST:PORT` adds one.",
    });
  }

  async function writeContext({ name, ...content }: ClusterContext): Promise<void> {
    await replaceLinkedFile(join(directoryOf(name), "context.json"), `${JSON.stringify(content, null, 2)}\n`);
  }

  async function list(): Promise<readonly ClusterContext[]> {
    const names = (await unlessMissing(readdir(join(directory, "contexts")))) ?? [];
    const found = await Promise.allSettled(names.sort().map(read));
    return found.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  }

  return {
    list,
    read,
    async readTrust(name: string) {
      const trust = await readIntactTrustMaterial(trustFilesIn(directoryOf(name), "user"));
      if (trust !== undefined) return trust;
      throw new BlixardError("CONTEXT_NOT_FOUND", `the context ${name} has no valid certificate`, {
        hint: "Log in again: `blixard login TOKEN@HOST:PORT`.",
      });
    },
    /** Fails if no context can be stored. */
    async checkSpace() {
      const folder = join(directory, "contexts");
      const probe = join(folder, ".probe");
      await mkdir(folder, { recursive: true, mode: 0o700 });
      try {
        await writeFile(probe, " ".repeat(CONTEXT_BYTES), { mode: 0o600 });
      } finally {
        await rm(probe, { force: true });
      }
    },
    async write(context: ClusterContext, trust: TrustMaterial) {
      const own = directoryOf(context.name);
      await mkdir(own, { recursive: true, mode: 0o700 });
      await writeTrustMaterial(trustFilesIn(own, "user"), trust);
      await writeContext(context);
    },
    /**
     * Replaces the list of servers. The address of the login stays at its end, because it may be the only one that this
     * machine can reach from some networks. Resolves with the new list.
     * @param refusedKeys they replace the stored ones, unless there are none: only servers know them
     */
    async setServers(
      { name, clusterId }: Pick<ClusterContext, "name" | "clusterId">,
      present: readonly string[],
      refusedKeys: readonly string[] = [],
    ) {
      const context = await read(name);
      // The user has logged in to another cluster under this name while the command ran.
      if (context.clusterId !== clusterId) return present;
      const { loginServer = context.servers[0] ?? "" } = context;
      const servers = [...new Set([...present, loginServer])];
      const hasNewKeys = refusedKeys.length > 0 && refusedKeys.join() !== context.refusedKeys?.join();
      if (hasNewKeys || servers.join() !== context.servers.join())
        await writeContext({ ...context, servers, loginServer, ...(hasNewKeys ? { refusedKeys } : {}) });
      return servers;
    },
    async remove(name: string) {
      await read(name);
      await rm(directoryOf(name), { recursive: true });
      await rm(projectFileOf(name), { force: true });
      if (readOptional(currentFile)?.trim() === name) await clearSetting(currentFile);
    },
    projectOf: (name: string) => readOptional(projectFileOf(name))?.trim() || undefined,
    async useProject(name: string, project: string | undefined) {
      if (project === undefined) return clearSetting(projectFileOf(name));
      await mkdir(join(directory, "projects"), { recursive: true, mode: 0o700 });
      await replaceLinkedFile(projectFileOf(name), `${project}\n`);
    },
    current: async () => readOptional(currentFile)?.trim() || LOCAL_CONTEXT,
    async use(name: string) {
      if (name === LOCAL_CONTEXT) return clearSetting(currentFile);
      await read(name);
      await replaceLinkedFile(currentFile, `${name}\n`);
    },
  };
}

async function clearSetting(path: string): Promise<void> {
  if (readOptional(path) !== undefined) await replaceLinkedFile(path, "");
}

/** `$XDG_CONFIG_HOME/blixard`, else `~/.config/blixard`, on every system. */
function configDirectory(environment: Environment): string {
  const base = environment["XDG_CONFIG_HOME"] ?? "";
  return join(isAbsolute(base) ? base : join(homeDirectory(environment), ".config"), "blixard");
}

function parseContext(name: string, text: string): ClusterContext | undefined {
  try {
    const value = JSON.parse(text) as Readonly<Record<string, unknown>>;
    const { clusterId, clusterName, userName, servers, loginServer = "", refusedKeys = [] } = value;
    const areTexts = [clusterId, clusterName, userName, loginServer].every((each) => typeof each === "string");
    if (!areTexts || !isTextList(servers) || !isTextList(refusedKeys)) return undefined;
    return { name, servers, ...(value as Pick<ClusterContext, "clusterId" | "clusterName" | "userName">) };
  } catch {
    return undefined;
  }
}

function isTextList(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.every((each) => typeof each === "string");
}

/** Reads synchronously, because every command reads a context, and `node:fs/promises` is slow to load. */
function readOptional(path: string): string | undefined {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    if (systemCodeOf(error) === "ENOENT") return undefined;
    throw error;
  }
}

export const CREDENTIAL_VARIABLE = "BLIXARD_CREDENTIAL";

/** Finds the variable that overrides `blixard context use`. It has no context if it has an address of its own. */
export function findOverride(environment: Environment) {
  const overrides = [
    // It comes first, so that a pipeline never acts with the wider rights of a login or a node on its runner.
    { variable: CREDENTIAL_VARIABLE, context: undefined },
    { variable: "BLIXARD_CONTEXT", context: environment["BLIXARD_CONTEXT"] },
    { variable: "BLIXARD_ENDPOINT", context: undefined },
    { variable: "BLIXARD_DATA_DIR", context: LOCAL_CONTEXT },
    { variable: "BLIXARD_NODE__DATA_DIR", context: LOCAL_CONTEXT },
  ];
  return overrides.find(({ variable }) => environment[variable] !== undefined);
}

/** Describes which cluster commands will call, after the current context was changed. */
export function describeTarget(current: string, environment: Environment): string {
  const override = findOverride(environment);
  if (override === undefined || override.context === current) return `commands use the context ${current} from now on`;
  return `${override.variable} is set, so commands in this shell do not call ${current}. Unset it, or use --context ${current}.`;
}
