/** Requests to one repository of a container registry, with the login that it asks for. Source: OCI distribution specification 1.1. */
import type { IncomingHttpHeaders, IncomingMessage } from "node:http";
import { BlixardError, causeChain } from "#base/errors.ts";
import { matchJson, omittable, parseJson } from "#base/json.ts";
import type { Environment } from "#config/paths.ts";
import { isLoopback } from "#config/proxy.ts";
import {
  followRedirects,
  hostOf,
  httpGet,
  httpGetText,
  readText,
  statusError,
  type TlsSettings,
} from "../download/http-get.ts";
import { RequestFailure } from "../download/retry.ts";
import { findCredentials, type FoundCredentials } from "./credentials.ts";
import { type EngineSettings, isInsecure, readCertificates, readEngineSettings } from "./engine-settings.ts";
import { type ContainerImageName, isDockerHub } from "./image-name.ts";
import * as z from "zod/mini";

export interface RegistryOptions {
  readonly environment: Environment;
  readonly signal: AbortSignal;
  /** File with credentials, instead of those in the usual places. */
  readonly authFile: string | undefined;
  /** HTTP for any registry. Loopback addresses and Docker's `insecure-registries` may always use it. */
  readonly plainHttp: boolean;
}

type Headers = Readonly<Record<string, string>>;

export interface RegistryClient {
  /** @param path below the repository, such as `manifests/latest` */
  addressOf(path: string): URL;
  /** @throws BlixardError DOWNLOAD_FAILED if a retry may help, otherwise DOWNLOAD_REFUSED */
  get(path: string, headers: Headers): Promise<IncomingMessage>;
  /** Resolves with undefined if only GET can say. @throws like `get` */
  head(path: string, headers: Headers): Promise<IncomingHttpHeaders | undefined>;
}

const MAXIMUM_ANSWER_BYTES = 2 ** 20;
/** A mirror may redirect to a registry, and both may ask for a login. */
const MAXIMUM_LOGINS = 3;
/** A registry without HEAD, or a proxy before it, answers with one of these. */
const WITHOUT_HEAD = [400, 403, 405, 501];
const DOCKER_HUB = new URL("https://registry-1.docker.io");

/** The registry has answered that it lacks the image. Docker Hub refuses access instead, if it lacks the repository. */
export class MissingInRegistry extends BlixardError {}

/** As in Docker, Docker Hub is asked only for what none of its mirrors gives. @throws like `findCredentials` */
export async function openRegistry(image: ContainerImageName, options: RegistryOptions): Promise<RegistryClient> {
  const settings = await readEngineSettings(options.environment);
  const isHub = isDockerHub(image.registry);
  const registry = await openEndpoint(image, isHub ? DOCKER_HUB : undefined, settings, options);
  const mirrors = new Map<URL, Promise<RegistryClient>>();
  /** Each failure of a mirror may take a whole timeout. */
  const failed = new Set<URL>();
  async function ask<T>(question: (client: RegistryClient) => Promise<T>): Promise<T> {
    for (const url of isHub ? settings.mirrors.filter((each) => !failed.has(each)) : []) {
      const open = () => openEndpoint({ ...image, registry: url.host }, url, settings, options);
      try {
        return await question(await mirrors.getOrInsertComputed(url, open));
      } catch {
        options.signal.throwIfAborted();
        failed.add(url);
      }
    }
    return question(registry);
  }
  return {
    addressOf: (path) => registry.addressOf(path),
    get: (path, headers) => ask((client) => client.get(path, headers)),
    head: (path, headers) => ask((client) => client.head(path, headers)),
  };
}

/** @param address default: that in the image's name */
async function openEndpoint(
  image: ContainerImageName,
  address: URL | undefined,
  settings: EngineSettings,
  options: RegistryOptions,
): Promise<RegistryClient> {
  const { environment, signal } = options;
  const found = await findCredentials(image, options.authFile, environment);
  const secure = address ?? new URL(`https://${image.registry}`);
  const isListed = await isInsecure(settings, image.registry);
  const tls = {
    ...(await readCertificates(image.registry, environment)),
    ...(isListed && { unverifiedHost: secure.hostname }),
  };
  const isPlain = address === undefined && (await speaksPlainHttp(secure, tls, options));
  const origin = isPlain ? new URL(`http://${image.registry}`) : secure;
  const own: Login = { image, origin, found, options, tls };
  const authorizations = new Map<string, string>();

  const addressOf = (path: string): URL =>
    new URL(`${origin.pathname.replace(/\/+$/, "")}/v2/${image.repository}/${path}`, origin);
  const loginAt = async (url: URL): Promise<Login> => (url.origin === origin.origin ? own : findOtherLogin(url, own));

  async function request(path: string, headers: Headers, isHead: boolean): Promise<IncomingMessage> {
    const passed = isHead ? WITHOUT_HEAD : [416];
    const accepts = [401, 403, 404, 429, ...(isHead ? WITHOUT_HEAD : [])];
    const send = () =>
      followRedirects(addressOf(path), { headers, authorizations, environment, signal, accepts, tls, isHead });
    let { response, url } = await send();
    // Tokens are valid for a few minutes only, so a long download needs several.
    const asked = new Set<string>();
    while (response.statusCode === 401 && !asked.has(url.origin) && asked.size < MAXIMUM_LOGINS) {
      asked.add(url.origin);
      const challenge = response.headers["www-authenticate"] ?? "";
      response.destroy();
      authorizations.set(url.origin, await answerChallenge(challenge, await loginAt(url)));
      ({ response, url } = await send());
    }
    const status = response.statusCode ?? 0;
    if (status < 400 || passed.includes(status)) return response;
    const answer = await readText(url, response, MAXIMUM_ANSWER_BYTES, signal);
    if (status !== 429) throw refusal(status === 401 ? await loginAt(url) : own, status, answer);
    throw statusError(url, response, { reason: reasonIn(answer), hint: hintForLimit(await loginAt(url)) });
  }

  return {
    addressOf,
    get: (path, headers) => request(path, headers, false),
    async head(path, headers) {
      const response = (await request(path, headers, true)).destroy();
      return response.statusCode === 200 ? response.headers : undefined;
    },
  };
}

/** As Docker does, this allows HTTP for a registry on this machine, and for one that is listed as insecure. */
async function speaksPlainHttp(secure: URL, tls: TlsSettings, options: RegistryOptions): Promise<boolean> {
  const { environment, signal, plainHttp } = options;
  const isListed = tls.unverifiedHost !== undefined;
  if (plainHttp || !(isListed || isLoopback(hostOf(secure)))) return plainHttp;
  try {
    (await httpGet(new URL("/v2/", secure), { environment, signal, tls, accepts: [401, 403, 404] })).destroy();
    return false;
  } catch (error) {
    // Without a port in its name, such a registry listens only at port 80.
    if (isListed && error instanceof RequestFailure && error.cause !== undefined) return true;
    // Any other failure is reported by the first real request.
    return causeChain(error).some((message) => /EPROTO|wrong version number/.test(message));
  }
}

// --- Login

interface Login {
  readonly image: ContainerImageName;
  readonly origin: URL;
  readonly found: FoundCredentials;
  readonly options: RegistryOptions;
  readonly tls: TlsSettings;
}

/** A registry has redirected to this address. That host gets only the user's credentials for itself, and never in plain. */
async function findOtherLogin(url: URL, { image: first, options, tls }: Login): Promise<Login> {
  const repository = /^\/v2\/(.+)\/(?:manifests|blobs)\//.exec(url.pathname)?.[1] ?? first.repository;
  const image = { ...first, registry: url.host, repository };
  const found =
    url.protocol === "https:" || isLoopback(hostOf(url))
      ? await findCredentials(image, options.authFile, options.environment)
      : { credentials: undefined, helper: undefined };
  return { image, origin: new URL(url.origin), found, options, tls };
}

/** @returns the value of the header `Authorization` */
async function answerChallenge(challenge: string, login: Login): Promise<string> {
  const { credentials } = login.found;
  const basic =
    credentials && `Basic ${Buffer.from(`${credentials.username}:${credentials.password}`).toString("base64")}`;
  const bearer = /\bbearer\s+(.*)$/i.exec(challenge)?.[1];
  if (bearer !== undefined) return `Bearer ${await requestToken(bearer, basic, login)}`;
  if (basic === undefined || !/\bbasic\b/i.test(challenge)) throw refusal(login, 401, "");
  return basic;
}

async function requestToken(challenge: string, basic: string | undefined, login: Login): Promise<string> {
  const { image, origin, found, options, tls } = login;
  const parameters = new Map(
    [...challenge.matchAll(/([a-z_]+)="([^"]*)"/gi)].map(([, key = "", value = ""]) => [key.toLowerCase(), value]),
  );
  const url = URL.parse(parameters.get("realm") ?? "");
  // The password goes to this address.
  if (url === null || (url.protocol !== "https:" && url.protocol !== origin.protocol)) {
    throw new BlixardError("DOWNLOAD_REFUSED", `${image.registry} names no secure address for the login`, {
      hint: "Ask the operator of the registry.",
    });
  }
  const query = {
    service: parameters.get("service") ?? "",
    scope: parameters.get("scope") ?? `repository:${image.repository}:pull`,
  };
  const identityToken = found.credentials?.identityToken;
  const refresh = { grant_type: "refresh_token", client_id: "blixard", refresh_token: identityToken ?? "" };
  if (identityToken === undefined) for (const [key, value] of Object.entries(query)) url.searchParams.set(key, value);
  const { environment, signal } = options;
  const answer = await httpGetText(url, MAXIMUM_ANSWER_BYTES, {
    environment,
    signal,
    tls,
    ...(identityToken === undefined
      ? { authorizations: new Map([[url.origin, basic]]) }
      : { form: new URLSearchParams({ ...query, ...refresh }) }),
  }).catch((error: unknown) => {
    if (error instanceof BlixardError && error.code === "DOWNLOAD_REFUSED") throw refusal(login, 401, "", error);
    throw error;
  });
  const failed = (problem: string): BlixardError =>
    new BlixardError("DOWNLOAD_FAILED", `the login at ${url.host} returned no token: ${problem}`, {
      hint: "Try again later.",
    });
  const { token, access_token: accessToken } = parseJson(tokenAnswer, answer, failed);
  const given = token || accessToken;
  if (given) return given;
  throw failed('"token" is missing');
}

/** It becomes part of a header. */
const tokenText = omittable(z.string().check(z.regex(/^[\x21-\x7e]*$/)));
const tokenAnswer = z.object({ token: tokenText, access_token: tokenText });

// --- Refusals

function refusal({ image, found }: Login, status: number, answer: string, cause?: unknown): BlixardError {
  const { registry, repository, reference } = image;
  const separator = reference.includes(":") ? "@" : ":";
  const name = `${registry}/${repository}${separator}${reference}`;
  if (status === 404) {
    return new MissingInRegistry("DOWNLOAD_REFUSED", `${name} does not exist`, {
      cause,
      hint: "Check the name and the tag.",
    });
  }
  const reason = reasonIn(answer);
  return new BlixardError("DOWNLOAD_REFUSED", `${registry} refuses access to ${name}, or it does not exist${reason}`, {
    cause,
    hint: [hintFor(registry, found), ...(found.isVariableInvalid === true ? [INVALID_VARIABLE] : [])].join(" "),
  });
}

const errorAnswer = z.object({ errors: z.array(z.object({ message: omittable(z.string()) })) });
const MAXIMUM_REASON_LENGTH = 200;

function reasonIn(answer: string): string {
  const said = matchJson(errorAnswer, answer)?.errors[0]?.message;
  return said === undefined ? "" : `: ${said.slice(0, MAXIMUM_REASON_LENGTH)}`;
}

const INVALID_VARIABLE = "DOCKER_AUTH_CONFIG was ignored, because it is not the JSON of a config.json.";

function hintForLimit({ image, found }: Login): string {
  if (found.credentials) return "Try again later.";
  return `Try again later. Registries often allow more after a login, for example with \`docker login ${image.registry}\`.`;
}

function hintFor(registry: string, { credentials, helper }: FoundCredentials): string {
  if (credentials) return `Check the name, and log in again, for example with \`docker login ${registry}\`.`;
  if (helper === undefined) {
    return `Check the name. If the image is private, log in first, for example with \`docker login ${registry}\`.`;
  }
  return `The program docker-credential-${helper} has given no login. Check the name, that this program is on the PATH, and \`docker login ${registry}\`.`;
}
