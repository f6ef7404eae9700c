/** Decides from a seed what happens in a fault run, in which order, and to which nodes. Pure. */
import { createSeededRandom, type SeededRandom } from "#test/support/seeded-random.ts";

/** Roles move between nodes, so a plan names a role, and the run finds the nodes that have it at that time. */
export const ROLES = [
  "the database's node",
  "the node with the database's copy",
  "a web VM's node",
  "the leader",
  "the store's leader",
  "a server",
  "an agent",
] as const;
export type Role = (typeof ROLES)[number];

/** The node loses its heartbeats with each of these. They take long, so each meets only one role in a round. */
export const LOSSES = [
  "loses its power",
  "is cut off",
  "hears the others, but cannot send",
  "sends, but hears nothing",
  "has its outgoing calls dropped",
  "freezes",
  "has a daemon that hangs",
] as const;

/** The other events, each with the roles that it can meet. */
export const OTHER_EVENTS = {
  "has its daemon killed": ROLES,
  "restarts its daemon": ROLES,
  "has its member killed, and another node its daemon": ["the store's leader"],
  "has its guardian killed": ["the database's node", "a web VM's node"],
  "has a guest killed": ROLES,
  "has no space for its member": ["a server"],
  "has a slow line": ["the leader"],
  "is drained with its data": ["the database's node"],
  "is drained": ["a web VM's node"],
  "gets two VMs that talk to each other, and gives them back": ROLES,
  "every machine loses one packet of twenty": [],
  "the store loses its quorum": [],
  "a backup is made": [],
  "a bad release goes back": [],
} as const satisfies Readonly<Record<string, readonly Role[]>>;

export const GOOD_RELEASE = "a good release begins";
/** A good release lasts about as long as this many events. Another release would wait for its end. */
export const EVENTS_DURING_RELEASE = 4;

export type EventKind = (typeof LOSSES)[number] | keyof typeof OTHER_EVENTS | typeof GOOD_RELEASE;

export interface PlannedEvent {
  readonly kind: EventKind;
  /** Undefined: the event concerns no single node. */
  readonly role: Role | undefined;
  /** For the choices that the event makes while it runs, such as one of several servers. */
  readonly seed: number;
}

/** Each round has every kind of event once, and loses a node in every role. */
export function planEvents(seed: number, rounds: number): PlannedEvent[] {
  const random = createSeededRandom(seed);
  return Array.from({ length: rounds }, () => planRound(random)).flat();
}

export function describeEvent({ kind, role }: PlannedEvent): string {
  return role === undefined ? kind : `${role} ${kind}`;
}

function planRound(random: SeededRandom): PlannedEvent[] {
  const plan = (kind: EventKind, role?: Role): PlannedEvent => ({ kind, role, seed: random.below(2 ** 32) });
  const lostRoles = shuffle(ROLES, random);
  const losses = LOSSES.map((kind, index) => plan(kind, lostRoles[index % lostRoles.length]));
  const others = Object.entries<readonly Role[]>(OTHER_EVENTS).map(([kind, roles]) =>
    plan(kind as EventKind, roles.length === 0 ? undefined : random.pick(roles)),
  );
  const events = shuffle([...losses, ...others], random);
  const places = [...events.keys()].filter((index) => {
    const following = events.slice(index, index + EVENTS_DURING_RELEASE);
    return following.filter(({ kind }) => kind !== "a bad release goes back").length === EVENTS_DURING_RELEASE;
  });
  return events.toSpliced(random.pick(places), 0, plan(GOOD_RELEASE));
}

function shuffle<T>(values: readonly T[], random: SeededRandom): T[] {
  return values
    .map((value) => ({ value, rank: random.next() }))
    .toSorted((left, right) => left.rank - right.rank)
    .map(({ value }) => value);
}
