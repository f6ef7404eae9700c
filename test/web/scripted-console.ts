// The console's real server and pages, with a node whose answers a test writes. It shows what a real one rarely has.

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { create, type DescMethod, type Message } from "@bufbuild/protobuf";
import type { Browser, Page } from "playwright-core";
import { readPages } from "#cli/console/read-pages.ts";
import { readVmForm } from "#cli/console/read-vm-form.ts";
import { startConsoleServer } from "#web/server/console-server.ts";
import { openProfile } from "./browser.ts";
import { collectErrors } from "./page-checks.ts";

/** By the name of the method. A stream returns its messages, and stays open after the last one. Default: empty. */
export type Script = Readonly<Record<string, (request: never, header: Headers) => object | AsyncIterable<object>>>;

export interface ScriptedConsole extends AsyncDisposable {
  readonly page: Page;
  readonly errors: string[];
  open(path: string): Promise<void>;
  /** For another session. */
  nextLink(): string;
}

let files: ReturnType<typeof readPages> | undefined;

export async function openScriptedConsole(browser: Browser, script: Script, now = Date.now): Promise<ScriptedConsole> {
  const toMessage = ({ output }: DescMethod, init: object): Message => create(output, init as Record<string, unknown>);
  const server = await startConsoleServer({
    port: 0,
    files: await (files ??= readPages()),
    readVmForm,
    sources: { now, randomHex: (bytes) => randomBytes(bytes).toString("hex") },
    onSession: () => undefined,
    node: {
      async unary(method, request, { onHeader }) {
        const header = new Headers();
        const response = await Promise.resolve(script[method.name]?.(request as never, header) ?? {});
        onHeader(header);
        return toMessage(method, response);
      },
      async *stream(method, request, signal) {
        const messages = script[method.name]?.(request as never, new Headers()) ?? [];
        for await (const message of messages as AsyncIterable<object>) yield toMessage(method, message);
        if (!signal.aborted) await once(signal, "abort");
      },
    },
  });
  const profile = await openProfile(browser);
  const page = await profile.newPage();
  const errors = collectErrors(page);
  const { origin, hash } = new URL(server.link);
  let key = hash;
  return {
    page,
    errors,
    nextLink: () => server.link,
    async open(path) {
      await page.goto(`${origin}${path}${key}`);
      await page.getByRole("banner").waitFor();
      key = "";
    },
    async [Symbol.asyncDispose]() {
      await profile.close();
      await server[Symbol.asyncDispose]();
    },
  };
}
