/**
 * Asks the program in which Docker keeps a login. Docker Desktop always uses one. Source of the protocol: the README of
 * docker/docker-credential-helpers.
 */
import * as z from "zod/mini";
import { parseJson } from "#base/json.ts";
import type { Environment } from "#config/paths.ts";
import { findTool } from "#process/find-tool.ts";
import { runCommand } from "#process/run.ts";
import { isDockerHub } from "./image-name.ts";

export interface RegistryCredentials {
  readonly username: string;
  readonly password: string;
  /** Exchanged for an access token instead of the password. */
  readonly identityToken: string | undefined;
}

/** A keychain may ask the user first. */
const TIMEOUT_MS = 60_000;
const DOCKER_HUB_KEY = "https://index.docker.io/v1/";
/** With this name, the secret is an identity token. */
const TOKEN_USER = "<token>";

const answerSchema = z.object({ Username: z.string(), Secret: z.string() });

/** Resolves with undefined if the helper is missing, fails or has nothing, because the image may be public. */
export async function askHelper(
  helper: string,
  registry: string,
  environment: Environment,
): Promise<RegistryCredentials | undefined> {
  if (!/^\w[\w.-]*$/.test(helper)) return undefined;
  try {
    const command = findTool(`docker-credential-${helper}`, { path: environment["PATH"] ?? "" });
    const input = isDockerHub(registry) ? DOCKER_HUB_KEY : registry;
    const { code, stdout } = await runCommand({ command, args: ["get"], input, environment, timeoutMs: TIMEOUT_MS });
    if (code !== 0) return undefined;
    const { Username: username, Secret: secret } = parseJson(answerSchema, stdout, (problem) => new Error(problem));
    if (username === TOKEN_USER) return { username: "", password: "", identityToken: secret };
    return secret === "" ? undefined : { username, password: secret, identityToken: undefined };
  } catch {
    return undefined;
  }
}
