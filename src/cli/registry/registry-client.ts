/** Requests to one repository of a container registry, with the login that it asks for. Source: OCI distribution specification 1.1. */
import type { IncomingMessage } from "node:http";
import { BlixardError, causeChain } from "#base/errors.ts";
import { matchJson, omittable, parseJson } from "#base/json.ts";
import type { Environment } from "#config/paths.ts";
import { isLoopback } from "#config/proxy.ts";
import { followRedirects, hostOf, httpGet, httpGetText, readText, statusError } from "../download/http-get.ts";
import { findCredentials, type FoundCredentials } from "./credentials.ts";
import { type ContainerImageName, isDockerHub } from "./image-name.ts";
import * as z from "zod/mini";

export interface RegistryOptions {
  readonly environment: Environment;
  readonly signal: AbortSignal;
  /** File with credentials, instead of those in the usual places. */
  readonly authFile: string | undefined;
  /** HTTP for any registry. Only loopback addresses may always use it. */
  readonly plainHttp: boolean;
}

export interface RegistryClient {
  /** @param path below the repository, such as `manifests/latest` */
  addressOf(path: string): URL;
  /** @throws BlixardError DOWNLOAD_FAILED if a retry may help, otherwise DOWNLOAD_REFUSED */
  get(path: string, headers: Readonly<Record<string, string>>): Promise<IncomingMessage>;
}

const MAXIMUM_ANSWER_BYTES = 2 ** 20;
/** A mirror may redirect to a registry, and both may ask for a login. */
const MAXIMUM_LOGINS = 3;

/** @throws like `findCredentials`; BlixardError DOWNLOAD_FAILED */
export async function openRegistry(image: ContainerImageName, options: RegistryOptions): Promise<RegistryClient> {
  const { environment, signal } = options;
  const found = await findCredentials(image, options.authFile, environment);
  const host = isDockerHub(image.registry) ? "registry-1.docker.io" : image.registry;
  const origin = new URL(`${await chooseScheme(host, options)}://${host}`);
  const own: Login = { image, origin, found, options };
  const authorizations = new Map<string, string>();

  const addressOf = (path: string): URL => new URL(`/v2/${image.repository}/${path}`, origin);
  const request = (path: string, headers: Readonly<Record<string, string>>) =>
    followRedirects(addressOf(path), { headers, authorizations, environment, signal, accepts: [401, 403, 404, 429] });
  const loginAt = async (url: URL): Promise<Login> => (url.origin === origin.origin ? own : findOtherLogin(url, own));

  return {
    addressOf,
    async get(path, headers) {
      let { response, url } = await request(path, headers);
      // Tokens are valid for a few minutes only, so a long download needs several.
      const asked = new Set<string>();
      while (response.statusCode === 401 && !asked.has(url.origin) && asked.size < MAXIMUM_LOGINS) {
        asked.add(url.origin);
        const challenge = response.headers["www-authenticate"] ?? "";
        response.destroy();
        authorizations.set(url.origin, await answerChallenge(challenge, await loginAt(url)));
        ({ response, url } = await request(path, headers));
      }
      const status = response.statusCode ?? 0;
      if (status < 400 || status === 416) return response;
      const answer = await readText(url, response, MAXIMUM_ANSWER_BYTES, signal);
      if (status !== 429) throw refusal(status === 401 ? await loginAt(url) : own, status, answer);
      throw statusError(url, response, { reason: reasonIn(answer), hint: hintForLimit(await loginAt(url)) });
    },
  };
}

/** Allows HTTP for a registry on this machine, as Docker does, because it usually has no certificate. */
async function chooseScheme(host: string, options: RegistryOptions): Promise<"http" | "https"> {
  if (options.plainHttp) return "http";
  const url = new URL(`https://${host}/v2/`);
  if (!isLoopback(hostOf(url))) return "https";
  try {
    const { environment, signal } = options;
    (await httpGet(url, { environment, signal, accepts: [401, 403, 404] })).destroy();
    return "https";
  } catch (error) {
    // Any other failure is reported by the first real request.
    return causeChain(error).some((message) => /EPROTO|wrong version number/.test(message)) ? "http" : "https";
  }
}

// --- Login

interface Login {
  readonly image: ContainerImageName;
  readonly origin: URL;
  readonly found: FoundCredentials;
  readonly options: RegistryOptions;
}

/** A registry has redirected to this address. That host gets only the user's credentials for itself, and never in plain. */
async function findOtherLogin(url: URL, { image: first, options }: Login): Promise<Login> {
  const repository = /^\/v2\/(.+)\/(?:manifests|blobs)\//.exec(url.pathname)?.[1] ?? first.repository;
  const image = { ...first, registry: url.host, repository };
  const found =
    url.protocol === "https:" || isLoopback(hostOf(url))
      ? await findCredentials(image, options.authFile, options.environment)
      : { credentials: undefined, helper: undefined };
  return { image, origin: new URL(url.origin), found, options };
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
  const { image, origin, found, options } = login;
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
    return new BlixardError("DOWNLOAD_REFUSED", `${name} does not exist`, {
      cause,
      hint: "Check the name and the tag.",
    });
  }
  const reason = reasonIn(answer);
  return new BlixardError("DOWNLOAD_REFUSED", `${registry} refuses access to ${name}, or it does not exist${reason}`, {
    cause,
    hint: hintFor(registry, found),
  });
}

const errorAnswer = z.object({ errors: z.array(z.object({ message: omittable(z.string()) })) });
const MAXIMUM_REASON_LENGTH = 200;

function reasonIn(answer: string): string {
  const said = matchJson(errorAnswer, answer)?.errors[0]?.message;
  return said === undefined ? "" : `: ${said.slice(0, MAXIMUM_REASON_LENGTH)}`;
}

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
