/** Finds out, from one answer of a database, what its slow calls do and whom they wait for. Pure. */
import { locksTables, type SeenSession, type Statement } from "#model/calls/held-locks.ts";
import type { Answer, Client, Session } from "./read-answer.ts";

interface Endpoint {
  readonly address: string;
  readonly port: number;
}

/** `lock`: Another session has a lock. `busy`: Redis runs the command of another client. */
export interface Wait {
  readonly type: "lock" | "busy";
  /** Undefined: nobody can say who that is. */
  readonly holder: Client | undefined;
  readonly statement: string | undefined;
}

/** A session had this statement in progress when the database answered. Its times are Unix times of the node. */
export interface Sighting {
  readonly client: Client;
  readonly askedTimeMs: number;
  readonly answeredTimeMs: number;
  readonly ageMs: number;
  readonly statement: string | undefined;
  readonly wait: Wait | undefined;
}

export interface SlowCall {
  readonly client: Endpoint;
  readonly startTimeMs: number;
  readonly endTimeMs: number;
}

/** The clocks of the capture, the daemon and the database take their readings at slightly different moments. */
const SLACK_MS = 250;
const MAXIMUM_CHAIN = 16;
const MAXIMUM_INFERENCES = 32;
const NEEDS_WHOLE_TABLE = /^(?:ALTER|DROP|CREATE|TRUNCATE|RENAME|OPTIMIZE|LOCK)\b/i;

export function findSightings(
  { sessions, used, mayOmitHolders }: Answer,
  seen: readonly SeenSession[],
  times: Pick<Sighting, "askedTimeMs" | "answeredTimeMs">,
): readonly Sighting[] {
  const byId = new Map(sessions.map((session) => [session.id, session]));
  const seenByPort = Map.groupBy(seen, ({ port }) => port);
  const seenOf = ({ client }: Session) =>
    "port" in client ? seenByPort.get(client.port)?.find((each) => isClient(client, each)) : undefined;
  const others = sessions
    .filter(({ state }) => state !== "waiting")
    .map((session) => ({ ...session, locks: seenOf(session)?.locks ?? [] }));
  const changes = sessions.filter(
    ({ state, statement }) => state === "waiting" && NEEDS_WHOLE_TABLE.test(statement?.text ?? ""),
  );
  // The waiters of one lock mostly run a few statements, and the search for the holder looks at every session.
  const inferred = new Map<Statement | undefined, Session | undefined>();
  const infer = (waiter: Session): Session | undefined =>
    mayOmitHolders && (inferred.size < MAXIMUM_INFERENCES || inferred.has(waiter.statement))
      ? inferred.getOrInsertComputed(waiter.statement, () =>
          inferHolder(waiter, changes, others, sessions.length >= used),
        )
      : undefined;

  function waitOf(waiter: Session): Wait {
    // A queue can end at a session of which the server does not say whom it waits for.
    const head = findHead(waiter, byId);
    const holder = head?.state === "waiting" ? infer(head) : head;
    if (holder === undefined) return { type: "lock", holder, statement: undefined };
    const { address, port = 0, locks = [] } = seenOf(holder) ?? {};
    const client: Client = address === undefined ? holder.client : { kind: "remote", address, port };
    return { type: "lock", holder: client, statement: chooseStatement(waiter.statement, holder, locks)?.text };
  }

  return sessions
    .filter(({ state, client }) => state !== "idle" && "port" in client)
    .map((session) => {
      const { client, ageMs, statement, state } = session;
      const wait = state === "waiting" ? waitOf(session) : undefined;
      return { ...times, client, ageMs, statement: statement?.text, wait };
    });
}

/** Sessions queue up behind each other. The one at the head is to blame, such as the transaction that holds up an ALTER. */
function findHead(waiter: Session, byId: ReadonlyMap<number, Session>): Session | undefined {
  let session: Session | undefined = waiter;
  for (let step = 0; step < MAXIMUM_CHAIN; step++) {
    if (session === undefined || session.blockers.length === 0) return session;
    const blockers: readonly Session[] = session.blockers.flatMap((id) => byId.get(id) ?? []);
    session = blockers.find(({ state }) => state !== "waiting") ?? blockers[0];
  }
  // The sessions wait for each other, and the server is about to end one of them.
  return undefined;
}

type Candidate = Session & Pick<SeenSession, "locks">;

/**
 * MariaDB does not name the holder of a lock on a table. Several sessions that are equally likely give no answer.
 * @param changes wait for a table that they need for themselves
 * @param isComplete false if the user of the question sees only its own sessions
 */
function inferHolder(
  { statement, ageMs }: Session,
  changes: readonly Session[],
  others: readonly Candidate[],
  isComplete: boolean,
): Session | undefined {
  const change = changes.find((each) => sharesTable(statement, each.statement));
  const signs: readonly ((other: Candidate) => boolean)[] = [
    ({ locks }) => locks.some((lock) => locksTables(lock) && sharesTable(statement, lock)),
    ({ locks }) => locks.some(locksTables),
    (other) => other.state === "running" && other.ageMs >= ageMs && sharesTable(statement, other.statement),
    // An ordinary transaction holds up only a change of the table itself, and all that queues behind that.
    ({ transactionAgeMs = -1 }) => change !== undefined && transactionAgeMs >= change.ageMs,
    () => isComplete,
  ];
  const likeliest = signs.values().map((sign) => others.filter(sign));
  const [holder, rival] = likeliest.find(({ length }) => length > 0) ?? [];
  return rival === undefined ? holder : undefined;
}

/** The holder has often gone on to other statements, or to none. */
function chooseStatement(
  waiting: Statement | undefined,
  holder: Session,
  locks: readonly Statement[],
): Statement | undefined {
  const running = holder.state === "running" && holder.statement ? [holder.statement] : [];
  const onTable = [...running, ...locks.toReversed()].filter((each) => sharesTable(waiting, each));
  return onTable.find(locksTables) ?? onTable[0] ?? locks.find(locksTables) ?? holder.statement ?? locks.at(-1);
}

/** A guest can send hundreds of sessions with long statements, and each is compared with the others. */
const names = new WeakMap<Statement, { readonly words: ReadonlySet<string>; readonly table: string }>();

function namesIn(statement: Statement) {
  const wordsOf = (text = ""): readonly string[] => text.toLowerCase().match(/[\p{L}\d_$]+/gu) ?? [];
  return names.getOrInsertComputed(statement, ({ text, target }) => {
    return { words: new Set(wordsOf(text)), table: wordsOf(target).at(-1) ?? "" };
  });
}

/** The waiter may join the table, so it need not be its first one. */
function sharesTable(waiting: Statement | undefined, other: Statement | undefined): boolean {
  return waiting !== undefined && other !== undefined && namesIn(waiting).words.has(namesIn(other).table);
}

function isClient(client: Client, { address, port }: Endpoint): boolean {
  if (client.kind === "remote") return client.port === port && client.address === address;
  return client.kind === "named" && client.port === port;
}

/** Says whether the database has seen this call, and not an earlier or later one of the same connection. */
export function isSightingOf(sighting: Sighting, { client, startTimeMs, endTimeMs }: SlowCall): boolean {
  const { askedTimeMs, answeredTimeMs, ageMs } = sighting;
  const hasBegunInCall = answeredTimeMs - ageMs >= startTimeMs - SLACK_MS;
  const fitsIntoCall = ageMs <= endTimeMs - startTimeMs + SLACK_MS && askedTimeMs <= endTimeMs;
  return isClient(sighting.client, client) && answeredTimeMs > startTimeMs && hasBegunInCall && fitsIntoCall;
}

/** Redis runs one command at a time. Returns the longest of another client that can explain half of the call. */
export function findBusyServer({ slowCommands }: Answer, answeredTimeMs: number, call: SlowCall): Wait | undefined {
  const callMs = call.endTimeMs - call.startTimeMs;
  const during = slowCommands.filter(({ ageMs, durationMs }) => {
    // The log has whole seconds.
    const [earliestEndMs, latestEndMs] = [answeredTimeMs - ageMs - 1000, answeredTimeMs - ageMs + 1000];
    return durationMs >= callMs / 2 && latestEndMs >= call.startTimeMs + callMs / 2 && earliestEndMs <= call.endTimeMs;
  });
  const [longest] = during.toSorted((one, other) => other.durationMs - one.durationMs);
  if (longest === undefined || during.some(({ client }) => isClient(client, call.client))) return undefined;
  return { type: "busy", holder: longest.client, statement: longest.command };
}
