/** The command's connection to the node. The first call opens it. */
import type { DescService } from "@bufbuild/protobuf";
import { type Client, createClient } from "@connectrpc/connect";
import { deferRefusals } from "#wire/rpc-error.ts";
import type { CommandTrace } from "../trace/command-trace.ts";
import type { NodeAddress } from "./find-node.ts";
import type { ConnectionRules, OpenConnection } from "./open-connection.ts";

interface ConnectionOptions extends ConnectionRules {
  /** Says where the node is. It is asked once, before the first call. */
  readonly find: () => Promise<NodeAddress>;
  readonly trace: CommandTrace;
  /** Ends the attempt to connect, and calls without a signal of their own. It is asked after the modules are loaded. */
  readonly interrupted: () => AbortSignal;
}

/** This is the signal for a call that must also be made after Ctrl-C. */
export const NEVER_INTERRUPTED = new AbortController().signal;

export class NodeConnection implements AsyncDisposable {
  /** It is undefined before the first call. */
  address: NodeAddress | undefined;
  readonly #options: ConnectionOptions;
  #opened: Promise<OpenConnection> | undefined;
  #connection: OpenConnection | undefined;

  constructor(options: ConnectionOptions) {
    this.#options = options;
  }

  client<S extends DescService>(service: S): Client<S> {
    const { interrupted } = this.#options;
    const transport = deferRefusals({
      unary: async (method, signal, ...call) => (await this.open()).unary(method, signal ?? interrupted(), ...call),
      stream: async (method, signal, ...call) => (await this.open()).stream(method, signal ?? interrupted(), ...call),
    });
    return createClient(service, transport);
  }

  /** Connects before the first call. @throws BlixardError NODE_UNREACHABLE if the node cannot be found */
  open(): Promise<OpenConnection> {
    return (this.#opened ??= this.#connect());
  }

  /** The next call begins on a new connection, to another server if the login has one that answers. */
  changeServer(): void {
    this.#connection?.changeServer();
  }

  /** Another connection to the same node, whose requests are about this project. */
  inProject(project: string, own: Partial<Pick<ConnectionOptions, "trace" | "interrupted">> = {}): NodeConnection {
    const find = async (): Promise<NodeAddress> => ({ ...(this.address ?? (await this.#options.find())), project });
    return new NodeConnection({ ...this.#options, ...own, find });
  }

  async #connect(): Promise<OpenConnection> {
    const { find, trace, interrupted } = this.#options;
    // Commands without a call should not load it.
    const [address, { openConnection }] = await Promise.all([find(), import("./open-connection.ts")]);
    this.address = address;
    this.#connection = await openConnection(address, trace, this.#options, interrupted());
    trace.endStart();
    return this.#connection;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const opened = await this.#opened?.catch(() => undefined);
    opened?.[Symbol.dispose]();
  }
}

/** Reads a list that the node sends in pages. */
export async function pagesOf<Request, Page extends { readonly nextPageToken: string }>(
  list: (request: Request) => Promise<Page>,
  request: NoInfer<Request>,
): Promise<Page[]> {
  const pages: Page[] = [];
  do pages.push(await list({ ...request, pageToken: pages.at(-1)?.nextPageToken ?? "" }));
  while (pages.at(-1)?.nextPageToken !== "");
  return pages;
}
