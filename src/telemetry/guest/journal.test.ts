import assert from "node:assert/strict";
import { test } from "node:test";
import { fromBinary } from "@bufbuild/protobuf";
import { ExportLogsServiceRequestSchema } from "#gen/otlp/opentelemetry/proto/collector/logs/v1/logs_service_pb.ts";
import { collectLogs } from "#test/support/otlp-collect.ts";
import { createJournalParser, encodeJournal } from "./journal.ts";

function withLength(name: string, value: string): Buffer {
  const length = Buffer.alloc(8);
  length.writeBigUInt64LE(BigInt(Buffer.byteLength(value)));
  return Buffer.concat([Buffer.from(`${name}\n`), length, Buffer.from(`${value}\n`)]);
}

const journal = Buffer.concat([
  Buffer.from("__CURSOR=s=1\n__REALTIME_TIMESTAMP=1700000000000001\nPRIORITY=3\nSYSLOG_IDENTIFIER=shop\n_PID=42\n"),
  withLength("MESSAGE", "first\n\nMESSAGE=größe"),
  Buffer.from("_SYSTEMD_UNIT=shop.service\n\n__CURSOR=s=2\nPRIORITY=6\n_COMM=cron\nMESSAGE=a=b\n\n__CURSOR=s=3\n"),
]);

test("entries of the journal become log records of their programs, however the bytes arrive", () => {
  for (const size of [1, 7, journal.length]) {
    const parse = createJournalParser();
    const entries = [];
    for (let at = 0; at < journal.length; at += size) entries.push(...parse(journal.subarray(at, at + size)));
    const logs = encodeJournal(entries, { name: "blixard" }, 1).flatMap(({ bytes }) =>
      collectLogs(fromBinary(ExportLogsServiceRequestSchema, bytes)),
    );
    assert.deepEqual(
      logs.map(({ resource, severityText, body, attributes }) => [
        resource["service.name"],
        severityText,
        body,
        attributes,
      ]),
      [
        ["shop", "ERROR", "first\n\nMESSAGE=größe", { "process.pid": 42, "systemd.unit.name": "shop.service" }],
        ["cron", "INFO", "a=b", { "process.executable.name": "cron" }],
      ],
    );
  }
});

test("a huge field is cut, and the next entry is intact", () => {
  const parse = createJournalParser();
  const huge = [withLength("MESSAGE", "x".repeat(1_000_000)), Buffer.from(`\nMESSAGE=${"y".repeat(1_000_000)}\n\n`)];
  const entries = [...huge, Buffer.from("MESSAGE=next\n\n")].flatMap(parse);
  const sizes = entries.map((entry) => Math.round((entry.get("MESSAGE")?.length ?? 0) / 1024));
  assert.deepEqual([sizes, entries[2]?.get("MESSAGE")], [[64, 64, 0], "next"]);
});
