/**
 * Reads the settings of Docker's engine for registries, so that an image arrives wherever `docker pull` works: its
 * `daemon.json`, and the folders `certs.d`, which Podman has too. Source: the package `registry` of moby/moby.
 */
import { lookup } from "node:dns/promises";
import { readdir, readFile } from "node:fs/promises";
import { BlockList, isIP } from "node:net";
import { join } from "node:path";
import { createSecureContext } from "node:tls";
import * as z from "zod/mini";
import { BlixardError, messageOf, unlessThrown } from "#base/errors.ts";
import { omittable, parseJson } from "#base/json.ts";
import { type Environment, homeDirectory } from "#config/paths.ts";
import { hostOf, type TlsSettings } from "../download/http-get.ts";

export interface EngineSettings {
  /** They stand in for Docker Hub only. */
  readonly mirrors: readonly URL[];
  /** Hosts with their ports, and ranges of addresses. */
  readonly insecureRegistries: readonly string[];
}

const texts = omittable(z.array(z.string()));
const daemonSchema = z.object({ "registry-mirrors": texts, "insecure-registries": texts });

/** Those of Docker Desktop, of a rootless engine, of the usual one and of Ubuntu's snap. */
function engineFolders(environment: Environment): readonly string[] {
  const desktop = join(homeDirectory(environment), ".docker");
  return [desktop, join(configHome(environment), "docker"), "/etc/docker", "/var/snap/docker/current/config"];
}

function configHome(environment: Environment): string {
  return environment["XDG_CONFIG_HOME"] || join(homeDirectory(environment), ".config");
}

/** The first file that this user can read counts. @throws BlixardError FILE_UNUSABLE */
export async function readEngineSettings(environment: Environment): Promise<EngineSettings> {
  for (const folder of engineFolders(environment)) {
    const path = join(folder, "daemon.json");
    const json = (await readFile(path, "utf8").catch(() => undefined))?.trim();
    if (json === undefined) continue;
    const settings = parseJson(daemonSchema, json || "{}", (problem) => unusable(path, problem));
    const mirrors = (settings["registry-mirrors"] ?? []).map((address) => {
      const url = URL.parse(address);
      if (url !== null && /^https?:$/.test(url.protocol)) return url;
      throw unusable(path, "a mirror does not begin with https:// or http://");
    });
    return { mirrors, insecureRegistries: settings["insecure-registries"] ?? [] };
  }
  return { mirrors: [], insecureRegistries: [] };
}

/** Returns whether the registry may have any certificate, or none. @param host with its port, if the name has one */
export async function isInsecure({ insecureRegistries }: EngineSettings, host: string): Promise<boolean> {
  const ranges = new BlockList();
  for (const entry of insecureRegistries) {
    if (entry.replace(/^https?:\/\//i, "") === host) return true;
    const [, address = "", bits] = /^(.+)\/(\d{1,3})$/.exec(entry) ?? [];
    if (isIP(address) !== 0 && Number(bits) <= (isIP(address) === 6 ? 128 : 32))
      ranges.addSubnet(address, Number(bits), familyOf(address));
  }
  if (ranges.rules.length === 0) return false;
  // Behind a proxy, the name may not resolve here.
  const addresses = await lookup(hostOf(new URL(`https://${host}`)), { all: true }).catch(() => []);
  return addresses.some(({ address }) => ranges.check(address, familyOf(address)));
}

function familyOf(address: string): "ipv4" | "ipv6" {
  return isIP(address) === 6 ? "ipv6" : "ipv4";
}

/** `*.crt` are authorities, and `NAME.cert` with `NAME.key` identifies the client. @throws BlixardError FILE_UNUSABLE */
export async function readCertificates(host: string, environment: Environment): Promise<TlsSettings> {
  const podman = [join(configHome(environment), "containers"), "/etc/containers"];
  // Windows allows no colon in the name of a folder.
  const own = join("certs.d", process.platform === "win32" ? host.replaceAll(":", "") : host);
  const paths: string[] = [];
  for (const folder of [...engineFolders(environment), ...podman].map((each) => join(each, own)))
    paths.push(...(await readdir(folder).catch((): string[] => [])).toSorted().map((name) => join(folder, name)));
  const read = (path: string): Promise<string> =>
    readFile(path, "utf8").catch((error: unknown) => Promise.reject(unusable(path, messageOf(error))));
  const client = paths.find((path) => path.endsWith(".cert"));
  const authorities = await Promise.all(paths.filter((path) => path.endsWith(".crt")).map(read));
  if (client === undefined) return { authorities };
  const pair = { cert: await read(client), key: await read(client.replace(/cert$/, "key")) };
  if (unlessThrown(() => createSecureContext(pair)) === undefined)
    throw unusable(client, "it and its key are not a pair in the format PEM");
  return { authorities, client: pair };
}

function unusable(path: string, problem: string): BlixardError {
  return new BlixardError("FILE_UNUSABLE", `${path} cannot be used: ${problem}`, {
    hint: "Blixard reaches registries with Docker's settings. Correct the file, and let your user read it.",
  });
}
