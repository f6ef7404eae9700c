/** Finds the user's credentials for a registry, where `docker login`, `podman login` and `skopeo login` store them. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { BlixardError, toBlixardError } from "#base/errors.ts";
import { matchJson, omittable, parseJson } from "#base/json.ts";
import { systemCodeOf } from "#base/system-error.ts";
import { type Environment, homeDirectory } from "#config/paths.ts";
import { askHelper, type RegistryCredentials } from "./credential-helper.ts";
import { type ContainerImageName, isDockerHub } from "./image-name.ts";
import * as z from "zod/mini";

export interface FoundCredentials {
  readonly credentials: RegistryCredentials | undefined;
  /** The file names this program for the credentials, and it was asked. */
  readonly helper: string | undefined;
  /** DOCKER_AUTH_CONFIG is set, but was ignored. */
  readonly isVariableInvalid?: boolean;
}

const text = omittable(z.string());
const entrySchema = z.object({ auth: text, username: text, password: text, identitytoken: text });
const fileSchema = z.object({
  auths: omittable(z.record(z.string(), omittable(entrySchema))),
  credHelpers: omittable(z.record(z.string(), text)),
  credsStore: text,
});
type AuthEntry = z.output<typeof entrySchema>;
type AuthFile = z.output<typeof fileSchema>;

/**
 * @param file given by the user; undefined: DOCKER_AUTH_CONFIG, and then the usual places
 * @throws BlixardError FILE_UNUSABLE if the file is invalid, or if the given one does not exist
 */
export async function findCredentials(
  image: ContainerImageName,
  file: string | undefined,
  environment: Environment,
): Promise<FoundCredentials> {
  const variable = (file === undefined && environment["DOCKER_AUTH_CONFIG"]?.trim()) || "{}";
  // Docker goes on without it too, and the image may be public.
  const ofVariable = matchJson(fileSchema, variable);
  const paths = file === undefined ? usualFiles(environment) : [file];
  const readers = [async () => ofVariable ?? {}, ...paths.map((path) => () => readAuthFile(path, file !== undefined))];
  let found: FoundCredentials = { credentials: undefined, helper: undefined };
  for (const read of readers) {
    const { credentials, helper } = await findInFile(await read(), image, environment);
    found = { credentials, helper: credentials === undefined ? (found.helper ?? helper) : helper };
    if (credentials !== undefined) break;
  }
  return { ...found, isVariableInvalid: ofVariable === undefined };
}

/** As in Docker, a helper comes before an entry, which an earlier `docker login` may have left with an expired token. */
async function findInFile(
  content: AuthFile,
  image: ContainerImageName,
  environment: Environment,
): Promise<FoundCredentials> {
  const helpers = new Map(Object.entries(content.credHelpers ?? {}).map(([key, name]) => [normalizeKey(key), name]));
  const own = helpers.get(normalizeKey(image.registry));
  const helper = (own ?? content.credsStore) || undefined;
  const credentials = helper === undefined ? undefined : await askHelper(helper, image.registry, environment);
  // Podman ignores `credsStore`, and a file is often copied to a machine that lacks that program.
  return { credentials: credentials ?? (own ? undefined : findEntry(content, image)), helper };
}

function usualFiles(environment: Environment): readonly string[] {
  const { REGISTRY_AUTH_FILE: own, XDG_RUNTIME_DIR: runtime, XDG_CONFIG_HOME, DOCKER_CONFIG } = environment;
  if (own) return [own];
  const home = homeDirectory(environment);
  return [
    ...(runtime ? [join(runtime, "containers", "auth.json")] : []),
    join(XDG_CONFIG_HOME || join(home, ".config"), "containers", "auth.json"),
    join(DOCKER_CONFIG || join(home, ".docker"), "config.json"),
  ];
}

async function readAuthFile(path: string, isRequired: boolean): Promise<AuthFile> {
  const unusable = (problem: string): BlixardError =>
    new BlixardError("FILE_UNUSABLE", `the credentials in ${path} cannot be read: ${problem}`, {
      hint: "Check the file, or log in again, for example with `docker login`.",
    });
  const json = await readFile(path, "utf8").catch((error: unknown) => {
    const isAbsent = systemCodeOf(error) === "ENOENT";
    if (isAbsent && !isRequired) return "";
    throw unusable(isAbsent ? "the file does not exist" : toBlixardError(error).message);
  });
  // Docker accepts an empty file.
  return json.trim() === "" ? {} : (parseJson(omittable(fileSchema), json.trim(), unusable) ?? {});
}

/** The most specific entry counts: podman stores credentials for a repository or a part of its path too. */
function findEntry({ auths = {} }: AuthFile, image: ContainerImageName): RegistryCredentials | undefined {
  const entries = new Map(Object.entries(auths).map(([key, entry]) => [normalizeKey(key), entry]));
  const registry = normalizeKey(image.registry);
  const parts = image.repository.split("/");
  for (let length = parts.length; length >= 0; length--) {
    const entry = entries.get([registry, ...parts.slice(0, length)].join("/"));
    const credentials = entry === undefined ? undefined : decodeEntry(entry);
    if (credentials !== undefined) return credentials;
  }
  return undefined;
}

/** Docker writes `https://index.docker.io/v1/` for its own registry, and some tools add a scheme or a path to others. */
function normalizeKey(key: string): string {
  const name = key.replace(/^https?:\/\//, "").replace(/(?:\/v[12])?\/*$/, "");
  const [host = "", ...path] = name.split("/");
  return [isDockerHub(host) ? "docker.io" : host, ...path].join("/");
}

function decodeEntry({ auth = "", identitytoken, ...entry }: AuthEntry): RegistryCredentials | undefined {
  const [, username = entry.username ?? "", password = entry.password ?? ""] =
    /^([^:]*):(.*)$/s.exec(Buffer.from(auth, "base64").toString("utf8")) ?? [];
  const identityToken = identitytoken || undefined;
  return username === "" && identityToken === undefined ? undefined : { username, password, identityToken };
}
