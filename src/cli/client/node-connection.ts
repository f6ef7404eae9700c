/** The command's connection to the node. The first call opens it. */
import type { DescService } from "@bufbuild/protobuf";
import type { Client } from "@connectrpc/connect";
import type { CommandTrace } from "../trace/command-trace.ts";
import type { NodeAddress } from "./find-node.ts";
import type { OpenConnection } from "./open-connection.ts";

export class NodeConnection implements AsyncDisposable {
  readonly #find: () => Promise<NodeAddress>;
  readonly #trace: CommandTrace;
  readonly #interrupted: () => AbortSignal;
  readonly #onOutdated: (timeMs: number) => void;
  #address: NodeAddress | undefined;
  #opened: Promise<OpenConnection> | undefined;
  #connection: OpenConnection | undefined;

  /**
   * @param find where the node is; asked once, before the first call
   * @param interrupted aborted when nobody waits for the connection any longer; asked once, after the modules are loaded
   * @param onOutdated called when an answer shows the cluster as it was at an earlier time
   */
  constructor(
    find: () => Promise<NodeAddress>,
    trace: CommandTrace,
    interrupted: () => AbortSignal,
    onOutdated: (timeMs: number) => void = () => undefined,
  ) {
    this.#find = find;
    this.#onOutdated = onOutdated;
    this.#trace = trace;
    this.#interrupted = interrupted;
  }

  /** Undefined before the first call. */
  get address(): NodeAddress | undefined {
    return this.#address;
  }

  /** @throws BlixardError NODE_UNREACHABLE if the node cannot be found */
  async client<S extends DescService>(service: S): Promise<Client<S>> {
    this.#opened ??= this.#open();
    this.#connection = await this.#opened;
    this.#trace.endStart();
    return this.#connection.client(service);
  }

  /** The next call begins on a new connection, to another server if the login has one that answers. */
  changeServer(): void {
    this.#connection?.changeServer();
  }

  /** Another connection to the same node, whose requests are about this project. */
  inProject(project: string): NodeConnection {
    const find = async (): Promise<NodeAddress> => ({ ...(this.#address ?? (await this.#find())), project });
    return new NodeConnection(find, this.#trace, this.#interrupted, this.#onOutdated);
  }

  async #open(): Promise<OpenConnection> {
    // Commands without a call should not load it.
    const [address, { openConnection }] = await Promise.all([this.#find(), import("./open-connection.ts")]);
    this.#address = address;
    return openConnection(this.#address, this.#trace, this.#onOutdated, this.#interrupted());
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const opened = await this.#opened?.catch(() => undefined);
    opened?.[Symbol.dispose]();
  }
}

/** Reads a list that the node sends in pages. */
export async function* pagesOf<P extends { readonly nextPageToken: string }>(
  read: (pageToken: string) => Promise<P>,
): AsyncGenerator<P> {
  let pageToken = "";
  do {
    const page = await read(pageToken);
    yield page;
    pageToken = page.nextPageToken;
  } while (pageToken !== "");
}
