import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { describe, test } from "node:test";
import { inspect } from "node:util";
import fc from "fast-check";
import { callsOf, samplesWith, turnsOf } from "#test/support/calls/samples.ts";
import { bufferOf, Tap, type Turn } from "#test/support/calls/tap.ts";
import { MemoryBudget } from "./memory-budget.ts";
import { maskSql } from "./shapes/mask-sql.ts";
import { ShapeCache } from "./shapes/shape-cache.ts";

const shapes = new ShapeCache();
const newTap = (limitBytes = 1_000_000): Tap => new Tap(new MemoryBudget(limitBytes), shapes);
const sizes = fc.array(fc.oneof(fc.integer({ min: 1, max: 12 }), fc.integer({ min: 1, max: 600 })), { minLength: 1 });
const places = fc.array(fc.nat(), { minLength: 1, maxLength: 6 });

function cycle(values: readonly number[]): () => number {
  let index = 0;
  return () => values[index++ % values.length] ?? 1;
}

for (const sample of samplesWith()) {
  describe(sample.name, () => {
    const [turns, calls] = [turnsOf(sample), callsOf(sample)];

    test("gives its calls and the facts of its connection, over IPv4 and IPv6", () => {
      for (const isIpv6 of [false, true]) {
        const tap = newTap();
        tap.play(tap.connect({ isIpv6 }), ...turns);
        assert.deepEqual(tap.lines, calls);
        assert.deepEqual([tap.losses, tap.open.size], [[], 0]);
        const server = { address: isIpv6 ? "fd00::2" : "10.0.0.2", port: 9_999 };
        assert.partialDeepStrictEqual(tap.ended[0]?.connection, { ...sample.facts, server });
        tap.close();
      }
    });

    test("gives the same calls however its bytes are cut into packets", () => {
      fc.assert(
        fc.property(sizes, (pattern) => {
          const tap = newTap();
          tap.add(...tap.connect().frames(turns, cycle(pattern)));
          assert.deepEqual([tap.lines, tap.losses], [calls, []]);
          assert.partialDeepStrictEqual(tap.ended[0]?.connection, sample.facts);
          tap.close();
        }),
        { numRuns: 30, examples: [[[1]]] },
      );
    });

    test("gives the same calls if packets are repeated, and overtake each other", () => {
      fc.assert(
        fc.property(fc.integer({ min: 30, max: 200 }), places, (size, swaps) => {
          const tap = newTap();
          const line = tap.connect();
          const sent: Buffer[] = [];
          for (const turn of turns) {
            const frames = line.frames([turn], () => size);
            for (const at of swaps)
              frames.splice(at % frames.length, 0, ...frames.splice((at >> 8) % frames.length, 1));
            sent.push(...frames);
            tap.add(...frames, ...swaps.flatMap((at) => sent[at % sent.length] ?? []));
          }
          assert.deepEqual([tap.lines, tap.losses], [calls, []]);
          tap.close();
        }),
        { numRuns: 20 },
      );
    });

    test("finds its place again after packets were lost or cut", () => {
      const last = sample.exchanges.at(-1);
      const earlier = sample.exchanges.slice(0, -1).flatMap((exchange) => exchange.turns);
      fc.assert(
        fc.property(fc.integer({ min: 40, max: 2_000 }), places, fc.boolean(), (size, damaged, isCut) => {
          const tap = newTap();
          const line = tap.connect();
          const frames = line.frames(earlier, () => size);
          const isDamaged = (index: number): boolean => damaged.some((at) => at % frames.length === index);
          tap.add(
            ...frames.flatMap((frame, index) => (isDamaged(index) ? (isCut ? [frame.subarray(0, 60)] : []) : [frame])),
          );
          tap.play(line, 2_000, ...(last?.turns ?? []), 2_000);
          assert.deepEqual(tap.lines.slice(-(last?.calls.length ?? 0)), last?.calls);
          assert.equal(tap.ended.at(-1)?.startMs, 2_000);
          tap.close();
        }),
        { numRuns: 60, examples: [[43, [1_803_472_119, 556_115_876], false]] },
      );
    });

    test("survives any damage to its bytes within a small budget, and returns all memory", () => {
      const edit = fc.tuple(fc.nat(), fc.nat(), fc.nat(3), fc.uint8Array({ maxLength: 6 }));
      fc.assert(
        fc.property(
          fc.array(edit, { maxLength: 12 }),
          sizes,
          fc.boolean(),
          fc.integer({ min: 2_000, max: 9_000 }),
          (edits, pattern, isJoined, limitBytes) => {
            const damaged: Turn[] = [...turns];
            for (const [index, place, removed, inserted] of edits) {
              const [side, content] = damaged[index % damaged.length] ?? ["client", ""];
              const bytes = bufferOf(content);
              const at = place % Math.min(bytes.length + 1, place % 2 === 0 ? 24 : Infinity);
              damaged[index % damaged.length] = [
                side,
                Buffer.concat([bytes.subarray(0, at), inserted, bytes.subarray(at + removed)]),
              ];
            }
            const tap = newTap(limitBytes);
            tap.add(...tap.connect({ isJoined }).frames(damaged, cycle(pattern.map((size) => 8 * size))));
            tap.wait(2_000);
            tap.close();
          },
        ),
        { numRuns: 120 },
      );
    });
  });
}

test("any damage to the headers of packets is survived", () => {
  const samples = samplesWith();
  const edit = fc.tuple(fc.nat(), fc.nat(73), fc.nat(255));
  fc.assert(
    fc.property(
      fc.constantFrom(...samples),
      fc.boolean(),
      fc.array(edit, { maxLength: 20 }),
      (sample, isIpv6, edits) => {
        const tap = newTap();
        const frames = tap.connect({ isIpv6 }).frames(turnsOf(sample));
        for (const [index, at, byte] of edits) frames[index % frames.length]?.set([byte], at % 55);
        tap.add(...frames, ...edits.flatMap(([index, at]) => frames[index % frames.length]?.subarray(0, at) ?? []));
        tap.wait(2_000);
        tap.close();
      },
    ),
    { numRuns: 200 },
  );
});

test("no planted secret is in any call, also if the connection is joined later or has gaps", () => {
  const planted: string[] = [];
  const plant = (alphabet: string) => (): string => {
    const bytes = createHash("sha256").update(String(planted.length)).digest().subarray(0, 12);
    planted.push(
      [...bytes].map((byte, index) => alphabet.charAt(index % 2 === 0 ? byte % 5 : 5 + (byte % 10))).join(""),
    );
    return planted.at(-1) ?? "";
  };
  // A value reads like a word, so only its place can tell that it is secret.
  const secrets = { value: plant("aeioubdfgklmnrs"), token: plant("01234XqZwKpRvTm") };
  let [shown, count] = ["", 0];
  for (let round = 0; planted.length < 1_000 || round < 8; round++) {
    for (const sample of samplesWith(secrets)) {
      const turns = turnsOf(sample);
      const tap = newTap();
      tap.play(tap.connect(), ...turns);
      assert.deepEqual(tap.lines, callsOf(sample));
      for (let first = 0; first < turns.length; first += 1 + round)
        tap.play(tap.connect({ isJoined: true }), ...turns.slice(first));
      for (const size of [23, 100, 700]) {
        const frames = tap.connect().frames(turns, () => size);
        tap.add(...frames.filter((_, index) => index % 11 !== round));
        tap.add(
          ...tap
            .connect()
            .frames(turns)
            .map((frame) => frame.subarray(0, 54 + size / 4 + 7 * round)),
        );
      }
      tap.close();
      count += tap.ended.length;
      shown += inspect([...tap.ended, ...tap.dropped], {
        depth: null,
        maxArrayLength: null,
        showHidden: true,
      }).toLowerCase();
    }
  }
  assert.ok(count > 1_000, `${count} calls`);
  const words = new Set(shown.match(/[a-z\d]{8,}/g));
  const text = [...words].join(" ");
  assert.deepEqual(
    planted.filter((secret) => text.includes(secret.slice(0, 8).toLowerCase())),
    [],
  );
});

test("no literal or comment shows through any mix of SQL's quotes, wherever the statement is cut", () => {
  const filler = fc
    .array(fc.constantFrom(" secret ", "'", '"', "`", "\\", "--", "#", "/*", "*/", "$$", "$a$", "\n", ";", "é"), {
      maxLength: 8,
    })
    .map((pieces) => `${pieces.join("")} secret `);
  const quoted = (quote: string, text: string): string => quote + text.replaceAll(quote, quote + quote) + quote;
  const escaped = (text: string): string => `'${text.replaceAll(/['\\]/g, "\\$&")}'`;
  const comment = (text: string): string => `/* ${text.replaceAll("*", "")} */`;
  const writers = {
    postgresql: [
      (text: string) => quoted("'", text),
      (text: string) => `E${escaped(text)}`,
      (text: string) => `$z$${text}$z$`,
      comment,
      (text: string) => `--${text.replaceAll("\n", "")}\n`,
    ],
    mysql: [
      escaped,
      (text: string) => quoted("'", text),
      (text: string) => quoted('"', text),
      comment,
      (text: string) => `#${text.replaceAll("\n", "")}\n`,
    ],
  } as const;
  fc.assert(
    fc.property(
      fc.constantFrom("postgresql", "mysql"),
      fc.array(fc.tuple(fc.nat(4), filler), { maxLength: 5 }),
      fc.nat(),
      (dialect, parts, cut) => {
        const text = `SELECT ${parts.map(([kind, content]) => writers[dialect][kind]?.(content)).join(", a, ")}`;
        assert.doesNotMatch(maskSql(text, dialect).text, /sec/);
        assert.doesNotMatch(maskSql(text.slice(0, cut % (text.length + 1)), dialect, { isCut: true }).text, /sec/);
      },
    ),
    { numRuns: 1_000 },
  );
});
