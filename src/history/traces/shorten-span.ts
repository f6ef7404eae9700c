/**
 * Makes an oversized span small enough to keep, without decoding it. Its IDs, times and status stay. Long values lose
 * their middle, and long lists their end. Pure.
 */
import { ScalarType } from "@bufbuild/protobuf";
import { type MessageRule, spanRule } from "#telemetry/otlp/encode/message-rules.ts";
import { ProtobufWriter } from "#telemetry/otlp/encode/protobuf-writer.ts";
import type { WireReader } from "#telemetry/otlp/encode/wire-reader.ts";
import { readerAt } from "./span-facts.ts";

interface Room {
  /** A list gets no further items once it has this size. */
  readonly listBytes: number;
  /** A long value keeps this much at each end. */
  readonly endBytes: number;
}

/** Each value keeps more than a reader gets, so readers cut it again, and mark it as cut. */
const ROOM: Room = { listBytes: 96 * 1024, endBytes: 2 * 1024 };
/** Events have stack traces, of which readers get more. */
const EVENT_END_BYTES = 4 * 1024;

/** @param span is valid. Returns a reader whose current message is the shorter one. */
export function shortenSpan(span: WireReader): WireReader {
  const writer = new ProtobufWriter();
  copyShortened(writer, spanRule, span.message(), ROOM);
  return readerAt(writer.take());
}

function copyShortened(writer: ProtobufWriter, rule: MessageRule, reader: WireReader, room: Room): void {
  const bytesOfLists = new Map<number, number>();
  while (reader.next()) {
    const { bytes, field: number, tagStart, start, end } = reader;
    const field = rule.fields[number];
    const [listedBytes, lengthBefore] = [bytesOfLists.get(number) ?? 0, writer.length];
    if (field === undefined || listedBytes >= room.listBytes) continue;
    if (end - start <= 2 * room.endBytes) writer.copy(bytes, tagStart, end);
    else if (field.scalar === ScalarType.STRING) {
      const [head, tail] = [bytes.subarray(start, start + room.endBytes), bytes.subarray(end - room.endBytes, end)];
      writer.string(number, `${head.toString()}\n…\n${tail.toString()}`);
    } else {
      const mark = writer.begin(number);
      const endBytes = field.name === "events" ? EVENT_END_BYTES : room.endBytes;
      const listBytes = field.isRepeated ? room.listBytes / 2 : room.listBytes;
      if (field.message === undefined) writer.copy(bytes, start, start + endBytes);
      else copyShortened(writer, field.message, reader.message(), { listBytes, endBytes });
      writer.end(mark);
    }
    bytesOfLists.set(number, listedBytes + writer.length - lengthBefore);
  }
}
