/** Programs whose requests are known to the test, because each call carries the number of its request in its path. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { followVm } from "#test/support/read-vm.ts";
import { createSeededRandom, testSeed } from "#test/support/seeded-random.ts";

interface Program {
  /** It keeps a connection for a whole request, opens one for each, or borrows one for each call. */
  readonly pool: "kept" | "new" | "last freed" | "first freed";
  /** Says how much its pauses differ from their usual length. */
  readonly pauses: keyof typeof SPREADS;
  readonly statements: "alike" | "different";
  /** It works on so many requests at once. */
  readonly workers?: number;
}

const SPREADS = { steady: 0.05, regular: 0.25, random: 1 };
const REQUESTS = 2_500;
const SAMPLED = (number: number) => ({
  traceId: number.toString(16).padStart(32, "f"),
  spanId: "b".repeat(16),
  sampled: true,
});

/** Each request makes three queries, and takes about 75 ms. Returns the calls by what the reader has made of them. */
function run({ pool, pauses, statements, workers = Infinity }: Program, perSecond: number) {
  const seeded = createSeededRandom(testSeed());
  const random = (): number => seeded.next();
  const vm = followVm();
  const events: { readonly timeMs: number; readonly work: () => void }[] = [];
  const free = Array.from({ length: pool === "first freed" ? 10 : 0 }, vm.connectDatabase);
  const queued: (() => void)[] = [];
  let [nowMs, busy] = [0, 0];
  const after = (delayMs: number, work: () => void): void => {
    const timeMs = nowMs + delayMs;
    events.splice(events.findLastIndex((event) => event.timeMs > timeMs) + 1, 0, { timeMs, work });
  };
  const pause = (usualMs: number): number => usualMs * (1 + SPREADS[pauses] * (2 * random() - 1));
  const borrow = () => (pool === "first freed" ? free.shift() : free.pop()) ?? vm.connectDatabase();

  function serve(number: number, end: (endMs: number) => void): void {
    const own = pool === "kept" ? borrow() : pool === "new" ? vm.connectDatabase() : undefined;
    const query = (index: number): void => {
      const connection = own ?? borrow();
      const endQuery = vm.begin(connection, `SELECT ${statements === "alike" ? "orders" : `table${index}`}`, nowMs, {
        path: `/${number}`,
      });
      after(1 + 4 * random(), () => {
        endQuery(nowMs);
        if (own === undefined) free.push(connection);
        after(pause(index < 2 ? 20 : 6), () => (index < 2 ? query(index + 1) : finish()));
      });
    };
    const finish = (): void => {
      end(nowMs);
      if (pool === "kept" && own !== undefined) free.push(own);
      if (queued.length === 0) busy--;
      queued.shift()?.();
    };
    after(pause(20), () => query(0));
  }

  function arrive(number: number): void {
    const end = vm.begin(vm.accept(), "GET /orders", nowMs, { path: `/${number}`, trace: SAMPLED(number) });
    if (busy < workers) {
      busy++;
      serve(number, end);
    } else queued.push(() => serve(number, end));
    if (number < REQUESTS) after((-Math.log(1 - random()) * 1000) / perSecond, () => arrive(number + 1));
  }

  arrive(1);
  for (let event = events.pop(); event !== undefined; event = events.pop()) {
    nowMs = event.timeMs;
    event.work();
  }
  const calls = vm
    .trees()
    .flatMap(({ root, children }) =>
      children.map(({ path, parentKind }) => ({ parentKind, isRight: path === root.path })),
    );
  const guessed = calls.filter(({ parentKind }) => parentKind === "guessed");
  const right = guessed.filter(({ isRight }) => isRight).length;
  const meanwhile = calls.filter(({ parentKind }) => parentKind === "meanwhile").length;
  assert.equal(guessed.length + meanwhile, calls.length, "every call is marked");
  const shareOf = (count: number): number => count / (3 * REQUESTS);
  return { right: shareOf(right), wrong: shareOf(guessed.length - right), meanwhile: shareOf(meanwhile) };
}

const programs: Readonly<Record<string, Program>> = {
  "threads that keep their connections": { pool: "kept", pauses: "random", statements: "different" },
  "threads that repeat one statement": { pool: "kept", pauses: "regular", statements: "alike" },
  "PHP, with a connection for each request": { pool: "new", pauses: "random", statements: "different" },
  "a pool that lends the connection that was freed last": {
    pool: "last freed",
    pauses: "regular",
    statements: "different",
  },
  "such a pool, and one statement at a steady pace": { pool: "last freed", pauses: "steady", statements: "alike" },
  "a pool that lends its connections in turn": { pool: "first freed", pauses: "regular", statements: "different" },
  "three workers, for which requests wait": { pool: "kept", pauses: "regular", statements: "different", workers: 3 },
};

for (const [name, program] of Object.entries(programs)) {
  test(`at 20 requests a second, at least 90 % of the calls get their own request: ${name}`, (context) => {
    const { right } = run(program, 20);
    context.diagnostic(`${(100 * right).toFixed(1)} % were right`);
    assert.ok(right >= 0.9, `only ${right} were right`);
  });
}

test("with one statement, a shared pool and an uneven pace, little tells requests apart, but most guesses are right", () => {
  assert.ok(run({ pool: "last freed", pauses: "regular", statements: "alike" }, 20).right >= 0.7);
});

test("under overload, calls are shown as meanwhile instead of being guessed", () => {
  const { wrong, meanwhile } = run({ pool: "kept", pauses: "regular", statements: "different", workers: 4 }, 79);
  assert.ok(wrong < 0.02 && meanwhile > 0.5, JSON.stringify({ wrong, meanwhile }));
});

test("the calls of a background job do not become those of a request that is open", () => {
  const vm = followVm();
  const [ofRequests, ofJob] = [vm.connectDatabase(), vm.connectDatabase()];
  vm.begin(ofJob, "SELECT jobs", 0)(1);
  for (let number = 1; number <= 30; number++) {
    const timeMs = number * 100;
    const end = vm.begin(vm.accept(), "GET /", timeMs, { trace: SAMPLED(number) });
    if (number === 30) vm.begin(ofJob, "SELECT jobs", timeMs + 1)(timeMs + 2);
    vm.begin(ofRequests, "SELECT pages", timeMs + 5)(timeMs + 6);
    end(timeMs + 10);
  }
  assert.deepEqual(
    vm
      .trees()
      .at(-1)
      ?.children.map(({ text }) => text),
    ["SELECT pages"],
  );
});

test("a call with the context of a request belongs to it, whatever the guess would be", () => {
  const vm = followVm();
  const ends = [1, 2].map((number) => vm.begin(vm.accept(), "GET /", number, { trace: SAMPLED(number) }));
  vm.begin(vm.connectDatabase(), "SELECT pages", 50, { trace: SAMPLED(2) })(51);
  for (const end of ends) end(60);
  assert.deepEqual(
    vm.trees().map(({ children }) => children.map(({ parentKind }) => parentKind)),
    [[], ["exact"]],
  );
});
