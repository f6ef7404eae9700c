/** A container registry for tests, with the login by token that Docker Hub and others have. Source: OCI distribution specification. */
import { createHash } from "node:crypto";
import { once } from "node:events";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import { createServer as createTlsServer, type ServerOptions } from "node:https";
import type { AddressInfo } from "node:net";

export interface RegistryDouble extends AsyncDisposable {
  /** Host and port. */
  readonly host: string;
  /** Method, path and, if there is one, range of each request. */
  readonly requests: readonly string[];
  /** Replaces the response to the next request for this path. */
  answerOnce(path: RegExp, answer: (request: IncomingMessage, response: ServerResponse) => void): void;
  /** @returns the descriptor */
  store(
    content: Buffer | object,
    mediaType: string,
  ): { readonly mediaType: string; readonly digest: string; readonly size: number };
  tag(name: string, digest: string): void;
  /** Invalidates all tokens. */
  expireTokens(): void;
}

export interface RegistryDoubleOptions {
  /** Credentials for a token. Default: none are needed. */
  readonly login?: { readonly username: string; readonly password: string };
  /** Each answer waits for this, as if the registry were far away. */
  readonly beforeAnswer?: (path: string) => Promise<unknown>;
  /** Default: plain HTTP. */
  readonly tls?: ServerOptions;
}

export async function startRegistryDouble({
  login,
  beforeAnswer,
  tls,
}: RegistryDoubleOptions = {}): Promise<RegistryDouble> {
  const blobs = new Map<string, { readonly content: Buffer; readonly mediaType: string }>();
  const tags = new Map<string, string>();
  const requests: string[] = [];
  const answers: { path: RegExp; answer: (request: IncomingMessage, response: ServerResponse) => void }[] = [];
  let tokens = 0;
  const authorizations = new Set<string>();

  function handle(request: IncomingMessage, response: ServerResponse): void {
    const { method, url = "", headers } = request;
    requests.push([method, url, headers.range].filter(Boolean).join(" "));
    const special = answers.findIndex(({ path }) => path.test(url));
    if (special >= 0) return answers.splice(special, 1)[0]?.answer(request, response);
    if (url.startsWith("/token?")) return sendToken(request, response);
    if (!authorizations.has(headers.authorization ?? "")) {
      const realm = `Bearer realm="${tls === undefined ? "http" : "https"}://${headers.host}/token",service="double",scope="repository:team/app:pull"`;
      return void response.writeHead(401, { "www-authenticate": realm }).end();
    }
    sendContent(request, response);
  }

  function sendToken({ headers }: IncomingMessage, response: ServerResponse): void {
    const expected = login && `Basic ${Buffer.from(`${login.username}:${login.password}`).toString("base64")}`;
    if (headers.authorization !== expected) return void response.writeHead(401).end();
    authorizations.add(`Bearer token-${++tokens}`);
    response.end(JSON.stringify({ token: `token-${tokens}`, expires_in: 300 }));
  }

  function sendContent({ url = "", headers }: IncomingMessage, response: ServerResponse): void {
    const reference = /^\/v2\/team\/app\/(?:manifests|blobs)\/(.+)$/.exec(url)?.[1] ?? "";
    const digest = tags.get(reference) ?? reference;
    const found = blobs.get(digest);
    if (found === undefined) {
      const body = { errors: [{ code: "MANIFEST_UNKNOWN", message: "manifest unknown" }] };
      return void response.writeHead(404).end(JSON.stringify(body));
    }
    const { content, mediaType } = found;
    const from = Number(/^bytes=(\d+)-$/.exec(headers.range ?? "")?.[1] ?? 0);
    const range = { "content-range": `bytes ${from}-${content.length - 1}/${content.length}` };
    response.writeHead(from > 0 ? 206 : 200, {
      "content-type": mediaType,
      "docker-content-digest": digest,
      ...(from > 0 ? range : {}),
    });
    response.end(content.subarray(from));
  }

  function receive(request: IncomingMessage, response: ServerResponse): void {
    if (beforeAnswer === undefined) handle(request, response);
    else void beforeAnswer(request.url ?? "").then(() => handle(request, response));
  }

  const server = (tls === undefined ? createServer(receive) : createTlsServer(tls, receive)).listen(0, "127.0.0.1");
  await once(server, "listening");
  return {
    host: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    requests,
    answerOnce: (path, answer) => void answers.push({ path, answer }),
    store(value, mediaType) {
      const content = Buffer.isBuffer(value) ? value : Buffer.from(JSON.stringify(value));
      const digest = `sha256:${createHash("sha256").update(content).digest("hex")}`;
      blobs.set(digest, { content, mediaType });
      return { mediaType, digest, size: content.length };
    },
    expireTokens: () => authorizations.clear(),
    tag: (name, digest) => void tags.set(name, digest),
    async [Symbol.asyncDispose]() {
      server.closeAllConnections();
      server.close();
      await once(server, "close");
    },
  };
}
