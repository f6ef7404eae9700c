/**
 * Finds the node to call. Options override the environment, which overrides `blixard context use`:
 *
 *   --endpoint     a socket or an address
 *   --data-dir     a node of this machine: data directory → run directory → `endpoints.json`
 *   --context      a cluster that was logged in to; `local` is the node of this machine
 *   --project      for all requests; a context can remember one
 *
 * A pipeline has a whole login in BLIXARD_CREDENTIAL, and needs none of these.
 */
import { X509Certificate } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { chmod, readFile, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { BlixardError, messageOf } from "#base/errors.ts";
import { Secret } from "#base/secret.ts";
import { MAXIMUM_SOCKET_PATH_BYTES } from "#base/socket-path.ts";
import { systemCodeOf } from "#base/system-error.ts";
import {
  currentUserId,
  defaultDataDirectory,
  ENDPOINTS_FILE,
  type Environment,
  findConfigFile,
  NODE_FILE,
  runDirectoryCandidates,
} from "#config/paths.ts";
import { checkRunDirectory, checkRuntimeBase } from "#config/run-directory.ts";
import { fingerprintOf } from "#trust/key-pair.ts";
import type { TrustMaterial } from "#trust/trust-material.ts";
import { usageError } from "../usage-error.ts";
import type { ClusterServers } from "./cluster-socket.ts";
import { CREDENTIAL_VARIABLE, findOverride, LOCAL_CONTEXT, openContextFiles } from "./contexts.ts";

export type NodeAddress = Endpoint & {
  /** The project of requests that name none. Without it, the node chooses the caller's default. */
  readonly project?: string;
};

type Endpoint =
  | { readonly kind: "unix"; readonly path: string }
  | { readonly kind: "tcp"; readonly url: string; readonly token: Secret | undefined }
  | ({ readonly kind: "cluster" } & ClusterServers & Partial<Login>);

interface Login {
  /** The certificate is stored in this context. */
  readonly context: string;
  /** Stores the present servers for later commands. Resolves with the list to use. */
  readonly saveServers: (servers: readonly string[], refusedKeys: readonly string[]) => Promise<readonly string[]>;
}

/** A single word that is valid in a header. */
const TOKEN = /^[\x21-\x7e]+$/;

/** Options of the command line. */
export interface NodeTarget {
  /** `unix:PATH` or `http://host:port`. */
  readonly endpoint?: string | undefined;
  readonly dataDir?: string | undefined;
  /** File with the token for calls over TCP. */
  readonly tokenFile?: string | undefined;
  readonly context?: string | undefined;
  readonly project?: string | undefined;
}

export interface FindNodeHost {
  readonly environment: Environment;
  readonly workingDirectory: string;
  readonly userId?: number;
}

/** A node has run with this data directory, so it may be restarting. */
export class StoppedNodeError extends BlixardError {}

type Warn = (message: string) => Promise<void>;

/** @throws BlixardError USAGE, NODE_UNREACHABLE, CONTEXT_NOT_FOUND */
export async function findNode(target: NodeTarget, host: FindNodeHost, warn?: Warn): Promise<NodeAddress> {
  const { environment } = host;
  const context = await chooseContext(target, environment);
  const address = await (context === undefined
    ? findEndpoint(target, host, warn)
    : findContext(context, target, host, warn));
  const remembered = (): string | undefined =>
    context === undefined ? undefined : openContextFiles(environment).projectOf(context);
  const project = target.project ?? readVariable(environment, "BLIXARD_PROJECT") ?? remembered();
  return project === undefined ? address : { ...address, project };
}

/** Returns undefined if the user has given an endpoint or a credential instead. */
async function chooseContext(target: NodeTarget, environment: Environment): Promise<string | undefined> {
  if (target.context !== undefined && (target.endpoint ?? target.dataDir) !== undefined) {
    usageError("--context cannot be combined with --endpoint or --data-dir", "Each of them says which node to call.");
  }
  if (target.context !== undefined) return target.context;
  if (target.endpoint !== undefined) return undefined;
  if (target.dataDir !== undefined) return LOCAL_CONTEXT;
  const override = findOverride(environment);
  if (override === undefined) return openContextFiles(environment).current();
  // This refuses an empty value.
  readVariable(environment, override.variable);
  return override.context;
}

async function findContext(name: string, target: NodeTarget, host: FindNodeHost, warn?: Warn): Promise<NodeAddress> {
  if (name === LOCAL_CONTEXT) return findByDataDirectory(target, host);
  const files = openContextFiles(host.environment);
  const { clusterId, servers, refusedKeys } = await files.read(name);
  const trust = await files.readTrust(name);
  const saveServers: Login["saveServers"] = (present, keys) => files.setServers({ name, clusterId }, present, keys);
  async function saveTrust(moved: TrustMaterial): Promise<void> {
    const fingerprint = fingerprintOf(new X509Certificate(moved.authoritiesPem).publicKey);
    // With only a mark on its authority, the login keeps its certificate, and the user has nothing to check.
    const tell = moved.certificatePem === trust.certificatePem ? undefined : warn;
    const news = `the cluster has replaced its certificate authority by ${fingerprint}`;
    try {
      const context = await files.read(name);
      // The user may have logged in to another cluster under this name while the command ran.
      if (context.clusterId === clusterId) await files.write(context, moved);
      await tell?.(`${news}; context ${name} now trusts only that one`);
    } catch {
      await tell?.(`${news}, but context ${name} could not be saved, so it still trusts the old one`);
    }
  }
  return { kind: "cluster", context: name, saveServers, saveTrust, clusterId, servers, refusedKeys, trust };
}

function dataDirectoryOf(environment: Environment): string | undefined {
  return readVariable(environment, "BLIXARD_DATA_DIR") ?? readVariable(environment, "BLIXARD_NODE__DATA_DIR");
}

async function findEndpoint(target: NodeTarget, host: FindNodeHost, warn?: Warn): Promise<NodeAddress> {
  const credential = target.endpoint === undefined ? host.environment[CREDENTIAL_VARIABLE] : undefined;
  if (credential !== undefined) {
    const { readCredential } = await import("./read-credential.ts");
    return { kind: "cluster", ...(await readCredential(credential, CREDENTIAL_VARIABLE, Date.now(), warn)) };
  }
  const endpoint = target.endpoint ?? host.environment["BLIXARD_ENDPOINT"] ?? "";
  const token = await readToken(target, host, warn);
  const unixPath = /^unix:(?:\/\/)?(.+)$/.exec(endpoint)?.[1];
  if (unixPath !== undefined) return { kind: "unix", path: requireSocketPath(resolve(unixPath)) };
  const url = URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  if (url?.protocol === "http:" && url.username === "" && url.pathname === "/" && url.search === "") {
    return { kind: "tcp", url: url.origin, token };
  }
  return usageError(
    "--endpoint is neither unix:PATH nor http://HOST:PORT",
    "For example: --endpoint http://127.0.0.1:7001",
  );
}

/** A connection to a longer path would never end. */
function requireSocketPath(path: string): string {
  if (Buffer.byteLength(path) <= MAXIMUM_SOCKET_PATH_BYTES) return path;
  return usageError(
    `the path of --endpoint has more than ${MAXIMUM_SOCKET_PATH_BYTES} bytes, so no socket can have it`,
    "Use the path that `blixard node run` prints.",
  );
}

async function readToken(target: NodeTarget, host: FindNodeHost, warn: Warn | undefined): Promise<Secret | undefined> {
  const file = target.tokenFile ?? readVariable(host.environment, "BLIXARD_TOKEN_FILE");
  if (file === undefined) return undefined;
  let text: string;
  try {
    text = (await readFile(file, "utf8")).trim();
    const status = await stat(file);
    // Pipes and similar files cannot be read twice.
    if (status.isFile() && (status.mode & 0o004) !== 0) {
      await chmod(file, 0o600);
      await warn?.(`other users could read the token file ${file}; now only its owner can`);
    }
  } catch (error) {
    return usageError(
      `the token file ${file} cannot be used: ${messageOf(error)}`,
      `Only its owner may have access: \`chmod 600 ${file}\`.`,
    );
  }
  // The content is never shown, because it may contain a token.
  if (TOKEN.test(text)) return new Secret(text);
  return usageError(
    `the token file ${file} must contain one token and nothing else`,
    "Remove all other lines, and comments.",
  );
}

async function findByDataDirectory(target: NodeTarget, host: FindNodeHost): Promise<NodeAddress> {
  if (process.platform !== "linux")
    throw new BlixardError("NODE_UNREACHABLE", "no cluster is chosen, and a node of its own would need Linux", {
      hint: "Run `blixard login TOKEN@HOST:PORT`, or choose an earlier login with `blixard context use`. A pipeline sets BLIXARD_CREDENTIAL.",
    });
  const userId = host.userId ?? currentUserId();
  const { environment, workingDirectory } = host;
  const given = target.dataDir ?? dataDirectoryOf(environment);
  let dataDirectory =
    given === undefined
      ? defaultDataDirectory({ isRoot: userId === 0, workingDirectory })
      : resolve(workingDirectory, given);
  let socket = findSocket(dataDirectory, environment, userId);
  if (socket === undefined && given === undefined) {
    // The configuration is read only now, because that takes time.
    const { dataDir = dataDirectory, runDir } = await readConfiguredDirectories(environment, userId);
    dataDirectory = dataDir;
    socket = findSocket(dataDirectory, { BLIXARD_NODE__RUN_DIR: runDir, ...environment }, userId);
  }
  if (socket !== undefined) return { kind: "unix", path: socket };
  checkRuntimeBase(environment, userId);
  const Failure = existsSync(join(dataDirectory, NODE_FILE)) ? StoppedNodeError : BlixardError;
  throw new Failure("NODE_UNREACHABLE", `no node is running with the data directory ${dataDirectory}`, {
    hint: `Start one with \`blixard node run --data-dir ${dataDirectory}\`, or say where it is with --data-dir or --endpoint. To use another machine's cluster: \`blixard login TOKEN@HOST:PORT\`.`,
  });
}

/** Reads only these keys, because others may need variables that only the node has. The user may lack access. */
async function readConfiguredDirectories(environment: Environment, userId: number) {
  const file = findConfigFile(environment, userId);
  const text = file === undefined ? undefined : await readFile(file, "utf8").catch(() => undefined);
  if (file === undefined || text === undefined) return {};
  const { parseTomlDocument } = await import("#config/toml-document.ts");
  const section = parseTomlDocument(file, text).root.entries.get("node")?.node;
  const read = (key: string): string | undefined => {
    const value = section?.kind === "table" ? section.entries.get(key)?.node : undefined;
    return value?.kind === "string" ? resolve(dirname(file), value.value) : undefined;
  };
  return { dataDir: read("data_dir"), runDir: read("run_dir") };
}

function findSocket(dataDirectory: string, environment: Environment, userId: number): string | undefined {
  for (const runDirectory of runDirectoryCandidates(dataDirectory, environment, userId)) {
    checkRunDirectory(runDirectory, userId);
    const socket = readSocket(join(runDirectory, ENDPOINTS_FILE));
    if (socket !== undefined) return socket;
  }
  return undefined;
}

/** Address of the node's socket. Undefined if the file does not exist. */
function readSocket(file: string): string | undefined {
  let content: unknown;
  try {
    content = JSON.parse(readFileSync(file, "utf8"));
  } catch (error) {
    const code = systemCodeOf(error);
    if (code === "ENOENT" || code === "ENOTDIR") return undefined;
    throw new BlixardError("NODE_UNREACHABLE", `${file} cannot be read`, {
      cause: error,
      hint:
        code === "EACCES"
          ? "The node belongs to another user: run this as that user, or with sudo."
          : "Start the node again: it writes this file again.",
    });
  }
  const api: unknown = typeof content === "object" && content !== null && "api" in content ? content.api : undefined;
  const socket: unknown = typeof api === "object" && api !== null && "unix" in api ? api.unix : undefined;
  if (typeof socket === "string" && socket !== "") return socket.replace(/^unix:/, "");
  throw new BlixardError("NODE_UNREACHABLE", `${file} does not say where the node listens`, {
    hint: "Start the node again: it writes this file again.",
  });
}

/** If an empty variable counted as unset, the command would call another cluster. @throws BlixardError USAGE */
function readVariable(environment: Environment, variable: string): string | undefined {
  const value = environment[variable];
  return value === "" ? usageError(`${variable} is empty`, `Give it a value, or \`unset ${variable}\`.`) : value;
}
