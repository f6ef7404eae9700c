/** Turns a statement into its shape: `SELECT * FROM customers WHERE id IN (1, 2)` becomes `… WHERE id IN (?)`. Pure. */
import type { TraceContext } from "#base/trace-context.ts";
import { parseTraceparent } from "#trace/w3c-trace-context.ts";
import { latin1 } from "../bytes.ts";
import type { CallShape } from "../call.ts";
import { foldSql } from "./fold-sql.ts";
import { type Backslashes, scrubSql, type SqlDialect, type SqlSyntax } from "./scrub-sql.ts";
import type { ShapeCache } from "./shape-cache.ts";

const NUMBERED = /^.(?:(?:RELEASE |ROLLBACK TO )?SAVEPOINT|DEALLOCATE) ["`]?\w+["`]?$/;

/** @param options.isCut says that the server may have cut the text, as `pg_stat_activity` does */
export function maskSql(text: string, dialect: SqlDialect, options: { readonly isCut?: boolean } = {}): CallShape {
  const bytes = Buffer.from(text);
  const syntax = { dialect, backslashes: "unknown" } as const;
  return foldSql(scrubSql(bytes, 0, bytes.length, syntax, options.isCut ?? false), dialect);
}

/** Masks the statements of one connection, as they stand in its packets. */
export class SqlMasker implements SqlSyntax {
  readonly dialect: SqlDialect;
  backslashes: Backslashes = "unknown";
  /** The context that sqlcommenter has written into the last statement. */
  trace: TraceContext | undefined;
  readonly #shapes: ShapeCache;

  constructor(dialect: SqlDialect, shapes: ShapeCache) {
    this.dialect = dialect;
    this.#shapes = shapes;
  }

  shapeOf(bytes: Buffer, start: number, end: number, isCut: boolean): CallShape {
    this.trace = undefined;
    const scrubbed = scrubSql(bytes, start, end, this, isCut, this.#readComment);
    const known = this.#shapes.find(scrubbed);
    if (known !== undefined) return known;
    // Each savepoint has a new name, which would be folded each time, and would push other shapes out of the cache.
    const key = NUMBERED.test(scrubbed) ? scrubbed.replaceAll(/\d[\da-f]*/g, "0") : scrubbed;
    return this.#shapes.find(key) ?? this.#shapes.add(key, foldSql(key, this.dialect));
  }

  readonly #readComment = (bytes: Buffer, start: number, end: number): void => {
    const at = latin1(bytes, start, end).search(/traceparent='[\da-f-]{55}'/);
    if (at === -1) return;
    // The IDs are read from the bytes again, because parts of the comment's string would keep all of it alive.
    const valueStart = start + at + "traceparent='".length;
    this.trace = parseTraceparent(latin1(bytes, valueStart, valueStart + 55));
  };
}
