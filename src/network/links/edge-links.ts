/**
 * Keeps the node's edge namespace, in which one program serves all networks, and its links to their routers.
 *
 * The namespace exists while a user holds it. A link is made when a user first names its network. It stays for as long
 * as its router, because a replaced process may still finish requests through it.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import * as z from "zod/mini";
import { messageWithHint } from "#base/errors.ts";
import { matchJson } from "#base/json.ts";
import { createQueue } from "#base/slots.ts";
import type { Repetition } from "#base/tasks.ts";
import { createWakeSignal, type WakeSignal } from "#base/wake-signal.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import {
  ensureNamespace,
  findNamespace,
  type KeptNamespace,
  type KeptNamespaceOptions,
} from "../host/kept-namespace.ts";
import { createNetworkTools, type NetworkHost } from "../host/network-tools.ts";
import { hasItsRules, prepareEdge, readEdge, writeLink } from "./edge-namespace.ts";
import { isIntact, type LinkSources, nextLink, planUnlink, sourcesOf } from "../plan/plan-edge-links.ts";

export type LinkUser = "proxy" | "udp" | "checker";

export interface EdgeAccess {
  /** Valid until `release` or `stop`. */
  readonly namespacePath: string;
  /** If it changes, a program that still runs is in an earlier namespace. */
  readonly namespaceId: string;
  /** It has every network that was asked for, by ID. */
  readonly sources: ReadonlyMap<string, LinkSources>;
}

export interface EdgeLinks {
  /**
   * Replaces the networks that the user needs. It starts no process if none is new. A link whose router is not ready
   * follows by itself, and connections fail at once until then.
   * @throws BlixardError TOOL_MISSING or TOOL_FAILED if the namespace cannot be made; errors of the file system
   */
  hold(user: LinkUser, networkIds: Iterable<string>): Promise<EdgeAccess>;
  /** Processes that still run keep their links until they end. Idempotent. */
  release(user: LinkUser): Promise<void>;
}

export interface EdgeLinksOptions extends Pick<NetworkHost, "tools" | "clock" | "logger" | "tasks"> {
  readonly runDir: string;
  readonly checkerUserId: () => number;
  /** The node looks for damage at this interval. Default 10 s. */
  readonly checkIntervalMs?: number;
}

const recordSchema = z.object({
  lastLink: z.int(),
  links: z.record(z.string(), z.int()),
  users: z.record(z.string(), z.array(z.string())),
});

const DEFAULT_CHECK_INTERVAL_MS = 10_000;
const RETRY = { initialMs: 200, maximumMs: 10_000 };

export class KeptLinks implements EdgeLinks {
  readonly #options: EdgeLinksOptions & KeptNamespaceOptions;
  readonly #linksPath: string;
  readonly #inOrder = createQueue();
  readonly #wake: WakeSignal;
  readonly #loop: Repetition;
  /** The networks that each user holds. */
  readonly #users: Map<string, readonly string[]>;
  // The keys of these four are the IDs of networks.
  readonly #links: Map<string, number>;
  readonly #routerPaths = new Map<string, string>();
  readonly #unwritten = new Set<string>();
  readonly #failures = new Map<string, unknown>();
  #lastLink: number;
  #recorded: string;
  #namespace: KeptNamespace | undefined;
  #isPrepared = false;

  constructor(options: EdgeLinksOptions) {
    const { tools, tasks, clock, checkIntervalMs = DEFAULT_CHECK_INTERVAL_MS } = options;
    const directory = join(options.runDir, "links");
    const toolsIn = createNetworkTools(tools);
    this.#options = { ...options, directory, toolsIn, recordPath: join(directory, "edge.namespace") };
    this.#linksPath = join(directory, "links.json");
    this.#recorded = readOrEmptySync(this.#linksPath);
    const record = matchJson(recordSchema, this.#recorded);
    this.#users = new Map(Object.entries(record?.users ?? {}));
    this.#links = new Map(Object.entries(record?.links ?? {}));
    this.#lastLink = record?.lastLink ?? 0;
    this.#wake = createWakeSignal(clock);
    const warning = "cannot link the proxy and the health checks to a network; trying again";
    this.#loop = tasks.repeat({ name: "network_links", warning, clock, backoff: RETRY, wake: this.#wake }, async () => {
      await this.#inOrder(() => this.#repair());
      return this.#users.size === 0 ? Infinity : checkIntervalMs;
    });
  }

  hold(user: LinkUser, networkIds: Iterable<string>): Promise<EdgeAccess> {
    const ids = [...new Set(networkIds)].toSorted();
    return this.#inOrder(async () => {
      const isFirst = this.#namespace === undefined;
      this.#users.set(user, ids);
      const sources = new Map(ids.map((id) => [id, sourcesOf(this.#links.get(id) ?? this.#addLink(id))]));
      // The record comes first, so that the next daemon gives no source to another network.
      await this.#record();
      const namespace = await this.#open();
      await this.#forgetUnused(namespace);
      await this.#write(namespace, ids);
      if (isFirst || this.#failures.size > 0) this.#checkSoon();
      return { namespacePath: namespace.path, namespaceId: namespace.id, sources };
    });
  }

  release(user: LinkUser): Promise<void> {
    return this.#inOrder(async () => {
      if (!this.#users.delete(user)) return;
      if (this.#users.size === 0) {
        const namespace = this.#namespace ?? (await findNamespace(this.#options));
        this.#namespace = undefined;
        this.#isPrepared = false;
        for (const known of [this.#links, this.#unwritten, this.#failures]) known.clear();
        await namespace?.remove();
      }
      await this.#record();
    });
  }

  /** Call it whenever the router was written as a whole, so that its end of the link is repaired with it. */
  attach(networkId: string, routerPath: string): void {
    this.#routerPaths.set(networkId, routerPath);
    if (!this.#links.has(networkId)) return;
    this.#unwritten.add(networkId);
    this.#checkSoon();
  }

  /** Afterwards, the router's path is not used again. @throws BlixardError TOOL_FAILED */
  detach(networkId: string): Promise<void> {
    this.#routerPaths.delete(networkId);
    return this.#inOrder(async () => {
      if (this.#namespace !== undefined) await this.#unlink(this.#namespace, networkId);
    });
  }

  problemsOf(networkId: string): readonly string[] {
    const failure = this.#failures.get(networkId);
    return failure === undefined
      ? []
      : [`The proxy and the health checks cannot reach it: ${messageWithHint(failure)}`];
  }

  /** The namespace and its links stay. */
  async stop(): Promise<void> {
    await this.#loop.stop();
    await this.#inOrder(async () => this.#namespace?.letGo());
  }

  #checkSoon(): void {
    this.#wake.wake();
    this.#loop.start();
  }

  #addLink(networkId: string): number {
    this.#lastLink = nextLink(this.#lastLink, new Set(this.#links.values()));
    this.#links.set(networkId, this.#lastLink);
    this.#unwritten.add(networkId);
    return this.#lastLink;
  }

  async #record(): Promise<void> {
    const [links, users] = [Object.fromEntries(this.#links), Object.fromEntries(this.#users)];
    const text = JSON.stringify({ lastLink: this.#lastLink, links, users });
    if (text === this.#recorded) return;
    await mkdir(this.#options.directory, { recursive: true, mode: 0o700 });
    await replaceVolatileFile(this.#linksPath, text);
    this.#recorded = text;
  }

  async #open(): Promise<KeptNamespace> {
    this.#namespace ??= await ensureNamespace(this.#options);
    if (!this.#isPrepared) await prepareEdge(this.#namespace, this.#options.checkerUserId());
    this.#isPrepared = true;
    return this.#namespace;
  }

  /** A link that fails does not hold up those of other networks. */
  async #write(namespace: KeptNamespace, networkIds: readonly string[]): Promise<void> {
    const due = networkIds.filter((id) => this.#unwritten.has(id) && this.#routerPaths.has(id));
    if (due.length === 0) return;
    const reading = await readEdge(namespace);
    const writeOne = async (id: string): Promise<void> => {
      const [link, path] = [this.#links.get(id), this.#routerPaths.get(id)];
      if (link === undefined || path === undefined) return;
      this.#unwritten.delete(id);
      try {
        await writeLink(namespace, { ...this.#options.toolsIn(path), path }, link, reading);
        this.#failures.delete(id);
      } catch (error) {
        this.#unwritten.add(id);
        this.#failures.set(id, error);
      }
    };
    await Promise.all(due.map(writeOne));
  }

  async #unlink(namespace: KeptNamespace, networkId: string): Promise<void> {
    const link = this.#links.get(networkId);
    this.#failures.delete(networkId);
    if (link !== undefined) await namespace.ip(planUnlink(link, await readEdge(namespace)));
  }

  async #forgetUnused(namespace: KeptNamespace): Promise<void> {
    const held = new Set([...this.#users.values()].flat());
    for (const id of this.#links.keys()) {
      if (held.has(id) || this.#routerPaths.has(id)) continue;
      await this.#unlink(namespace, id);
      this.#links.delete(id);
      this.#unwritten.delete(id);
    }
  }

  async #repair(): Promise<void> {
    if (this.#users.size === 0) return;
    const { logger, checkerUserId } = this.#options;
    const namespace = await this.#open();
    await namespace.keep();
    const [reading, hasRules] = await Promise.all([readEdge(namespace), hasItsRules(namespace, checkerUserId())]);
    const damaged = [...this.#links].filter(
      ([id, link]) => this.#routerPaths.has(id) && !this.#unwritten.has(id) && !isIntact(link, reading),
    );
    if (!hasRules || damaged.length > 0) logger.warn("restoring the edge namespace, which another program has changed");
    if (!hasRules) await prepareEdge(namespace, checkerUserId());
    for (const [id] of damaged) this.#unwritten.add(id);
    await this.#write(namespace, [...this.#unwritten]);
    if (this.#failures.size > 0) throw this.#failures.values().next().value;
  }
}
