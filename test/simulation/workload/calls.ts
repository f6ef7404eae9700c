/** Makes calls as a careful client does: it repeats a request with the same operation ID, through any node. */
import { create, type DescMethod, type Message, type MessageInitShape, type MessageShape } from "@bufbuild/protobuf";
import type { Transport } from "@connectrpc/connect";
import type { BlixardError } from "#base/errors.ts";
import { type CallRules, rulesOf } from "#api/call/method-rules.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import type { Credentials } from "../world/api-listener.ts";
import { ADMIN, type SimulatedCluster } from "../world/cluster.ts";

export type Request<M extends DescMethod> = MessageInitShape<M["input"]>;

/** `unknown`: the request may have had its effect, or may still have it. */
export type Outcome<M extends DescMethod = DescMethod> =
  | { readonly kind: "done"; readonly answers: readonly MessageShape<M["output"]>[] }
  | { readonly kind: "refused" | "unknown"; readonly error: BlixardError };

export interface CallOptions {
  readonly credentials?: Credentials | undefined;
  /** It replaces the request in the history, because that has random secrets. */
  readonly summary?: string | undefined;
}

export interface Caller {
  call<M extends DescMethod>(
    method: M,
    requests: Request<M> | Request<M>[],
    options?: CallOptions,
  ): Promise<Outcome<M>>;
  /** The names of the methods of which a call has succeeded. */
  readonly successes: ReadonlySet<string>;
}

const ATTEMPTS = 5;
const TIMEOUT_MS = 30_000;
/** Watches never end by themselves. */
const WATCH_MS = 3_000;

const knownRules = new Map<DescMethod, CallRules>();

export function createCaller(cluster: SimulatedCluster): Caller {
  const { random, clock, history } = cluster;
  const successes = new Set<string>();
  let count = 0;

  async function repeat(method: DescMethod, messages: readonly Message[], credentials: Credentials): Promise<Outcome> {
    const { unrepeatable, audited } = knownRules.getOrInsertComputed(method, rulesOf);
    const attempts = unrepeatable || !audited ? 2 : ATTEMPTS;
    for (let attempt = 1; ; attempt++) {
      const ready = cluster.machines.filter(({ daemon }) => daemon !== undefined);
      const { id } = random.pick(ready.length === 0 ? cluster.machines : ready);
      try {
        return { kind: "done", answers: await send(cluster, cluster.transportTo(id, credentials), method, messages) };
      } catch (caught) {
        const error = fromRpcError(caught);
        if (error.code === "INTERNAL") history.violate(`${method.name} has failed with a bug: ${error.message}`);
        if (error.fault === "user") return { kind: attempt === 1 ? "refused" : "unknown", error };
        if (attempt === attempts) return { kind: "unknown", error };
        await clock.delay(random.between(100, 4000));
      }
    }
  }

  return {
    successes,
    async call(method, requests, { credentials = ADMIN, summary } = {}) {
      const name = `#${++count} ${method.name}`;
      const messages = [requests].flat().map((request) => create(method.input, request));
      const what = summary ?? describe(requests);
      for (const message of messages) if ("operationId" in message) message.operationId = `operation-${count}`;
      history.record("call", `${name} ${what}`);
      const outcome = await repeat(method, messages, credentials);
      const why =
        outcome.kind === "done"
          ? ""
          : `: ${outcome.error.code}${summary === undefined ? `, ${outcome.error.message}` : ""}`;
      history.record("call", `${name} ${subjectOf(what)} is ${outcome.kind}${why}`);
      if (outcome.kind === "done") successes.add(method.name);
      return outcome as never;
    },
  };
}

async function send(
  { scheduler }: SimulatedCluster,
  transport: Transport,
  method: DescMethod,
  messages: readonly Message[],
): Promise<Message[]> {
  if (method.methodKind === "unary")
    return [(await transport.unary(method as never, undefined, TIMEOUT_MS, undefined, messages[0] as never)).message];
  const enough = new AbortController();
  const isEndless = method.name.startsWith("Watch") || method.methodKind === "bidi_streaming";
  if (isEndless) scheduler.after(WATCH_MS, () => enough.abort());
  const input = (async function* () {
    yield* messages;
  })();
  const answers: Message[] = [];
  try {
    const { message } = await transport.stream(method as never, enough.signal, TIMEOUT_MS, undefined, input);
    for await (const answer of message) answers.push(answer);
  } catch (error) {
    if (!enough.signal.aborted) throw error;
  }
  return answers;
}

function describe(requests: unknown): string {
  const text = JSON.stringify(requests, (_key, value: unknown) => {
    if (value instanceof Uint8Array || value === "" || value === false || value === "default") return undefined;
    return typeof value === "bigint" ? Number(value) : value;
  });
  return text.replaceAll('"', "");
}

/** The line with the outcome names it, too, so that a short history has both lines. */
function subjectOf(request: string): string {
  return /(?:vm|name|item|node):([^,}]+)/.exec(request)?.[1] ?? "";
}
