/** Follows the calls of one VM, as its decoder reports them: it counts them, finds their requests, and keeps some. Pure. */
import type { CallListener, Endpoint } from "#calls/call.ts";
import type { MemoryBudget } from "#calls/memory-budget.ts";
import { type AddressRange, gatewayOf, rangeContains, readRange } from "#model/address-range.ts";
import type { CallClaim } from "#model/calls/call-claim.ts";
import { isRequestProtocol } from "#model/calls/observed-calls.ts";
import type { LossReason, Report, TapSettings } from "../messages.ts";
import { createLink, type GuestCall, type Link, type Owner } from "./connections.ts";
import { KeptRequests, type Request } from "./kept-requests.ts";
import { ParentFinder } from "./parents.ts";
import type { RecentRequests } from "./recent-requests.ts";
import { ServedDatabases } from "./served-databases.ts";
import { Tally } from "./tally.ts";

export interface VmCallsOptions extends Pick<TapSettings, "vmId" | "address"> {
  readonly range: string;
  readonly budgets: Readonly<Record<"counts" | "steps" | "requests", MemoryBudget>>;
  readonly recent: RecentRequests<Request>;
  readonly report: (report: Report) => void;
  readonly countLoss: (reason: LossReason) => void;
}

/** A call of the VM has this as its note. */
type Parent = Request | "overloaded" | undefined;

/** The proxies of all nodes call from this range. */
const NODE_ADDRESSES = "169.254.";
const MAXIMUM_LINKS = 512;
const REMEMBERED_PORTS = 64;
const NO_CALLS: readonly GuestCall[] = [];
const FORGET_INTERVAL_MS = 30 * 60_000;

export class VmCalls implements CallListener<Owner> {
  readonly #options: VmCallsOptions;
  readonly #gateway: string;
  readonly #range: AddressRange | undefined;
  readonly #tally: Tally;
  readonly #parents: ParentFinder<Request>;
  readonly #kept: KeptRequests;
  readonly #databases: ServedDatabases;
  readonly #links = new Map<string, Link>();
  /** The VM has lately opened connections from these ports. */
  readonly #ownPorts = new Uint16Array(REMEMBERED_PORTS);
  #openedCount = 0;
  #forgottenAtMs = 0;

  constructor(options: VmCallsOptions) {
    const { vmId, range, budgets, report, countLoss } = options;
    this.#options = options;
    this.#gateway = gatewayOf(range);
    this.#range = readRange(range);
    this.#tally = new Tally(budgets.counts, () => countLoss("series"));
    this.#databases = new ServedDatabases(budgets.requests);
    this.#parents = new ParentFinder(budgets.steps);
    this.#kept = new KeptRequests({
      budget: budgets.requests,
      recent: options.recent,
      onTree: (tree) => report({ kind: "tree", vmId, ...tree }),
      onDropped: () => countLoss("spans"),
    });
  }

  opened(client: Endpoint, server: Endpoint): Owner | undefined {
    const { address } = this.#options;
    const isClient = client.address === address;
    if (isClient) this.#ownPorts[this.#openedCount++ % REMEMBERED_PORTS] = client.port;
    let peer = isClient ? server.address : client.address;
    if (peer === this.#gateway) {
      // The gateway answers DNS, and sends the health checks. It also stands in for a VM that calls its own service.
      if (isClient || !this.#ownPorts.includes(client.port)) return undefined;
      peer = address;
    }
    return {
      link: this.#linkOf(isClient ? "client" : "server", peer, server.port),
      lastRequest: 0,
      isBackground: false,
    };
  }

  began(call: GuestCall): void {
    if (call.isCheck) return;
    if (call.connection.owner.link.side === "client") {
      const parent = this.#parents.began(call);
      call.note = parent;
      if (typeof parent === "object") this.#kept.callBegan(call, parent);
    } else if (isRequestProtocol(call.shape.protocol)) {
      const { number, firstCallMs, idleSinceMs, step, connections } = this.#parents.describe(call);
      const request: Request = {
        call,
        number,
        firstCallMs,
        idleSinceMs,
        step,
        connections,
        openCalls: 0,
        children: [],
        omitted: 0,
        meanwhile: NO_CALLS,
        parent: undefined,
        heldBytes: 0,
      };
      call.note = request;
      this.#parents.open(request);
    } else this.#databases.began(call);
  }

  ended(call: GuestCall): void {
    const parent = this.#release(call);
    if (call.isCheck) return;
    const { side, peerKind } = call.connection.owner.link;
    if (side === "server" && typeof parent === "object") this.#kept.requestEnded(parent);
    // A guest that has called a database counts and keeps that call itself.
    else if (side === "server" && peerKind === "guest") return;
    else this.#kept.callEnded(call, parent);
    this.#tally.add(call);
  }

  dropped(call: GuestCall): void {
    const parent = this.#release(call);
    if (typeof parent !== "object") return;
    if (parent.call === call) this.#kept.requestDropped(parent);
    else this.#kept.callDropped(call, parent);
  }

  lost(_owner: Owner | undefined, reason: LossReason): void {
    this.#options.countLoss(reason);
  }

  claim(claim: CallClaim, nowMs: number): void {
    this.#kept.claim(claim, nowMs);
  }

  /** @param nowMs all packets until this time have been read */
  advance(nowMs: number): void {
    const { vmId, report } = this.#options;
    this.#kept.advance(nowMs);
    for (const notice of this.#databases.takeNotices(nowMs)) report({ kind: "database", vmId, ...notice });
    if (Math.abs(nowMs - this.#forgottenAtMs) < FORGET_INTERVAL_MS) return;
    if (this.#forgottenAtMs > 0) this.#parents.forget();
    this.#forgottenAtMs = nowMs;
  }

  reportCounts(timeMs: number): void {
    const rows = this.#tally.take();
    if (rows.length > 0) this.#options.report({ kind: "counts", vmId: this.#options.vmId, timeMs, rows });
    // Open connections keep their links.
    if (this.#links.size >= MAXIMUM_LINKS) this.#links.clear();
  }

  /** Reports what is left, and returns the memory to the budgets. */
  close(timeMs: number): void {
    this.reportCounts(timeMs);
    this.#kept.close();
    this.#databases.close();
    this.#parents.forget();
  }

  /** Returns the request that the call is, or that has caused it. */
  #release(call: GuestCall): Parent {
    const note = call.note as Parent | number;
    if (typeof note === "number") {
      this.#databases.ended(call);
      return undefined;
    }
    // The tally may keep the call for a while, but not all of its request.
    call.note = undefined;
    const request = typeof note === "object" ? note : undefined;
    if (request?.call === call) return this.#parents.close(request);
    this.#parents.ended(call, request);
    return note;
  }

  #linkOf(side: Link["side"], peer: string, port: number): Link {
    const key = `${side} ${peer}:${port}`;
    const known = this.#links.get(key);
    if (known !== undefined) return known;
    const isGuest = this.#range !== undefined && rangeContains(this.#range, peer);
    const peerKind = isGuest ? "guest" : peer.startsWith(NODE_ADDRESSES) ? "node" : "outside";
    const hasRoom = this.#links.size < MAXIMUM_LINKS;
    const facts = hasRoom ? { side, peer, port } : { side, peer: "", port: 0 };
    return this.#links.getOrInsertComputed(hasRoom ? key : `${side} ${peerKind}`, () =>
      createLink({ ...facts, peerKind }),
    );
  }
}
